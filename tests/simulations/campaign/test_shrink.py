"""Shrinking a failing plan to a minimal one."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.simulations.faults import Crash, Cut, Lose, Pause, Retag
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.result import Violation
from shoal.simulations.shrink import SHORTEST_S, Shrinker, describe, kind_of, shrink
from tests.support.effort import examples

PLAN = Plan(
    scenario="invented",
    seed=1,
    nodes=30,
    drift=0.001,
    encode=True,
    faults=(
        Planned(1.5, Pause(4, 20.0)),
        Planned(3.0, Crash(3)),
        Planned(8.0, Lose(30.0, (1, 5, 9), 0.3)),
        Planned(20.0, Cut(60.0, (0, 2, 7, 8), (1, 3, 5))),
        Planned(30.0, Crash(20)),
        Planned(40.0, Retag(11, "role", "web")),
    ),
    lasts_s=100.0,
)


def needs_crash_and_cut(plan: Plan) -> bool:
    """Fail if n3 crashes and n2 is later partitioned from n5 for at least 4 s."""
    died = False
    for planned in plan.faults:
        fault = planned.fault
        if isinstance(fault, Crash) and fault.node == 3:
            died = True
        if isinstance(fault, Cut) and died and 2 in fault.sources and 5 in fault.targets and fault.for_s >= 4.0:
            return True
    return False


@pytest.mark.slow
def test_shrink_removes_irrelevant_faults_and_minimizes_the_rest() -> None:
    shrunk = shrink(PLAN, needs_crash_and_cut)
    plan = shrunk.plan
    assert shrunk.is_least
    assert needs_crash_and_cut(plan)
    assert [type(planned.fault) for planned in plan.faults] == [Crash, Cut]
    cut = plan.faults[1].fault
    assert isinstance(cut, Cut)
    assert (cut.sources, cut.targets) == ((2,), (5,))
    assert 4.0 <= cut.for_s < 8.0
    assert plan.faults[0].at == 0.0
    assert plan.faults[1].at < 2 * SHORTEST_S
    assert (plan.nodes, plan.lasts_s, plan.drift, plan.encode) == (6, 0.0, 0.0, False)


def test_shrink_keeps_nodes_that_the_failure_needs() -> None:
    """Nodes that no fault names are removed only while the plan still fails."""
    plan = shrink(PLAN, lambda plan: plan.nodes >= 11).plan
    assert (plan.nodes, plan.faults) == (11, ())


def test_shrink_never_empties_the_nodes_of_a_fault() -> None:
    """An empty list of nodes can mean all nodes."""
    tried: list[Plan] = []

    def fails(plan: Plan) -> bool:
        tried.append(plan)
        return any(isinstance(planned.fault, Cut) for planned in plan.faults)

    shrink(PLAN, fails)
    cuts = [planned.fault for plan in tried for planned in plan.faults if isinstance(planned.fault, Cut)]
    assert all(cut.sources and cut.targets for cut in cuts)


def test_shrink_stops_at_the_attempt_limit() -> None:
    """The resulting plan still fails, but is not marked as minimal."""
    shrunk = shrink(PLAN, needs_crash_and_cut, attempts_max=5)
    assert (shrunk.attempts, shrunk.is_least) == (5, False)
    assert needs_crash_and_cut(shrunk.plan)


def test_shrink_reports_each_attempt_and_tries_no_plan_twice() -> None:
    attempts_seen: list[int] = []
    tried: list[bytes] = []

    def fails(plan: Plan) -> bool:
        tried.append(repr(plan).encode())
        return needs_crash_and_cut(plan)

    shrunk = Shrinker(PLAN, fails, on_attempt=lambda attempts, least: attempts_seen.append(attempts)).shrink()
    assert attempts_seen == list(range(1, shrunk.attempts + 1))
    assert len(set(tried)) == len(tried) == shrunk.attempts


@settings(max_examples=examples(40), deadline=None)
@given(st.integers(1, 24).flatmap(lambda count: st.tuples(st.just(count), st.sets(st.integers(0, count - 1)))))
def test_shrink_finds_exactly_the_faults_that_are_needed(case: tuple[int, set[int]]) -> None:
    count, needed = case
    faults = tuple(Planned(float(number), Retag(0, "key", str(number))) for number in range(count))
    plan = Plan(scenario="invented", seed=1, nodes=3, faults=faults)
    values = {str(number) for number in needed}

    def fails(plan: Plan) -> bool:
        return values <= {planned.fault.value for planned in plan.faults if isinstance(planned.fault, Retag)}

    shrunk = shrink(plan, fails, attempts_max=10_000)
    left = [planned.fault.value for planned in shrunk.plan.faults if isinstance(planned.fault, Retag)]
    assert left == [str(number) for number in sorted(needed)]


def test_shrink_describes_a_plan_in_lines() -> None:
    """A plan's description has a line for each fault, with its time."""
    lines = describe(PLAN)
    assert lines[0] == "30 nodes, profile lan, begins joined, seed 1, clocks drift by up to 0.001, sealed"
    assert lines[2] == "at 3 s: n3 crashes"
    assert lines[-1] == "faults cleared at 100 s"


def test_shrink_recognizes_equivalent_violations() -> None:
    """The time, node and numbers may differ. The checker and the invariant may not."""
    promise = Violation("promise", 3.0, "", "n1 does not hold n3 failed")
    assert kind_of(promise) == kind_of(Violation("promise", 9.0, "", "n4 does not hold n17 failed"))
    assert kind_of(promise) != kind_of(Violation("promise", 3.0, "", "3 suspicions, where nothing was wrong"))
    law = Violation("legal-states", 3.0, "n1", "n2 went from alive to failed at incarnation 5")
    assert kind_of(law) == kind_of(Violation("legal-states", 4.0, "n7", "another sentence"))
    assert kind_of(law) != kind_of(promise)
