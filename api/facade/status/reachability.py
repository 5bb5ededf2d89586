"""Failed, flapping and unreachable members, and faulty paths.

One fault often shows up in several ways. A member with a wrong advertised address also fails, flaps, misses the survey
and finds UDP blocked to everyone. Each member therefore gets only the first diagnosis that fits:

    unreachable address > flapping > failed > blocked path > blocked TCP > blocked UDP > small MTU > unresponsive
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from shoal.api.facade.members import MemberView
from shoal.api.facade.status.finding import EXITED_ADVICE, Finding, Kind, describe_duration, list_names
from shoal.api.facade.status.outages import FLAP_WINDOW_S, FLAPS_MIN, Outages
from shoal.api.facade.status.report import Report
from shoal.node.clock import MINUTE_S
from shoal.node.runtime.host import wall_time
from shoal.node.transport.path_check import Reach
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.status import Status

REACH_FAULTS: Final[dict[str, tuple[Kind, str]]] = {
    Reach.UNREACHABLE: (Kind.PATH_BLOCKED, "All traffic is blocked"),
    Reach.UDP_ONLY: (Kind.TCP_BLOCKED, "TCP is blocked"),
}
PATH_FAULTS: Final[dict[str, tuple[Kind, str]]] = {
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

    # Their own reports are findings already.
    take(reporting(Kind.ADDRESS_UNREACHABLE) | reporting(Kind.ADDRESS_CONFLICT))
    for member in take(set(outages.unreachable()) - reports.keys()):
        summary = f"{member.name} is running, but is unreachable at its advertised address, {member.address}."
        yield Finding(Kind.ADDRESS_UNREACHABLE, summary, (member.name,))
    if flapping := take(outages.flapping() - reporting(Kind.TIMERS_LATE)):
        summary = f"went down at least {FLAPS_MIN} times in the last {describe_duration(FLAP_WINDOW_S)}."
        down = list_names(member.name for member in flapping if member.id in failed)
        yield _finding(Kind.MEMBER_FLAPPING, flapping, summary + (f" Down now: {down}." if down else ""))
    if dead := take(failed):
        finding = _finding(Kind.MEMBER_FAILED, dead, f"failed {_describe_when(dead)}.")
        have_exited = all(outages.has_exited(member.id) for member in dead)
        yield replace(finding, specific_advice=EXITED_ADVICE) if have_exited else finding
    paths = list(_list_paths(reports, silent))
    for condition, (kind, fault) in (REACH_FAULTS | PATH_FAULTS).items():
        peers: defaultdict[str, set[str]] = defaultdict(set)
        for id, other, found in paths:
            if found == condition and id in pending and other in pending and other != id:
                peers[id].add(other)
                peers[other].add(id)
        if peers:
            summary = f"{fault} {_describe_where(peers, pending, names_both_ends=kind is Kind.PATH_BLOCKED)}."
            blamed = take(_blame(peers))
            yield Finding(kind, summary, tuple(member.name for member in blamed))
            if kind is not Kind.TCP_BLOCKED and any(member.is_local for member in blamed):
                silent = set()  # the fault explains every missing response
    if unresponsive := take(silent):
        yield _finding(Kind.MEMBER_UNRESPONSIVE, unresponsive, "did not respond.")


def _list_paths(reports: Mapping[str, Report], silent: set[str]) -> Iterator[tuple[str, str, str]]:
    """Yield both ends and the condition of each reported path. A member that nobody reaches may simply be down."""
    reached = {id for report in reports.values() for id, reach in report.reach.items() if reach != Reach.UNREACHABLE}
    running = reports.keys() | (reached & silent)
    for id, report in reports.items():
        yield from ((id, other, condition) for other, condition in report.paths.items())
        for other, reach in report.reach.items():
            if reach != Reach.UNREACHABLE or other in running:
                yield id, other, reach


def _describe_where(peers: Mapping[str, set[str]], members: Mapping[str, MemberView], *, names_both_ends: bool) -> str:
    blamed = _blame(peers)
    names, others = (list_names(members[id].name for id in ids) for ids in (blamed, peers.keys() - blamed))
    if not others:
        return f"between {names}"
    return f"between {names} on one side, and {others} on the other" if names_both_ends else f"to or from {names}"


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
