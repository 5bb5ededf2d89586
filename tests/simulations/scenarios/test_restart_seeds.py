"""Seeds in which a member returns just before its restart grace period ends, or refutes as it joins."""

import pytest
from msgspec.structs import replace

from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "seed", "nodes", "encode"),
    [
        ("clock_jump", 6, None, True),
        ("clock_jump", 9, None, True),
        ("clock_jump", 41, None, True),
        ("rolling_restart", 47, None, False),
        ("rolling_restart", 47, None, True),
        ("rolling_upgrade", 910020, 6, True),
    ],
)
def test_run_has_no_violation(name, seed, nodes, encode):
    scenario = SCENARIOS[name]
    plan = scenario.plan(seed, nodes or scenario.size(seed))
    assert Run(replace(plan, encode=encode), scenario).carry_out("").violations == ()
