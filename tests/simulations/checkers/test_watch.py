"""`Watch`: dispatch to checkers, audit limits, and the absence of false alarms under faults."""

import pytest

from shoal.simulations.checkers import ALL_CHECKERS, Checker, Watch
from shoal.simulations.checkers.watch import AUDIT_ROWS_MAX
from shoal.simulations.faults.attack import Attack
from shoal.simulations.run import Run
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.checkers.checker_harness import CheckerHarness
from tests.simulations.checkers.trouble import TROUBLE
from tests.support.effort import long_cases

LAWS = {checker.name for checker in ALL_CHECKERS}


class Audited(Checker):
    """Records which nodes were audited."""

    name = "audited"
    seen: list[int]

    def audit(self, node: Node) -> None:
        """Store the node."""
        self.__dict__.setdefault("seen", []).append(node.index)


def test_each_checker_has_a_unique_name_and_a_law() -> None:
    assert len(LAWS) == len(ALL_CHECKERS)
    assert all(checker.__doc__ and checker.name for checker in ALL_CHECKERS)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(1, 8), *long_cases(*range(8, 31))])
def test_checkers_accept_the_production_engine_under_faults(seed: int) -> None:
    """Crashes, pauses, cuts, leaves, restarts, prunes, tags, jumps: eight within twenty seconds."""
    run = Run(TROUBLE.plan(seed, TROUBLE.size(seed)), TROUBLE)
    run.carry_out("")
    assert [violation for violation in run.watch.violations if violation.checker in LAWS] == []


@pytest.mark.slow
def test_checkers_do_not_change_the_digest() -> None:
    plan = TROUBLE.plan(3, 7)
    runs = [Run(plan, TROUBLE, checkers=checkers) for checkers in (ALL_CHECKERS, ())]
    assert len({run.carry_out("").digest for run in runs}) == 1


@pytest.mark.slow
def test_watch_exempts_only_attackers() -> None:
    harness = CheckerHarness()
    own = harness.nodes[4].id
    Attack(4, "equivocator", 20.0, 20.0).apply(harness.world)
    harness.world.run(30.0)
    assert harness.complainers() == set()
    assert [checker.is_excused(own) for checker in harness.watch.checkers] == [True] * len(ALL_CHECKERS)
    assert not any(checker.is_excused(harness.nodes[0].id) for checker in harness.watch.checkers)


def test_watch_audits_small_worlds_fully_and_large_ones_in_rotation() -> None:
    world = World(1, transport=ObjectTransport)
    watch = Watch(world, (Audited,))
    nodes = world.settled(60)
    for _ in range(6):
        watch.audit()
    seen = watch.checkers[0].__dict__["seen"]
    assert len(seen) == 6 * (-(-AUDIT_ROWS_MAX // len(nodes)))
    assert set(seen) == set(range(60))


def test_watch_keeps_a_bounded_number_of_violations() -> None:
    """The first violations are kept, and the others counted."""
    watch = Watch(World(1, transport=ObjectTransport), ())
    for number in range(150):
        watch.report("law", float(number), None, "broken")
    assert (len(watch.violations), watch.dropped) == (100, 50)
