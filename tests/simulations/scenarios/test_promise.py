"""Each scenario's promises hold, it reaches what it is for, and so do the cases that a few seeds do not draw."""

from collections import Counter
from pathlib import Path

import msgspec
import pytest

from shoal.simulations import scenarios
from shoal.simulations.campaign import Trial, run_trial
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.scenarios.finished import carry_out
from tests.support.effort import long_cases

EXPENSIVE = ("crowd", "event_flood", "forger", "liar")
NODES_MAX = 12
"""Of a run here; a campaign has larger ones."""
CAMPAIGN = [(False, 5), *long_cases((True, 5_000_005))]
"""A small part of the campaign that each release is held to: sealed or not, and the seed."""


@pytest.mark.parametrize(("encode", "seed"), CAMPAIGN)
@pytest.mark.parametrize("name", [*(name for name in SCENARIOS if name not in EXPENSIVE), *long_cases(*EXPENSIVE)])
def test_scenario_holds_and_comes_to_its_point(name: str, encode: bool, seed: int) -> None:
    """No law, bound or promise is broken, and all happens that the scenario is there for, whatever the seed."""
    scenario = SCENARIOS[name]
    nodes = min(scenario.size(seed), max(NODES_MAX, scenario.sizes[0]))
    result = run_trial(Trial(name, seed, nodes, encode))
    assert result.violations == (), result.command
    assert [count for count in scenario.reached if not result.counts.get(count)] == [], result.command
    assert result.encode is (encode or scenario.needs_seals)


def test_each_file_of_a_scenario_is_listed() -> None:
    """SCENARIOS has the scenario of each file, in the order of the alphabet."""
    files = (Path(scenarios.__file__).parent).glob("*/[a-z]*.py")
    assert list(SCENARIOS) == sorted(file.stem for file in files)


@pytest.mark.parametrize("name", SCENARIOS)
def test_scenario_has_promises(name: str) -> None:
    """Each scenario has a summary, promises and sizes; one that allows no false positive needs no weaker check."""
    scenario = SCENARIOS[name]
    assert scenario.name == name
    assert scenario.summary
    assert scenario.promises
    assert scenario.reached
    assert 1 <= scenario.sizes[0] <= scenario.sizes[1]
    assert scenario.judge is not None or scenario.false_positives is not FalsePositivePolicy.NOBODY


def test_partition_longer_than_the_reap_time_heals() -> None:
    """Both sides take the other off their lists, and find each other all the same."""
    plan = SCENARIOS["partition_heal"].plan(1, 4, {"cut_s": "3600"})
    faults = tuple(
        msgspec.structs.replace(p, fault=msgspec.structs.replace(p.fault, for_s=2_500.0)) for p in plan.faults
    )
    run = Run(
        msgspec.structs.replace(plan, faults=faults, lasts_s=2_500.0, settings={"reap_after_s": 1_000.0}),
        SCENARIOS["partition_heal"],
    )
    result = run.carry_out("")
    assert not result.violations, result.violations[0]
    assert result.counts["reaps"] >= 8


def test_partition_heal_draws_all_its_durations() -> None:
    """Three in four cuts take a minute (five under wan), one in four an hour, few of them days."""
    plans = [SCENARIOS["partition_heal"].plan(seed, 12) for seed in range(1, 1001)]
    cuts = Counter(plan.faults[0].fault.lasts_s for plan in plans)
    assert set(cuts) == {60.0, 300.0, 3_600.0, 90_000.0, 691_200.0}
    assert 680 <= cuts[60.0] + cuts[300.0] <= 780
    assert 200 <= cuts[3_600.0] <= 300
    assert all(plan.nodes <= 5 and plan.profile == "wan" for plan in plans if plan.faults[0].fault.lasts_s > 300.0)


def test_key_rotation_seals_its_messages() -> None:
    """A newcomer with an old disk apart, all end with one key, which is not the first."""
    run = carry_out("key_rotation", 4, 4)
    keyrings = [run.world.transport.keyring(node) for node in run.members]
    assert {len(keyring.key_ids) for keyring in keyrings if keyring is not None} == {1}
    assert run.recorder.counts["key-retire"] == 1
