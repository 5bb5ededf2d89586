"""slow_member: one to three processes get CPU only intermittently, as on an oversubscribed machine.

In other systems an overloaded node accused healthy ones and made them flap (consul#1212, alertmanager#1909). Here a
process detects its own stalls and distrusts its probes, so no healthy member is accused. The slow member itself may be
declared failed and recover. Its awareness must not prevent real verdicts: it detects a crash soon after the others, in
proportion to the CPU time that it gets.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Stutter
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import accused, changes_of, faults_of, shortest_suspicion_s

SLACK_INTERVALS = 6
"""Probe intervals of local time that a slow member may need beyond the suspicion timeout."""

MISSED_S = 2.2
"""Probe intervals for a probe to start and fail."""

STOPS_MIN = 8
"""Minimum pauses for the member that must be suspected, since one pause in four passes without a probe."""


def draw(draft: Draft) -> None:
    """Plan which members stall and how, with one stalling long enough to be noticed."""
    interval_s = settle(draft, 5)
    if draft.profile == "lan":  # higher latency makes more responses arrive during a pause
        draft.typical_s, draft.longest_s = draft.between(0.0005, 0.04), 0.2
    lasts_s = draft.between(25.0, 45.0) * min(2.0, interval_s)
    slow = draft.choose(draft.rng.randint(1, max(1, min(3, draft.nodes // 5))))
    for node in slow:
        stops = (MISSED_S, 4.0) if node == slow[0] else (0.1, 4.0)
        stop_s, go_s = draft.between(*stops) * interval_s, draft.between(0.02, 1.0) * interval_s
        if node == slow[0]:
            lasts_s = max(lasts_s, STOPS_MIN * (stop_s + go_s))
        draft.at(draft.between(0.0, 3.0), Stutter(node, round(stop_s, 3), round(go_s, 3), lasts_s))
    if draft.rng.random() < 0.5:
        draft.at(draft.between(3.0, 5.0), Crash(draft.one(*slow)))
    draft.lasts_s = lasts_s


def judge(run: Run) -> Iterator[str]:
    """Check that no healthy member is accused, and that slow members still detect failures."""
    if blamed := run.recorder.counts["found_blocked"]:
        yield f"a slow member was wrongly reported as reachable only over TCP {blamed} times"
    troubled = {run.nodes[index].name for planned in run.plan.faults for index in planned.fault.concerns}
    for observer in run.nodes:
        if wrongly := [name for name in accused(observer) if name not in troubled]:
            yield f"{observer.name} accused healthy members: {', '.join(wrongly)}"
        for subject in (node for node in run.nodes if node.name not in troubled):
            if next(changes_of(run, observer, subject, ChangeKind.FAILED), None) is not None:
                yield f"{observer.name} declared healthy member {subject.name} failed"
    slow = [fault for _, fault in faults_of(run, Stutter) if isinstance(fault, Stutter)]
    for dead in (node.name for node in run.nodes if not node.running):
        found = {d.observer: d.after_s for d in run.recorder.detections if d.subject == dead}
        healthy_s = max((after_s for name, after_s in found.items() if name not in troubled), default=0.0)
        for fault in slow:
            longest_s = healthy_s + slowed_s(run, fault)
            after_s = found.get(run.nodes[fault.node].name, longest_s)
            if after_s > longest_s:
                yield (
                    f"n{fault.node} declared {dead} failed after {after_s:.1f} s, while the others did so within "
                    f"{healthy_s:.1f} s"
                )


def slowed_s(run: Run, fault: Stutter) -> float:
    """Return a slow member's allowed extra delay: the minimum suspicion and a few rounds, scaled by its CPU share."""
    wait_s = shortest_suspicion_s(run, len(run.nodes)) + SLACK_INTERVALS * run.settings.probe_interval_s
    return fault.stop_s + wait_s * (fault.stop_s + fault.go_s) / fault.go_s


SCENARIO = Scenario(
    name="slow_member",
    summary="one to three processes are starved of CPU",
    promises=(
        "no healthy member is accused, even by the slow members",
        "the slow members still detect a crash, in proportion to the CPU time they get",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(5, 20),
    reached=("fault_stutter", "pause", "stalls", "suspicions", "returns_from_suspicion"),
)
