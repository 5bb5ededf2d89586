"""A member as an embedding program sees it: an immutable value that any thread may read."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NoReturn

from shoal.api.facade.catalog import CatalogNode
from shoal.api.facade.members import MemberView
from shoal.node.arguments import as_text
from shoal.protocol.address import format_host_port
from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member as MemberEntry
from shoal.protocol.ulid import ULID_SIZE, format_ulid


class FrozenTags(dict[str, str]):
    """A read-only dict. Unlike a `MappingProxyType`, it can be copied, pickled and encoded as JSON."""

    __slots__ = ()

    def _reject(self, *_: object, **__: object) -> NoReturn:
        raise TypeError("a member's tags are read-only: use set_tags() to change the local node's tags")

    __setitem__ = __delitem__ = __ior__ = clear = pop = popitem = setdefault = update = _reject

    def __reduce__(self) -> tuple[type, tuple[dict[str, str]]]:
        return type(self), (dict(self),)


@dataclass(frozen=True, slots=True)
class Member:
    """A snapshot of one member. Comparison ignores `since`."""

    id: str
    """Permanent ID, 26 characters long."""
    name: str = field(hash=False)
    address: str = field(hash=False)
    """The gossip address, as host:port."""
    status: Status = field(hash=False)
    tags: Mapping[str, str] = field(hash=False)
    incarnation: int = field(hash=False)
    """Increases whenever the member changes its record or restarts."""
    begun: int = field(hash=False)
    """The incarnation at which its process started. A new value means that its in-memory state was lost."""
    region: str = field(hash=False)
    datacenter: str = field(hash=False)
    since: float = field(hash=False, compare=False)
    """When this node saw the status begin, in Unix seconds."""
    is_local: bool = field(hash=False)
    """Whether it is this node itself."""
    is_dial_only: bool = field(default=False, hash=False)
    """Whether it accepts no connections. Its `address` is then valid only on its own network."""
    gateways: tuple[str, ...] = field(default=(), hash=False)
    """The names of up to two members that a dial-only member last announced as its gateways."""

    @property
    def is_live(self) -> bool:
        """Whether it is alive or suspect."""
        return self.status in (Status.ALIVE, Status.SUSPECT)


MemberEntry.register(Member)  # so that every member that a program gets is a `shoal.Member`


def convert_member(view: MemberView) -> Member:
    """Return the public form of a member."""
    return Member(
        id=view.id,
        name=view.name,
        address=str(view.address),
        status=view.status,
        tags=FrozenTags(view.tags),
        incarnation=view.incarnation,
        begun=view.begun,
        region=view.region,
        datacenter=view.datacenter,
        since=view.since,
        is_local=view.is_local,
        is_dial_only=view.is_dial_only,
        gateways=view.gateways,
    )


def describe_external(node: CatalogNode, region: str) -> Member:
    """Return the stand-in for an external node. Its port is 0, and its tags are the node's metadata."""
    return Member(
        id=node.member_id,
        name=node.name,
        address=format_host_port(node.address.host, 0),
        status=Status.ALIVE,
        tags=FrozenTags(node.meta),
        incarnation=0,
        begun=0,
        region=region,
        datacenter=node.datacenter,
        since=0.0,
        is_local=False,
    )


def identify(member: Member | MemberEntry | str | bytes) -> str:
    """Return the ID of a member, or the name or ID that was given."""
    if isinstance(member, Member):
        return member.id
    if isinstance(member, bytes) and len(member) == ULID_SIZE:
        return format_ulid(member)
    return format_ulid(member.id) if isinstance(member, MemberEntry) else as_text("a member's name or ID", member)
