"""Short intervals on hosts that have been up for years, where the monotonic clock has lost most of its precision."""

import msgspec
import pytest

from shoal.protocol.swim.settings import DAY_S
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from tests.support.effort import long_cases

SHORT_INTERVALS = {"probe_interval_s": 0.1, "probe_timeout_s": 0.03, "gossip_interval_s": 0.07}
"""Settings that `shoal.kinship` accepts. None of them is exact in binary."""


@pytest.mark.slow
@pytest.mark.parametrize("uptime_days", [400, 20 * 365])
@pytest.mark.parametrize("name", ["facts", *long_cases("user_events", "queries", "key_rotation", "mass_restart")])
def test_laws_hold_with_short_intervals_at_any_uptime(name: str, uptime_days: int) -> None:
    plan = SCENARIOS[name].plan(1, 6)
    plan = msgspec.structs.replace(
        plan,
        uptime_s=uptime_days * DAY_S,
        profile="lan",
        settings=plan.settings | SHORT_INTERVALS,
        typical_s=0.0002,
        longest_s=0.002,
    )
    violations = Run(plan, SCENARIOS[name]).carry_out("").violations
    # A scenario's own promises assume the default intervals.
    assert [violation for violation in violations if violation.checker not in ("promise", "spared")] == []
