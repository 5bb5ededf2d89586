"""rolling_restart: processes restart one at a time, as in an upgrade, with or without leaving first.

Each is back within the restart grace period, so no member is declared failed. A restart faster than detection must not
be invisible (scalecube#132), one at a new address must keep its name (consul#733), and a leave must not be reported as
a failure.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Leave, Restart
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import STEP_S, changes_of, faults_of, not_renewed

LEAVE_S = 6.0
"""A leave takes 5 s at most."""
GRACE_S = 2.0
"""The shortest default restart grace period of any profile."""
LEARN_S = 5.0
"""A node that has just started may first see a member after that member has left and rejoined."""


def draw(draft: Draft) -> None:
    """Restart the nodes a few seconds apart. At least one leaves first, and at least one does not."""
    settle(draft, 2)
    leave_share = draft.rng.choice((0.0, 0.3, 1.0))
    moves = draft.rng.random() < 0.3
    pause_s = draft.between(0.5, 3.0)
    at = 0.0
    for place, node in enumerate(draft.choose(draft.nodes)):
        address = f"10.200.0.{node + 1}" if moves else None
        seed = draft.one(node)
        if place == 1 or (place > 1 and draft.rng.random() < leave_share):
            draft.at(at, Leave(node))
            at += LEAVE_S + draft.between(0.0, 2.0)
            draft.at(at, Restart(node, address=address, seed=seed))
        else:
            draft.at(at, Crash(node))
            at += draft.between(0.1, GRACE_S)
            draft.at(at, Restart(node, address=address, seed=seed if draft.rng.random() < 0.5 else None))
        at += pause_s
    draft.lasts_s = at


def judge(run: Run) -> Iterator[str]:
    """Check that all new records were accepted, and that members that stayed up saw each restart or rejoin."""
    restarted = {fault.concerns[0]: at for at, fault in faults_of(run, Restart)}
    for index, at in sorted(restarted.items()):
        subject = run.nodes[index]
        yield from not_renewed(run, subject)
        for observer in run.members:
            if restarted.get(observer.index, 0.0) >= at:  # it saw only the new record, or both when it restarted itself
                continue
            returns = changes_of(run, observer, subject, ChangeKind.RESTART, ChangeKind.JOIN)
            if not any(observer.clock.virtual(change.at) >= at - STEP_S for change in returns):
                yield f"{observer.name} published no event for the restart of {subject.name}"
    for left_at, fault in faults_of(run, Leave):
        subject = run.nodes[fault.concerns[0]]
        for observer in run.members:
            again_at = restarted.get(observer.index, 0.0)
            if again_at >= restarted.get(subject.index, 0.0) or again_at + LEARN_S > left_at > again_at:
                continue
            if next(changes_of(run, observer, subject, ChangeKind.LEAVE), None) is None:
                yield f"{observer.name} published no leave event for {subject.name}"


SCENARIO = Scenario(
    name="rolling_restart",
    summary="processes restart one at a time, with or without leaving first",
    promises=(
        "no member is declared failed",
        "each member is listed with its new record and address",
        "every other member publishes an event for the restart, or for the leave and the rejoin",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(3, 12),
    reached=("restart", "restarts_seen", "leaves", "joins"),
)
