"""Rate limits, by holder: a burst, and then one per period."""

import pytest

from shoal.protocol.budget import HOLDERS_MAX, Budget


def test_budget_allows_a_burst_then_one_per_period() -> None:
    """A budget of 3 allows three at once, then one every two seconds, and saves up three at most."""
    budget = Budget(2.0, 3)
    assert [budget.take(0.0, "a") for _ in range(4)] == [True, True, True, False]
    assert [budget.take(1.9, "a"), budget.take(2.0, "a"), budget.take(2.1, "a")] == [False, True, False]
    assert [budget.take(1000.0, "a") for _ in range(4)] == [True, True, True, False]


def test_budgets_are_independent_per_holder() -> None:
    budget = Budget(1.0, 1)
    assert budget.take(0.0, "a")
    assert not budget.take(0.0, "a")
    assert budget.take(0.0, "b")


@pytest.mark.slow
def test_budget_holds_under_sustained_load() -> None:
    """A holder that asks every 10 ms for ten minutes gets one per second and the burst."""
    budget = Budget(1.0, 32)
    assert 600 <= sum(budget.take(step / 100, "a") for step in range(60_000)) <= 632


def test_budget_evicts_the_least_recently_seen_holder() -> None:
    budget = Budget(1e9, 1)
    for holder in range(HOLDERS_MAX + 10):
        budget.take(0.0, holder)
    assert len(budget._full_at) == HOLDERS_MAX
    assert budget.take(0.0, 0)
    assert not budget.take(0.0, HOLDERS_MAX + 9)
