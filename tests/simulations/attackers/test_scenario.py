"""The scenarios liar and forger, over a few seeds."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.simulations.attackers import ATTACKERS
from shoal.simulations.faults import Attack
from shoal.simulations.plan import decode_plan, encode_plan
from shoal.simulations.result import Result
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.scenarios.insiders.forger import LOUD, PACES
from shoal.simulations.scenarios.insiders.forger import SCENARIO as FORGER
from shoal.simulations.scenarios.insiders.liar import SCENARIO as LIAR
from tests.support.effort import long_cases


def carry_out(name: str, seed: int, nodes: int, **options: str) -> Result:
    """Run one seed of a scenario."""
    scenario = {"forger": FORGER, "liar": LIAR}[name]
    return Run(scenario.plan(seed, nodes, options), scenario).carry_out("")


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *long_cases(2, 3)])
def test_liar_harms_nobody(seed: int) -> None:
    """A member lies for 15 s, while some members crash and one joins."""
    result = carry_out("liar", seed, 6 + seed, for_s="15")
    assert result.violations == ()
    assert all(result.counts[count] > 0 for count in LIAR.reached)


@pytest.mark.parametrize("kind", sorted(PACES))
@pytest.mark.long
def test_forger_scenario_harms_no_member(kind: str) -> None:
    """Each kind of attack runs for a few seconds, while one member restarts and one leaves."""
    result = carry_out("forger", 5, 7, kind=kind, for_s="6")
    assert result.violations == ()
    assert result.counts["attack"] == 1


def test_every_seed_covers_all_attacker_kinds() -> None:
    """Five scenarios together cover every kind, with accusers last, and their plans round-trip through JSON."""
    for seed in range(20):
        plans = [
            SCENARIOS[name].plan(seed, 9) for name in ("forger", "liar", "revocation", "crowd", "malicious_watcher")
        ]
        attacks = [[p.fault for p in plan.faults if isinstance(p.fault, Attack)] for plan in plans]
        assert {fault.kind for faults in attacks for fault in faults} == set(ATTACKERS)
        assert {fault.kind for fault in attacks[0][-len(LOUD) :]} == set(LOUD)
        assert decode_plan(encode_plan(plans[0])) == plans[0]


def test_unknown_attacker_kind_error_lists_the_valid_kinds() -> None:
    with pytest.raises(InvalidRequest, match="kind must be one of boaster, equivocator, flooder, forger"):
        FORGER.plan(1, 9, {"kind": "angel"})
