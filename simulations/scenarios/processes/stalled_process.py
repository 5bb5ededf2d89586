"""stalled_process: two or three processes are paused once, for half a second to half a minute.

This models SIGSTOP, a long garbage collection or a suspended machine. A process must accuse no member when it resumes:
its timers are late, and the responses are waiting in its sockets or were lost during the suspend. A pause shorter than
the minimum suspicion timeout causes no failure. After a longer one, the member may be declared failed and recover.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Cut, Pause
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import accused, changes_of, faults_of, shortest_suspicion_s

SUSPENDED_SHARE = 0.4
"""The fraction of paused processes whose machine drops all traffic, starting just before the pause."""

FAILED_S = 20.0
"""Probe intervals after which a stopped process is declared failed."""


def draw(draft: Draft) -> None:
    """Plan the pauses. The first is long enough to cause a failure, and the second is brief."""
    interval_s = settle(draft, 3)
    if draft.profile == "lan":  # higher latency makes more responses arrive during a pause
        draft.typical_s, draft.longest_s = draft.between(0.0005, 0.04), 0.2
    lengths = [(FAILED_S, 30.0), (0.1, 3.5), (0.1, draft.rng.choice((3.5, 30.0)))]
    for node, (shortest, longest) in zip(draft.choose(max(2, min(3, draft.nodes // 4))), lengths, strict=False):
        at, for_s = draft.between(1.0, 10.0), round(draft.between(shortest, longest) * interval_s, 3)
        draft.at(at, Pause(node, for_s))
        if draft.rng.random() < SUSPENDED_SHARE:
            early_s = round(draft.between(0.0, 0.1) * interval_s, 3)
            draft.at(at - early_s, Cut(for_s + early_s, (node,), ()))
    draft.lasts_s = 15.0


def judge(run: Run) -> Iterator[str]:
    """Check that no running member was accused, and that no paused member was declared failed too early."""
    if blamed := run.recorder.counts["found_blocked"]:
        yield f"a paused member was wrongly reported as reachable only over TCP {blamed} times"
    shortest_s = shortest_suspicion_s(run, len(run.nodes))
    paused = dict.fromkeys(fault.concerns[0] for _, fault in faults_of(run, Pause))
    stood_still = {run.nodes[index].name for index in paused}
    for node in run.nodes:
        if wrongly := [name for name in accused(node) if name not in stood_still]:
            yield f"{node.name} accused {', '.join(wrongly)}, which was never paused"
    for _, fault in faults_of(run, Pause):
        subject = run.nodes[fault.concerns[0]]
        if fault.lasts_s > shortest_s:
            continue
        for observer in run.nodes:
            if next(changes_of(run, observer, subject, ChangeKind.FAILED), None) is not None:
                yield f"{observer.name} declared {subject.name} failed after a pause of only {fault.lasts_s:g} s"


SCENARIO = Scenario(
    name="stalled_process",
    summary="two or three processes are paused for half a second to half a minute",
    promises=(
        "no member that kept running is accused, even by those that resume",
        "a member paused for at most the minimum suspicion timeout is not declared failed",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=("fault_pause", "pause", "stalls", "suspicions", "refutations", "failures"),
)
