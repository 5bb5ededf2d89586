"""The engine matches the hashes in `behaviour.json`. An intended change must regenerate them and explain why."""

from typing import get_args

import pytest

from shoal.protocol.swim.effects import Effect
from shoal.simulations.behaviour import KINDS, BehaviourCase, cases, hash_run, read_kept
from shoal.simulations.scenarios import SCENARIOS
from tests.support.effort import long_cases, slow_cases

EXPENSIVE = ("crowd", "event_flood", "flip_flop", "forger", "liar", "user_events")
QUICK = ("crash", "graceful_leave", "key_rotation", "mass_crash", "partition_heal", "rolling_restart")
OTHERS = tuple(name for name in SCENARIOS if name not in (*QUICK, *EXPENSIVE))


def test_behaviour_has_a_number_for_each_kind_of_effect() -> None:
    assert KINDS.keys() == set(get_args(Effect))
    assert len(set(KINDS.values())) == len(KINDS)


def test_every_scenario_profile_and_mode_has_hashes() -> None:
    assert read_kept().keys() == {case.row for case in cases(SCENARIOS.values(), [1])}


@pytest.mark.parametrize("name", [*QUICK, *slow_cases(*OTHERS), *long_cases(*EXPENSIVE)])
def test_behaviour_is_unchanged(name: str) -> None:
    """Checks one profile. `python -m shoal.simulations behaviour` checks all, with both transports."""
    case = BehaviourCase(name, "local", encode=True, seed=1)
    assert hash_run(case) == read_kept()[case.row][case.seed]
