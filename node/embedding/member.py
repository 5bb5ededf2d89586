"""A member as a program sees it: a value that does not change and can be read in any thread."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType

from shoal.node.node import RESERVED_TAGS, Node
from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member as EngineMember
from shoal.protocol.ulid import format_ulid


@dataclass(frozen=True, slots=True)
class Member:
    """One member at one moment; two are equal if all of their fields but `since` are."""

    id: str
    """Permanent ID, 26 characters long."""
    name: str = field(hash=False)
    address: str = field(hash=False)
    """host:port of its gossip."""
    status: Status = field(hash=False)
    tags: Mapping[str, str] = field(hash=False)
    incarnation: int = field(hash=False)
    """Higher with each change that the member makes to its record, and with each start."""
    begun: int = field(hash=False)
    """The incarnation at which its process began: another one is another run, without what the former held."""
    region: str = field(hash=False)
    datacenter: str = field(hash=False)
    since: float = field(hash=False, compare=False)
    """When this node saw the status begin, unix seconds."""
    is_local: bool = field(hash=False)
    """Whether it is this node itself."""

    @property
    def is_live(self) -> bool:
        """Whether it counts: alive or suspect."""
        return self.status in (Status.ALIVE, Status.SUSPECT)


def read_member(node: Node, member: EngineMember) -> Member:
    """Return a member as it is now; called in the engine's thread."""
    record = member.record
    tags = dict(record.tags)
    return Member(
        id=format_ulid(member.id),
        name=node.membership.shown_name(member),
        address=str(record.address),
        status=member.status,
        tags=MappingProxyType({key: value for key, value in tags.items() if key not in RESERVED_TAGS}),
        incarnation=record.incarnation,
        begun=record.begun,
        region=tags.get("region", ""),
        datacenter=tags.get("dc", ""),
        since=node.unix_time(member.since),
        is_local=member.id == node.membership.own_id,
    )
