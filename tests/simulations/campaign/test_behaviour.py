"""Engines do what `behaviour.json` has of them; a change that alters it writes the numbers anew, and explains it."""

from typing import get_args

import pytest

from shoal.protocol.swim.effects import Effect
from shoal.simulations.behaviour import KINDS, BehaviourCase, cases, hash_run, read_kept
from shoal.simulations.scenarios import SCENARIOS
from tests.support.effort import long_cases

EXPENSIVE = ("crowd", "event_flood", "flip_flop", "forger", "liar", "user_events")


def test_behaviour_has_a_number_for_each_kind_of_effect() -> None:
    """Each kind of effect has a different number."""
    assert KINDS.keys() == set(get_args(Effect))
    assert len(set(KINDS.values())) == len(KINDS)


def test_behaviour_is_kept_of_each_scenario() -> None:
    """`behaviour.json` has numbers for each scenario, in each profile, as objects and sealed."""
    assert read_kept().keys() == {case.row for case in cases(SCENARIOS.values(), [1])}


@pytest.mark.parametrize("name", [*(name for name in SCENARIOS if name not in EXPENSIVE), *long_cases(*EXPENSIVE)])
def test_behaviour_is_as_it_was(name: str) -> None:
    """`python -m shoal.simulations behaviour` compares 20 seeds of each in each profile; here it is one."""
    case = BehaviourCase(name, "local", encode=True, seed=1)
    assert hash_run(case) == read_kept()[case.row][case.seed]
