"""Members in Consul's JSON, with the tags that a Consul server would set."""

from collections.abc import Iterator
from typing import Final
from uuid import UUID

from shoal.api.consul.agent.config import API_VERSION
from shoal.api.consul.answers import ConsulMember
from shoal.api.facade import Facade
from shoal.api.facade.facade import OWN_VERSION_KEY
from shoal.api.facade.members import MemberView
from shoal.protocol.status import Status
from shoal.protocol.ulid import parse_ulid

SHOWN_NAME_LENGTH_MAX: Final = 160
"""Bounds the search for a dot that ends a name; no member's name is half as long."""

RESERVED_TAGS: Final = frozenset(
    {
        *("acls", "bootstrap", "build", "dc", "expect", "id", "nonvoter", "port", "raft_vsn", "read_replica", "role"),
        *("segment", "use_tls", "vsn", "vsn_max", "vsn_min", "wan_join_port", OWN_VERSION_KEY),
    }
)
"""Tags that Consul agents set. A user's tag with one of these names would mislead clients."""
RESERVED_TAG_PREFIXES: Final = ("ft_", "sl_")
"""The prefixes of a server's feature flags and segment ports."""

STATUS_NUMBERS: Final = {Status.ALIVE: 1, Status.LEFT: 3, Status.FAILED: 4}
LEAVING: Final = 2


def members_answer(facade: Facade, is_wan: bool = False) -> Iterator[ConsulMember]:
    """Yield the entries of /v1/agent/members; with `is_wan`, each name ends in its datacenter."""
    oldest = facade.members.overview().oldest_id
    for member in facade.members.all():
        uuid = "" if member.serf_status is Status.LEFT else str(UUID(bytes=parse_ulid(member.id)))
        shape = _member_shape(member, uuid, facade.is_leaving, member.id == oldest)
        if is_wan:
            shape["Name"] = wan_name(member)
        yield shape


def local_answer(facade: Facade, uuid: str) -> ConsulMember:
    """Serialize the local member; `uuid` is its catalog ID, or empty if it has left."""
    local = facade.members.local()
    return _member_shape(local, uuid, facade.is_leaving, local.id == facade.members.overview().oldest_id)


def name_from_wan_name(facade: Facade, text: str) -> str | None:
    """Return the name of the listed or missing member that is `name.datacenter`. Both parts may contain dots."""
    dots = (index for index, character in enumerate(text[:SHOWN_NAME_LENGTH_MAX]) if character == ".")
    for dot in dots:
        name, suffix = text[:dot], text[dot + 1 :]
        datacenter = facade.members.datacenter_of(name)
        if datacenter is not None and datacenter.lower() == suffix.lower():
            return name
    return None


def wan_name(member: MemberView) -> str:
    """Return a member's name in Consul's WAN pool."""
    return f"{member.name}.{member.datacenter}"


def _member_shape(member: MemberView, uuid: str, is_leaving: bool, is_oldest: bool) -> ConsulMember:
    low, high, current = member.protocol_range
    leaves = is_leaving and member.is_local and member.serf_status is not Status.LEFT
    return {
        "Name": member.name,
        "Addr": member.address.host,
        "Port": member.address.port,
        "Tags": _tags(member, uuid, is_oldest),
        "Status": LEAVING if leaves else STATUS_NUMBERS[member.serf_status],
        "ProtocolMin": low,
        "ProtocolMax": high,
        "ProtocolCur": current,
        "DelegateMin": low,
        "DelegateMax": high,
        "DelegateCur": current,
    }


def _tags(member: MemberView, uuid: str, is_oldest: bool) -> dict[str, str]:
    """Merge the user's tags with Consul's. A user's tag with a reserved name appears only in the node's Meta."""
    low, high, current = member.protocol_range
    made = {
        "build": f"{API_VERSION}:",  # no revision after the colon, as in Debian's builds
        "dc": member.datacenter,
        "port": str(member.address.port),
        "role": "consul",
        "segment": "",
        OWN_VERSION_KEY: member.version,
        "vsn": str(current),
        "vsn_max": str(high),
        "vsn_min": str(low),
    }
    if uuid:  # a member that has left is not in the catalog
        made["id"] = uuid
    if is_oldest:
        made["bootstrap"] = "1"
    return {name: value for name, value in member.tags.items() if not _is_reserved(name)} | made


def _is_reserved(name: str) -> bool:
    return name in RESERVED_TAGS or name.startswith(RESERVED_TAG_PREFIXES)
