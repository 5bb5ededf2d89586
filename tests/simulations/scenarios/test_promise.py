"""Every scenario keeps its promises and meets its coverage goals, including cases that few seeds generate."""

from collections import Counter
from pathlib import Path

import msgspec
import pytest

from shoal.protocol.swim.members.long_lived_peers import LONG_LIVED_MAX, LONG_LIVED_MIN_S
from shoal.simulations import scenarios
from shoal.simulations.campaign import Trial, run_trial
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.scenarios.finished import carry_out
from tests.support.effort import long_cases

EXPENSIVE = ("crowd", "event_flood", "forger", "large_and_old", "liar")
NODES_MAX = 12
"""The size limit for these tests. Campaigns run larger clusters."""
CAMPAIGN = [(False, 5), *long_cases((True, 5_000_005))]
"""A small sample of the release campaign, as (encrypted, seed)."""


@pytest.mark.slow
@pytest.mark.parametrize(("encode", "seed"), CAMPAIGN)
@pytest.mark.parametrize("name", [*(name for name in SCENARIOS if name not in EXPENSIVE), *long_cases(*EXPENSIVE)])
def test_scenario_passes_and_meets_its_coverage_goals(name: str, encode: bool, seed: int) -> None:
    scenario = SCENARIOS[name]
    nodes = min(scenario.size(seed), max(NODES_MAX, scenario.sizes[0]))
    result = run_trial(Trial(name, seed, nodes, encode))
    assert result.violations == (), result.command
    assert [count for count in scenario.reached if not result.counts.get(count)] == [], result.command
    assert result.encode is (encode or scenario.needs_seals)


def test_every_scenario_file_is_registered_in_alphabetical_order() -> None:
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


@pytest.mark.slow
def test_partition_longer_than_the_reap_time_heals() -> None:
    """Both sides reap each other and still reconnect."""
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


def test_large_and_old_is_large_and_old_enough_for_long_lived_peers() -> None:
    scenario = SCENARIOS["large_and_old"]
    for seed in range(1, 20):
        plan = scenario.plan(seed, scenario.size(seed))
        assert plan.nodes > LONG_LIVED_MAX
        assert plan.faults[0].at > LONG_LIVED_MIN_S


def test_partition_heal_generates_every_duration() -> None:
    """Three in four partitions last a minute (five in wan), one in four an hour, and a few last days."""
    plans = [SCENARIOS["partition_heal"].plan(seed, 12) for seed in range(1, 1001)]
    cuts = Counter(plan.faults[0].fault.lasts_s for plan in plans)
    assert set(cuts) == {60.0, 300.0, 3_600.0, 90_000.0, 691_200.0}
    assert 680 <= cuts[60.0] + cuts[300.0] <= 780
    assert 200 <= cuts[3_600.0] <= 300
    assert all(plan.nodes <= 5 and plan.profile == "wan" for plan in plans if plan.faults[0].fault.lasts_s > 300.0)


@pytest.mark.slow
def test_key_rotation_seals_its_messages() -> None:
    """Except for a newcomer with an old disk, all nodes end up with the same new key."""
    run = carry_out("key_rotation", 4, 4)
    keyrings = [run.world.transport.keyring(node) for node in run.members]
    assert {len(keyring.key_ids) for keyring in keyrings if keyring is not None} == {1}
    assert run.recorder.counts["key-retire"] == 1
