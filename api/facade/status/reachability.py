"""Failed, flapping and unreachable members, and faulty paths.

One fault often shows up in several ways. A member with a wrong advertised address also fails, flaps, misses the survey
and finds UDP blocked to everyone. Each member therefore gets only the first diagnosis that fits:

    unreachable address > no gateway > datacenter down > flapping > failed
    > blocked path > blocked TCP > blocked UDP > small MTU > unresponsive

A failure with an excuse (`excuses`) gets none, unless it is part of a datacenter that is down.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from shoal.api.facade.excuses import Excuse
from shoal.api.facade.members import MemberView
from shoal.api.facade.status.dial_only import gateway_finding, without_live_gateway
from shoal.api.facade.status.finding import (
    DIAL_ONLY_EXITED_ADVICE,
    EXITED_ADVICE,
    OTHER_KEY_ADVICE,
    Finding,
    Kind,
    describe_duration,
    list_names,
)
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


class _Undiagnosed:
    """The members that have no diagnosis yet, by ID."""

    def __init__(self, members: Sequence[MemberView]) -> None:
        self.members = {member.id: member for member in members if member.status is not Status.LEFT}

    def pop(self, ids: set[str]) -> list[MemberView]:
        """Remove those of these members that are still here, and return them sorted by name."""
        removed = [self.members.pop(id) for id in ids & self.members.keys()]
        return sorted(removed, key=lambda member: member.name)

    def peers_with(self, condition: str, paths: Sequence[tuple[str, str, str]]) -> dict[str, set[str]]:
        """Return the other ends of each member's paths that are in this condition, whichever end reported them."""
        peers: defaultdict[str, set[str]] = defaultdict(set)
        for id, other, found in paths:
            # The diagnosis of either end already explains a faulty path.
            is_unexplained = id in self.members and other in self.members
            if found == condition and is_unexplained and other != id:
                peers[id].add(other)
                peers[other].add(id)
        return peers


def diagnose_members(
    members: Sequence[MemberView],
    reports: Mapping[str, Report],
    silent: set[str],
    not_asked: set[str],
    outages: Outages,
) -> Iterator[Finding]:
    """Yield at most one diagnosis for each member.

    `silent` has the IDs of the live members that did not respond, and `not_asked` of those that got no query.
    """
    pending = _Undiagnosed(members)

    # Their own reports are findings already.
    for kind in (Kind.ADDRESS_UNREACHABLE, Kind.ADDRESS_CONFLICT, Kind.NO_GATEWAY):
        pending.pop(_reporting(reports, kind))

    # A member that sent a report has received the query, so it is reachable. One that was not asked may be.
    unreachable = set(outages.unreachable()) - reports.keys() - not_asked
    for member in pending.pop(unreachable - {member.id for member in members if member.is_dial_only}):
        summary = f"{member.name} is running, but is unreachable at its advertised address, {member.address}."
        yield Finding(Kind.ADDRESS_UNREACHABLE, summary, (member.name,))

    # A record names no live gateway for a moment during every join, so the member must also have missed something.
    unlinked = without_live_gateway([member for member in members if member.serf_status is Status.ALIVE])
    if cut_off := pending.pop(unlinked & (silent | unreachable)):
        yield gateway_finding(cut_off)

    for datacenter, ids in sorted(dead_datacenters(members).items()):
        if failed := pending.pop(ids):
            finding = _finding(Kind.DATACENTER_DOWN, failed, f"failed {_describe_when(failed)}.")
            summary = f"Datacenter {datacenter} is down or unreachable: {finding.summary}"
            yield replace(finding, summary=summary, is_critical=True)

    pending.pop({member.id for member in members if member.excuse})
    silent = silent - {member.id for member in members if member.is_ephemeral}  # its verdict is probably on its way

    # Late timers explain why a member flaps, and are a finding already.
    if flapping := pending.pop(outages.flapping() - _reporting(reports, Kind.TIMERS_LATE)):
        yield _flapping_finding(flapping)

    if failed := pending.pop({member.id for member in members if member.serf_status is Status.FAILED}):
        yield _failed_finding(failed, outages)

    yield from _diagnose_paths(pending, reports, silent)


def dead_datacenters(members: Iterable[MemberView]) -> dict[str, set[str]]:
    """Return the IDs of the failed members of each datacenter that has no live one, by its lowercase name.

    A datacenter whose hosts are down for maintenance is left out, also if ephemeral members went down with them.
    """
    failed: defaultdict[str, set[str]] = defaultdict(set)
    excuses: defaultdict[str, set[Excuse | None]] = defaultdict(set)
    live = set()
    for member in members:
        if member.serf_status is Status.FAILED:
            failed[member.datacenter.lower()].add(member.id)
            excuses[member.datacenter.lower()].add(member.excuse)
        elif member.serf_status is Status.ALIVE:
            live.add(member.datacenter.lower())
    planned = {name for name, found in excuses.items() if Excuse.MAINTENANCE in found and None not in found}
    return {datacenter: ids for datacenter, ids in failed.items() if datacenter not in live | planned}


def _diagnose_paths(pending: _Undiagnosed, reports: Mapping[str, Report], silent: set[str]) -> Iterator[Finding]:
    """Yield the faulty paths, and then the silent members that no path explains."""
    paths = list(_list_paths(reports, silent))
    for condition, (kind, fault) in (REACH_FAULTS | PATH_FAULTS).items():
        peers = pending.peers_with(condition, paths)
        if not peers:
            continue
        where = _describe_where(peers, pending.members, names_both_ends=kind is Kind.PATH_BLOCKED)
        blamed = pending.pop(_blame(peers))
        yield Finding(kind, f"{fault} {where}.", tuple(member.name for member in blamed))

        affects_datagrams = kind is not Kind.TCP_BLOCKED
        is_at_this_node = any(member.is_local for member in blamed)
        if affects_datagrams and is_at_this_node:
            silent = set()  # the fault explains every missing response
    if unresponsive := pending.pop(silent):
        yield _finding(Kind.MEMBER_UNRESPONSIVE, unresponsive, "did not respond.")


def _reporting(reports: Mapping[str, Report], kind: Kind) -> set[str]:
    return {id for id, report in reports.items() if report.has(kind)}


def _flapping_finding(members: Sequence[MemberView]) -> Finding:
    predicate = f"went down at least {FLAPS_MIN} times in the last {describe_duration(FLAP_WINDOW_S)}."
    down = [member.name for member in members if member.serf_status is Status.FAILED]
    if down:
        predicate += f" Down now: {list_names(down)}."
    return _finding(Kind.MEMBER_FLAPPING, members, predicate)


def _failed_finding(members: Sequence[MemberView], outages: Outages) -> Finding:
    finding = _finding(Kind.MEMBER_FAILED, members, f"failed {_describe_when(members)}.")
    if mismatched := [member.name for member in members if outages.has_other_key(member.id)]:
        evidence = f"Since then, a node at the IP address of {list_names(mismatched)} has used another cluster key."
        advice = OTHER_KEY_ADVICE if len(mismatched) == len(members) else ""
        return replace(finding, summary=f"{finding.summary} {evidence}", specific_advice=advice)
    if all(outages.has_exited(member.id) for member in members):
        options = {DIAL_ONLY_EXITED_ADVICE if member.is_dial_only else EXITED_ADVICE for member in members}
        return replace(finding, specific_advice=options.pop() if len(options) == 1 else "")
    return finding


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
