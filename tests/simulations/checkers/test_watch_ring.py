"""The watch-ring invariant reports engines that keep too many connections, or too few."""

import pytest

from shoal.protocol.swim.detector import watch
from shoal.simulations.faults import ResetStreams
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.checkers.checker_harness import CheckerHarness


def test_too_many_connections_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "WATCHED_COUNT", 3)
    assert CheckerHarness().complainers() == {"watch-ring"}


@pytest.mark.slow
@pytest.mark.parametrize("redials", [True, False])
def test_connection_that_is_not_redialed_is_reported(redials: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if not redials:
        monkeypatch.setattr(watch.Watches, "_handle_lost", lambda *_: None)
    plan = Plan(scenario="connection_resets", seed=1, nodes=3, faults=(Planned(1.0, ResetStreams((0,))),), lasts_s=2.0)
    result = Run(plan, SCENARIOS[plan.scenario]).carry_out("")
    assert {violation.checker for violation in result.violations} == (set() if redials else {"watch-ring"})
