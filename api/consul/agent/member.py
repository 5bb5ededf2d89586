"""Members in Consul's JSON: eleven keys, a number for the status, and tags that a server of Consul would have set."""

from collections.abc import Iterator
from typing import Any, Final
from uuid import UUID

from shoal.api.consul.agent.config import API_VERSION
from shoal.api.facade.node import OWN_VERSION_KEY, MemberView, NodeView
from shoal.protocol.status import Status
from shoal.protocol.ulid import parse_ulid

SHOWN_NAME_LENGTH_MAX: Final = 160
"""Bounds the search for a dot that ends a name; no member's name is half as long."""

ROLE: Final = "consul"
"""The role of Consul's servers."""

BUILD: Final = f"{API_VERSION}:"
"""A version and, behind the colon, a revision, which Debian's builds lack."""

OWN_TAGS: Final = frozenset(
    {
        *("acls", "bootstrap", "build", "dc", "expect", "id", "nonvoter", "port", "raft_vsn", "read_replica", "role"),
        *("segment", "use_tls", "vsn", "vsn_max", "vsn_min", "wan_join_port", OWN_VERSION_KEY),
    }
)
"""Tags that Consul's agents set: a user's tag of such a name would be taken for theirs."""
OWN_TAG_PREFIXES: Final = ("ft_", "sl_")
"""Of features that a server has, and of the ports of its segments."""

ALIVE: Final = 1
LEAVING: Final = 2
LEFT: Final = 3
FAILED: Final = 4

STATUS_NUMBERS: Final = {
    Status.ALIVE: ALIVE,
    Status.FAILED: FAILED,
    Status.LEFT: LEFT,
}


def members_answer(view: NodeView, is_wan: bool = False) -> Iterator[dict[str, Any]]:
    """Yield the entries of /v1/agent/members; in the wide area each name ends in its data centre."""
    oldest = view.overview().oldest_id
    for member in view.members():
        uuid = "" if member.serf_status is Status.LEFT else str(UUID(bytes=parse_ulid(member.id)))
        shape = _member_shape(member, uuid, view.is_leaving, member.id == oldest)
        if is_wan:
            shape["Name"] = wan_name(member)
        yield shape


def local_answer(view: NodeView, uuid: str) -> dict[str, Any]:
    """Return the node itself, as the list shows it; `uuid` is its id in the catalog, empty if it has left."""
    local = view.local()
    return _member_shape(local, uuid, view.is_leaving, local.id == view.overview().oldest_id)


def find_by_wan_name(view: NodeView, text: str) -> MemberView | None:
    """Find a member by its name in the wide area; both the name and the data centre may have dots."""
    names = (text[:end] for end, letter in enumerate(text[:SHOWN_NAME_LENGTH_MAX]) if letter == ".")
    return next((member for member in map(view.member, names) if member and wan_name(member) == text), None)


def wan_name(member: MemberView) -> str:
    """Return a member's name as the wide area has it."""
    return f"{member.name}.{member.datacenter}"


def _member_shape(member: MemberView, uuid: str, is_leaving: bool, is_oldest: bool) -> dict[str, Any]:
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
    """Return the user's tags and those of Consul's agents; a user's tag of such a name is in the node's Meta alone."""
    low, high, current = member.protocol_range
    made = {
        "build": BUILD,
        "dc": member.datacenter,
        "port": str(member.address.port),
        "role": ROLE,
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
    return {name: value for name, value in member.tags.items() if not _is_own(name)} | made


def _is_own(name: str) -> bool:
    return name in OWN_TAGS or name.startswith(OWN_TAG_PREFIXES)
