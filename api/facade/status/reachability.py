"""Failed, flapping and unreachable members, and faulty paths.

One fault often shows up in several ways. A member with a wrong advertised address also fails, flaps, misses the survey
and finds UDP blocked to everyone. Each member therefore gets only the first diagnosis that fits:

    unreachable address > flapping > failed > blocked UDP > small MTU > unresponsive
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from shoal.api.facade.members import MemberView
from shoal.api.facade.status.finding import Finding, Kind, describe_duration, list_names
from shoal.api.facade.status.outages import FLAP_WINDOW_S, FLAPS_MIN, Outages
from shoal.api.facade.status.report import Report
from shoal.node.clock import MINUTE_S
from shoal.node.runtime.host import wall_time
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.status import Status

PATH_FAULTS: Final = {
    PathCondition.TCP_ONLY: (Kind.UDP_BLOCKED, "UDP is blocked"),
    PathCondition.SMALL_MTU: (Kind.SMALL_MTU, "Large datagrams are dropped"),
}


def diagnose_members(
    members: Sequence[MemberView], reports: Mapping[str, Report], silent: set[str], outages: Outages
) -> Iterator[Finding]:
    """Yield at most one diagnosis for each member. `silent` has the IDs of the live members that did not respond."""
    pending = {member.id: member for member in members if member.status is not Status.LEFT}
    failed = {id for id, member in pending.items() if member.serf_status is Status.FAILED}

    def take(ids: set[str]) -> list[MemberView]:
        return sorted((pending.pop(id) for id in ids & pending.keys()), key=lambda member: member.name)

    def reporting(kind: Kind) -> set[str]:
        return {id for id, report in reports.items() if report.has(kind)}

    take(reporting(Kind.ADDRESS_UNREACHABLE))  # their own reports are findings already
    for member in take(set(outages.unreachable()) - reports.keys()):
        summary = f"{member.name} is running, but is unreachable at its advertised address, {member.address}."
        yield Finding(Kind.ADDRESS_UNREACHABLE, summary, (member.name,))
    if flapping := take(outages.flapping() - reporting(Kind.TIMERS_LATE)):
        summary = f"went down at least {FLAPS_MIN} times in the last {describe_duration(FLAP_WINDOW_S)}."
        down = list_names(member.name for member in flapping if member.id in failed)
        yield _finding(Kind.MEMBER_FLAPPING, flapping, summary + (f" Down now: {down}." if down else ""))
    if dead := take(failed):
        yield _finding(Kind.MEMBER_FAILED, dead, f"failed {_describe_when(dead)}.")
    for condition, (kind, fault) in PATH_FAULTS.items():
        peers: defaultdict[str, set[str]] = defaultdict(set)
        for id in reports.keys() & pending.keys():
            for other, found in reports[id].paths.items():
                if found == condition and other in pending and other != id:
                    peers[id].add(other)
                    peers[other].add(id)
        if peers:
            blamed = take(_blame(peers))
            names = tuple(member.name for member in blamed)
            where = "between" if len(blamed) == len(peers) else "to or from"
            yield Finding(kind, f"{fault} {where} {list_names(names)}.", names)
            if any(member.is_local for member in blamed):  # which explains every missing response
                silent = set()
    if unresponsive := take(silent):
        yield _finding(Kind.MEMBER_UNRESPONSIVE, unresponsive, "did not respond.")


def _finding(kind: Kind, members: Sequence[MemberView], predicate: str) -> Finding:
    names = tuple(member.name for member in members)
    return Finding(kind, f"{list_names(names)} {predicate}", names)


def _describe_when(failed: Sequence[MemberView]) -> str:
    ages = sorted(wall_time() - member.since for member in failed)
    if any(member.is_missing for member in failed):
        return f"at least {describe_duration(ages[0])} ago"
    ends = (ages[0], ages[-1]) if ages[-1] - ages[0] > MINUTE_S else ages[-1:]
    return f"{' to '.join(dict.fromkeys(map(describe_duration, ends)))} ago"


def _blame(peers: Mapping[str, set[str]]) -> set[str]:
    """Blame each faulty path on the end that has more of them, or on both if they are tied."""
    return {id for id, others in peers.items() if any(len(others) >= len(peers[other]) for other in others)}
