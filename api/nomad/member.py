"""Members in Nomad's JSON: eleven keys, and tags that a Serf agent would have set."""

from typing import Any, Final

from shoal.api.facade.node import OWN_VERSION_KEY, MemberView, NodeView
from shoal.api.http.steps import JsonList, JsonObject, Steps, gather
from shoal.api.nomad.config import API_VERSION
from shoal.protocol.status import Status

ROLE: Final = "nomad"
"""The role of Nomad's servers."""

OWN_TAGS: Final = frozenset(
    {
        *("ap_version", "ap_zone", "bootstrap", "build", "dc", "expect", "id", "mvn", "nonvoter", "port", "raft_vsn"),
        *("redundancy_zone", "region", "revision", "role", "rpc_addr", "upgrade_version", "vsn", OWN_VERSION_KEY),
    }
)
"""Tags that Nomad's servers set: a user's tag of such a name would be taken for theirs."""

_WORDS: Final = {
    Status.ALIVE: "alive",
    Status.FAILED: "failed",
    Status.LEFT: "left",
}


def member_answer(member: MemberView, is_leaving: bool, is_oldest: bool) -> dict[str, Any]:
    """Return one member; `is_leaving` is the node's own state and concerns only itself."""
    low, high, current = member.protocol_range
    leaves = is_leaving and member.is_local and member.serf_status is not Status.LEFT
    return {
        "Name": f"{member.name}.{member.region}",
        "Addr": member.address.host,
        "Port": member.address.port,
        "Tags": _tags(member, is_oldest),
        "Status": "leaving" if leaves else _WORDS[member.serf_status],
        "ProtocolMin": low,
        "ProtocolMax": high,
        "ProtocolCur": current,
        "DelegateMin": low,
        "DelegateMax": high,
        "DelegateCur": current,
    }


def _tags(member: MemberView, is_oldest: bool) -> dict[str, str]:
    """Return the user's tags and those of Nomad's servers; a user's tag of such a name is in the native API alone.

    `bootstrap` marks the oldest member on the list, the one that began the cluster.
    """
    low, _, current = member.protocol_range
    made = {
        "build": API_VERSION,
        "dc": member.datacenter,
        "id": member.id,
        "mvn": str(low),
        "port": str(member.address.port),
        "region": member.region,
        "role": ROLE,
        OWN_VERSION_KEY: member.version,
        "vsn": str(current),
    }
    if is_oldest:
        made["bootstrap"] = "1"
    return {name: value for name, value in member.tags.items() if name not in OWN_TAGS} | made


def members_answer(view: NodeView) -> JsonObject:
    """Return the answer of /v1/agent/members."""
    local, oldest = view.local(), view.overview().oldest_id
    members = (member_answer(member, view.is_leaving, member.id == oldest) for member in view.members())
    answer = {
        "ServerName": local.name,
        "ServerRegion": local.region,
        "ServerDC": local.datacenter,
        "Members": JsonList(members),
    }
    return JsonObject(answer.items())


def local_answer(view: NodeView) -> dict[str, Any]:
    """Return the node itself, as the list shows it."""
    local = view.local()
    return member_answer(local, view.is_leaving, local.id == view.overview().oldest_id)


def alive_addresses(view: NodeView, region: str = "") -> Steps[JsonList]:
    """Return the gossip addresses of the members not failed or left, by id: of all regions, or of one."""
    found = (
        str(member.address) if member.serf_status is Status.ALIVE and region in ("", member.region) else ""
        for member in view.members()
    )
    return JsonList((yield from gather(found, bool)))


def leader_address(view: NodeView, region: str = "") -> str:
    """Return the gossip address of the oldest alive member, of all or of a region's.

    It stands for the leader: there is none here.
    """
    leaders = view.overview().leaders
    address = leaders.get(region) if region else next(iter(leaders.values()), None)
    return "" if address is None else str(address)
