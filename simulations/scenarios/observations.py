"""Helpers with which a scenario's `judge` inspects what nodes published and stored."""

from collections.abc import Iterator
from math import ceil, log2

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.swim.settings import suspicion_shortest_s
from shoal.simulations.faults import AnyFault
from shoal.simulations.run import Run
from shoal.simulations.world import Node

STEP_S = 1e-6
"""Tolerance for rounding errors in drifting clocks."""


def changes_of(run: Run, observer: Node, subject: Node, *kinds: ChangeKind) -> Iterator[Change]:
    """Return the changes about a subject that an observer published after setup, in order."""
    for change in observer.changes:
        since = run.began_at - STEP_S
        if change.id == subject.id and change.kind in kinds and observer.clock.virtual(change.at) >= since:
            yield change


def seen_after_s(observer: Node, change: Change, since: float) -> float:
    """Return how long after a virtual time a change was published, assuming that the clock did not jump."""
    return observer.clock.virtual(change.at) - since


def status_at(observer: Node, subject: Node) -> Status | None:
    """Return a subject's status at an observer, or None if it is not listed."""
    member = observer.engine.membership.get(subject.id)
    return None if member is None else member.status


def accused(node: Node) -> Iterator[str]:
    """Yield the names of the members that this process has accused after a failed probe."""
    for member in node.engine.membership:
        if any(evidence.event == "probe-failed" for evidence in member.evidence):
            yield member.record.name


def not_renewed(run: Run, subject: Node) -> Iterator[str]:
    """Describe each observer that lacks the current record of a restarted process."""
    record = subject.engine.local.record
    for observer in run.members:
        held = observer.engine.membership.get(subject.id)
        if held is not None and held.record.raw != record.raw:
            old = "from an earlier start" if held.record.start != record.start else "that is outdated"
            yield f"{observer.name} stores a record of {subject.name} {old}"


def faults_of(run: Run, *kinds: type[AnyFault]) -> Iterator[tuple[float, AnyFault]]:
    """Return the plan's faults of the given types, with the virtual time of each."""
    for planned in run.plan.faults:
        if isinstance(planned.fault, kinds):
            yield run.began_at + planned.at, planned.fault


def shortest_suspicion_s(run: Run, nodes: int) -> float:
    """Return the minimum suspicion timeout for a given number of live members."""
    return suspicion_shortest_s(run.settings.suspicion_alpha, nodes, run.settings.probe_interval_s)


def first_detection_longest_s(run: Run, nodes: int) -> float:
    """Return the worst-case time until the first observer declares a dead member failed, given no other faults.

    Every observer probes it within 2n - 1 probe intervals (SWIM 4.3), and the probe takes one more. By then all
    possible confirmations exist, so a suspicion lasts only the minimum timeout plus the gossip delay. A host timeout or
    restart grace period that was set explicitly may raise that minimum.
    """
    settings = run.settings
    gossip_s = (ceil(log2(max(2, nodes))) + 1) * settings.gossip_interval_s
    asked_s = 2 * nodes * settings.probe_interval_s
    suspicion_s = max(shortest_suspicion_s(run, nodes), settings.host_timeout_s or 0.0, settings.restart_grace_s or 0.0)
    return (asked_s + suspicion_s + gossip_s) * (1.0 + run.plan.drift)
