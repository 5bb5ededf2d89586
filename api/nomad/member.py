"""Members in Nomad's JSON, with the tags that a Nomad server would set."""

from typing import Final

from shoal.api.facade import Facade
from shoal.api.facade.facade import OWN_VERSION_KEY
from shoal.api.facade.members import MemberView
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.request import QueryParameters
from shoal.api.http.responses import Problem
from shoal.api.nomad.answers import NomadMember, NomadMembers
from shoal.api.nomad.config import API_VERSION
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.status import Status

RESERVED_TAGS: Final = frozenset(
    {
        *("ap_version", "ap_zone", "bootstrap", "build", "dc", "expect", "id", "mvn", "nonvoter", "port", "raft_vsn"),
        *("redundancy_zone", "region", "revision", "role", "rpc_addr", "upgrade_version", "vsn", OWN_VERSION_KEY),
    }
)
"""Tags that Nomad servers set. A user's tag with one of these names would mislead clients."""


def member_answer(member: MemberView, is_leaving: bool, is_oldest: bool) -> NomadMember:
    """Serialize a member. `is_leaving` is this node's state, so it applies only to the local member."""
    low, high, current = member.protocol_range
    leaves = is_leaving and member.is_local and member.serf_status is not Status.LEFT
    return {
        "Name": f"{member.name}.{member.region}",
        "Addr": member.address.host,
        "Port": member.address.port,
        "Tags": _tags(member, is_oldest),
        "Status": "leaving" if leaves else member.serf_status.value,
        "ProtocolMin": low,
        "ProtocolMax": high,
        "ProtocolCur": current,
        "DelegateMin": low,
        "DelegateMax": high,
        "DelegateCur": current,
    }


def _tags(member: MemberView, is_oldest: bool) -> dict[str, str]:
    """Merge the user's tags with Nomad's. A user's tag with a reserved name appears only in the native API.

    `bootstrap` marks the oldest member, which started the cluster.
    """
    low, _, current = member.protocol_range
    made = {
        "build": API_VERSION,
        "dc": member.datacenter,
        "id": member.id,
        "mvn": str(low),
        "port": str(member.address.port),
        "region": member.region,
        "role": "nomad",
        OWN_VERSION_KEY: member.version,
        "vsn": str(current),
    }
    if is_oldest:
        made["bootstrap"] = "1"
    return {name: value for name, value in member.tags.items() if name not in RESERVED_TAGS} | made


def members_answer(facade: Facade) -> JsonObject:
    """Build the response of /v1/agent/members."""
    local = facade.members.local()
    oldest = facade.members.overview().oldest_id
    members = (member_answer(member, facade.is_leaving, member.id == oldest) for member in facade.members.all())
    return JsonObject.of(
        NomadMembers,
        ServerName=local.name,
        ServerRegion=local.region,
        ServerDC=local.datacenter,
        Members=JsonList(members),
    )


def local_answer(facade: Facade) -> NomadMember:
    """Serialize the local member."""
    local = facade.members.local()
    return member_answer(local, facade.is_leaving, local.id == facade.members.overview().oldest_id)


def alive_addresses(facade: Facade, region: str = "") -> Steps[JsonList]:
    """Return the gossip addresses of the alive members that can be dialed, ordered by ID, optionally in one region."""
    found = (
        str(member.address) if member.serf_status is Status.ALIVE and region in ("", member.region) else ""
        for member in facade.members.all()
        if member.address.is_dialable
    )
    return JsonList((yield from gather(found, bool)))


def leader_address(facade: Facade, region: str = "") -> str:
    """Return the gossip address of the oldest alive member, which stands in for a leader, optionally in one region."""
    leaders = facade.members.overview().leaders
    address = leaders.get(region) if region else next(iter(leaders.values()), None)
    return "" if address is None else str(address)


def check_region(facade: Facade, query: QueryParameters) -> None:
    """Validate `region`. Nomad forwards a request to that region's servers; here any node serves every region.

    Raises:
        Problem: 500 if no member is in it.
    """
    wanted = query.first("region")
    if wanted and wanted != facade.members.local().region and wanted not in facade.members.overview().leaders:
        raise Problem(500, "FAILED", "No path to region")
