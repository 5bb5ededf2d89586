"""process_exit: how soon an exit is detected, with and without a closed watch connection.

First a process restarts within the grace period, and comes back without support for watch connections. Then a watched
process exits. Finally the unwatched process exits and a whole host goes silent; both are left to the probe cycle.
"""

from collections.abc import Iterator
from math import ceil, log2

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.checkers.verdict import gone_s, grace_s
from shoal.simulations.faults import Crash, Restart
from shoal.simulations.run import Run, profile_settings
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import GRACE_OPTION, choose_grace, settle
from shoal.simulations.scenarios.observations import (
    changes_of,
    faults_of,
    first_detection_longest_s,
    seen_after_s,
    shortest_suspicion_s,
)
from shoal.simulations.world import Node

SUSPICION_SHARE = 0.1
"""The time to the first suspicion, without latency, as a share of the probe timeout: 50 ms in the lan profile."""
TRIPS = 3
"""One-way delays on top of that: the close, and the round trip for which the watcher waits."""


def draw(draft: Draft) -> None:
    """Plan the four events, far enough apart that the watch connections are open again before each."""
    interval_s = settle(draft, 6)
    choose_grace(draft)
    grace = grace_s(profile_settings(draft.finish()))
    unwatched, watched, silent = draft.choose(3)
    at = draft.between(1.0, 2.0) * interval_s
    draft.at(at, Crash(unwatched))
    at += draft.between(0.0, 1.0) * grace
    draft.at(at, Restart(unwatched, watch=False))
    at += draft.between(3.0, 4.0) * interval_s
    draft.at(at, Crash(watched))
    at += grace + 3 * interval_s
    draft.at(at, Crash(unwatched))
    draft.at(at, Crash(silent, host=True))
    draft.lasts_s = at


def judge(run: Run) -> Iterator[str]:
    """Check when each dead member was first suspected, and when it was declared failed."""
    died_at = {fault.concerns[0]: at for at, fault in faults_of(run, Crash)}
    for dead in (node for node in run.nodes if not node.running):
        suspected = _delays(run, dead, ChangeKind.SUSPECT, died_at[dead.index])
        failed = _delays(run, dead, ChangeKind.FAILED, died_at[dead.index])
        if len(failed) < len(run.members):
            yield f"only {len(failed)} of {len(run.members)} members declared {dead.name} failed"
        elif dead.settings.watch_connections and not dead.is_host_down:
            yield from _check_watched(run, dead, min(suspected), max(failed))
        elif min(failed) > first_detection_longest_s(run, len(run.nodes)):
            yield f"probes took {min(failed):.1f} s to detect {dead.name}"
        elif dead.is_host_down and min(failed) < shortest_suspicion_s(run, len(run.members)):
            yield f"{dead.name} was declared failed after only {min(failed):.3f} s of silence"


def _check_watched(run: Run, dead: Node, suspected_s: float, failed_s: float) -> Iterator[str]:
    settings = run.settings
    suspected_max_s = SUSPICION_SHARE * settings.probe_timeout_s + TRIPS * run.plan.longest_s
    if suspected_s > suspected_max_s:
        yield f"{dead.name} was first suspected after {suspected_s:.3f} s (the limit is {suspected_max_s:.3f} s)"
    # The accusation spreads by gossip, and then each member collects its own evidence as the watcher did.
    spread_s = (ceil(log2(len(run.nodes))) + 1) * settings.gossip_interval_s
    failed_max_s = gone_s(settings) + spread_s + 3 * suspected_max_s
    if failed_s > failed_max_s:
        yield f"{dead.name} was declared failed everywhere after {failed_s:.3f} s (the limit is {failed_max_s:.3f} s)"


def _delays(run: Run, dead: Node, kind: ChangeKind, since: float) -> list[float]:
    """Return how long after `since` each node that published such a change first did so."""
    firsts = []
    for observer in run.nodes:
        delays = (seen_after_s(observer, change, since) for change in changes_of(run, observer, dead, kind))
        if (first := next((delay for delay in delays if delay >= 0), None)) is not None:
            firsts.append(first)
    return firsts


SCENARIO = Scenario(
    name="process_exit",
    summary="a process restarts within the grace period, a watched and an unwatched one exit, and a host goes silent",
    promises=(
        "a restart within the grace period is not a failure anywhere",
        "a watched process is suspected within a tenth of the probe timeout, plus latency",
        "it is failed everywhere within the grace period and log2 n + 1 gossip rounds, plus each member's own probe",
        "an unwatched process is detected by probes",
        "a silent host is not declared failed before the minimum suspicion timeout",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(6, 14),
    reached=("restart", "watches_closed", "failures", "probe_failures"),
    options=GRACE_OPTION,
)
