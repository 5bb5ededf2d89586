"""A running member may be declared failed only briefly, after a real outage."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy, FalsePositives
from shoal.simulations.world import Step
from tests.simulations.checkers.checker_harness import CheckerHarness

GRACE_S = 3.0


@pytest.mark.parametrize(
    ("down_s", "later_s", "is_former", "is_right"),
    [
        pytest.param(GRACE_S + 0.4, 0.1, True, True, id="old process, before news of the restart"),
        pytest.param(GRACE_S - 0.1, 0.1, True, False, id="back within the grace period"),
        pytest.param(GRACE_S + 0.4, 1.1, True, False, id="after news of the restart"),
        pytest.param(GRACE_S + 0.4, 0.1, False, False, id="new process"),
    ],
)
def test_verdict_on_the_old_process_is_allowed_shortly_after_an_outage(
    down_s: float, later_s: float, is_former: bool, is_right: bool
) -> None:
    world, nodes = (harness := CheckerHarness()).world, harness.nodes
    found: list[str] = []
    checker = FalsePositives(world, lambda *violation: found.append(violation[0]), FalsePositivePolicy.ALL)
    harness.watch.checkers.append(checker)
    former = nodes[4].engine.local.incarnation
    world.crash(nodes[4])
    world.run(down_s)
    world.restart(nodes[4])
    meant = former if is_former else nodes[4].engine.local.incarnation
    world.run(later_s)
    verdict = Change(
        ChangeKind.FAILED, nodes[4].id, nodes[4].name, nodes[4].address, meant, Status.FAILED, at=world.now
    )
    checker.see_change(Step(world.now, nodes[0], "timer", []), verdict)
    assert (found == [], checker.false_alarms) == (is_right, int(not is_right))
