"""crash: one member's process ends without a leave, or its host goes silent, and all others detect it.

The first detection is within SWIM's worst case: a full probe round plus the minimum suspicion timeout. No other member
is suspected.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import choose_bad_day, settle
from shoal.simulations.scenarios.observations import changes_of, first_detection_longest_s, status_at


def draw(draft: Draft) -> None:
    """Plan the crash of one process or its host. A host's may follow a pause and stalls."""
    settle(draft, 2)
    at = draft.between(0.0, 10.0)
    crash = Crash(draft.one(), host=draft.rng.random() < 0.5)
    delay_s = choose_bad_day(draft, at, [crash.node]) if crash.host else 0.0
    draft.at(at + delay_s, crash)
    draft.lasts_s = 10.0 + delay_s


def judge(run: Run) -> Iterator[str]:
    """Check that all members detect the crash, the first of them in time, and that no other member is suspected."""
    members = run.members
    for dead in (node for node in run.nodes if not node.running):
        for observer in members:
            held = status_at(observer, dead)
            if held is not Status.FAILED:
                yield f"{observer.name} lists {dead.name} as {held.value if held else 'unknown'} instead of failed"
        first_s = min((d.after_s for d in run.recorder.detections if d.subject == dead.name), default=None)
        longest_s = first_detection_longest_s(run, len(run.nodes))
        if members and (first_s is None or first_s > longest_s):
            yield f"{dead.name}'s crash was detected after {first_s} s (the limit is {longest_s:.1f} s)"
    for observer in members:
        for subject in members:
            if next(changes_of(run, observer, subject, ChangeKind.SUSPECT), None) is not None:
                yield f"{observer.name} suspected healthy member {subject.name}"


SCENARIO = Scenario(
    name="crash",
    summary="one process exits without leaving, or its host goes silent",
    promises=(
        "every other member declares it failed",
        "the first does so within 2n probe intervals, the minimum suspicion timeout and log2 n + 1 gossip rounds",
        "no other member is suspected",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("crash", "suspicions", "failures"),
)
