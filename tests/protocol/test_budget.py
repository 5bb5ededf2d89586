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
    assert len(budget._buckets) == HOLDERS_MAX
    assert budget.take(0.0, 0)
    assert not budget.take(0.0, HOLDERS_MAX + 9)


DAY_S = 86_400.0
UPTIMES_S = [0.0, 200 * DAY_S, 365 * DAY_S + 0.3, 20 * 365 * DAY_S + 0.7, 100 * 365 * DAY_S]
PERIODS_S = [0.1, 0.3, 0.1 / 3, 0.1 / 1_024]


@pytest.mark.parametrize("uptime_s", UPTIMES_S)
@pytest.mark.parametrize("period_s", PERIODS_S)
@pytest.mark.parametrize("burst", [1, 4_096])
def test_burst_is_exact_at_any_uptime(uptime_s: float, period_s: float, burst: int) -> None:
    budget = Budget(period_s, burst)
    assert budget.available(uptime_s) == burst
    assert [budget.take(uptime_s) for _ in range(burst + 1)] == [True] * burst + [False]
    assert budget.available(uptime_s) == 0


@pytest.mark.parametrize("uptime_s", UPTIMES_S)
@pytest.mark.parametrize("period_s", PERIODS_S)
def test_token_is_back_after_one_period_at_any_uptime(uptime_s: float, period_s: float) -> None:
    """A timer that is set to one period from now finds a token."""
    budget = Budget(period_s, 1)
    now = uptime_s
    for _ in range(200):
        assert budget.available(now) == 1
        assert budget.take(now)
        assert not budget.take(now + period_s / 2)
        now += period_s


@pytest.mark.parametrize("uptime_s", UPTIMES_S)
@pytest.mark.parametrize("period_s", PERIODS_S)
def test_overdraft_is_exact_at_any_uptime(uptime_s: float, period_s: float) -> None:
    budget = Budget(period_s, 100)
    for _ in range(4_000):
        budget.spend(uptime_s)
    assert budget.available(uptime_s) == -3_900
    assert budget.available(uptime_s + 3_950.5 * period_s) == 50


def test_budget_without_a_burst_rejects_everything() -> None:
    assert not Budget(1.0, 0).take(0.0)
