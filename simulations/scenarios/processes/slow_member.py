"""slow_member: one to three processes get CPU only now and then, as on an overbooked machine.

Healthy nodes flapped because one under load could not keep up and accused them (consul#1212, alertmanager#1909). A
process here that was stopped notices it, and doubts itself before it accuses others: no healthy member is accused, by
healthy ones or by the slow one. It may be declared failed itself, and returns. Nor may its awareness keep it from ever
declaring a failure: a member that dies meanwhile it declares failed not long after the others, at the pace at which it
runs.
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
"""Probe intervals of its clock that a slow member may need beyond the suspicion."""

MISSED_S = 2.2
"""Probe intervals within which a probe begins and ends in vain."""

STOPS_MIN = 8
"""Of the one that is to be missed: in one stop of four nobody probes it."""


def draw(draft: Draft) -> None:
    """Draw who stutters, and how; one so that it is missed."""
    interval_s = settle(draft, 5)
    if draft.profile == "lan":  # answers are on their way longer, and more of them arrive at a process that stands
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
    """Nobody accuses a healthy member, not even a slow one; and the slow ones reach their verdicts."""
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
    """Return how much later a slow member may reach a verdict: the shortest suspicion and some rounds, at its pace."""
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
    reached=("fault_stutter", "pause", "stalls", "suspicions", "refutations"),
)
