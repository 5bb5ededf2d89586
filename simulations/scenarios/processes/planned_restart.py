"""planned_restart: one, half or all of the members announce a restart at once, and stay down for several seconds.

They may return at new addresses while the old ones stay silent, as pods do. Later, one member stops for good.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Restart, Stop
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import changes_of, not_renewed

GRACE_S = 10.0
LAST_STOP_AT = 40.0


def draw(draft: Draft) -> None:
    """Stop some nodes together, and restart each within the grace period. Then stop one that does not return."""
    settle(draft, 3)
    count = draft.rng.choice((1, draft.nodes // 2, draft.nodes - 1, draft.nodes))
    moves = count <= draft.nodes // 2 and draft.rng.random() < 0.5
    spread_s = draft.rng.choice((0.0, 0.02, 1.0))
    for node in draft.choose(count):
        at = draft.between(0.0, spread_s)
        address = f"10.200.{node // 250}.{node % 250 + 1}" if moves else None
        draft.at(at, Stop(node, GRACE_S, host=moves))
        draft.at(at + draft.between(3.5, GRACE_S - 0.5), Restart(node, address=address))
    draft.at(LAST_STOP_AT, Stop(draft.one(), GRACE_S))
    draft.lasts_s = LAST_STOP_AT + 2 * GRACE_S


def judge(run: Run) -> Iterator[str]:
    """Check that the restarts raised no alarm and no update, and that the member that stayed down has failed."""
    for subject in run.nodes:
        if subject.running:
            yield from not_renewed(run, subject)
        for observer in run.members:
            if subject.running:
                for change in changes_of(run, observer, subject, ChangeKind.SUSPECT, ChangeKind.UPDATE):
                    yield f"{observer.name} published {change.kind.value} for {subject.name}"
            elif not any(changes_of(run, observer, subject, ChangeKind.FAILED)):
                yield f"{observer.name} did not declare {subject.name} failed"


SCENARIO = Scenario(
    name="planned_restart",
    summary="many members announce a restart at once, and one never returns",
    promises=(
        "a member that returns within its stop grace period is not suspected, even at a new address",
        "a member that does not return is declared failed, but not before that period ends",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("fault_stop", "restart", "failures"),
)
