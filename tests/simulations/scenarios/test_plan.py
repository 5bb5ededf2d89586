"""Scenario plans are deterministic, validated, serializable and reproducible."""

import os
import sys

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.settings import suspicion_shortest_s
from shoal.simulations.agent_settings import ENGINE_FIELDS
from shoal.simulations.faults import Lose
from shoal.simulations.plan import decode_plan, encode_plan
from shoal.simulations.run import Run, profile_settings
from shoal.simulations.scenarios import SCENARIOS
from tests.support import ROOT, programs
from tests.support.effort import long_except

OWN = sorted(set(SCENARIOS) - {"liar", "forger"})
EVERYTHING = """
import msgspec
from shoal.simulations.faults import AddKey, Disorder, Jump, RetireKeys, Stutter, UseKey
from shoal.simulations.plan import Planned
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS

plan = SCENARIOS["name_reuse"].plan(12, 9)
more = tuple(p for name in ("graceful_leave", "lossy_links", "mass_restart", "flip_flop", "udp_blocked")
             for p in SCENARIOS[name].plan(3, 9).faults)
own = (Planned(0.5, Disorder(9.0, 0.1, 0.1, 0.2)), Planned(1.0, Stutter(2, 0.4, 0.2, 5.0)),
       Planned(1.5, Jump(3, -86400.0, 2.0)), Planned(2.0, AddKey(4)), Planned(4.0, UseKey(4)),
       Planned(9.0, RetireKeys(4)))
plan = msgspec.structs.replace(plan, faults=tuple(sorted((*plan.faults, *more, *own), key=lambda p: p.at)),
                               encode={encode}, drift=0.0001)
print(Run(plan, SCENARIOS["name_reuse"]).carry_out("").digest)
"""


@pytest.mark.parametrize("name", OWN)
def test_plan_round_trips_through_json(name: str) -> None:
    for seed in range(1, 20):
        plan = SCENARIOS[name].plan(seed, 8)
        assert decode_plan(encode_plan(plan)) == plan


@pytest.mark.parametrize("name", OWN)
def test_plan_is_determined_by_the_seed(name: str) -> None:
    scenario = SCENARIOS[name]
    assert scenario.plan(7, 9) == scenario.plan(7, 9)
    assert len({encode_plan(scenario.plan(seed, 9)) for seed in range(1, 9)}) == 8


def test_lossy_links_burst_is_shorter_than_any_suspicion() -> None:
    """A member that is silent for a whole suspicion has failed, and a suspicion may begin with the burst."""
    plans = [SCENARIOS["lossy_links"].plan(seed, 5) for seed in range(1, 60)]
    assert {plan.profile for plan in plans} == {"lan", "wan", "local"}
    for plan in plans:
        settings, faults = profile_settings(plan), [planned.fault for planned in plan.faults]
        (burst_s,) = (fault.lasts_s for fault in faults if isinstance(fault, Lose) and fault.share == 1)
        shortest_s = suspicion_shortest_s(settings.suspicion_alpha, plan.nodes, settings.probe_interval_s)
        assert burst_s + settings.probe_timeout_s < shortest_s, plan.seed


@pytest.mark.parametrize("name", OWN)
def test_plan_targets_existing_nodes(name: str) -> None:
    for seed in range(1, 60):
        plan = SCENARIOS[name].plan(seed, 7)
        known = plan.nodes
        for planned in plan.faults:
            known += type(planned.fault).__name__ in ("Start", "Twin")
            assert all(0 <= index < known for index in planned.fault.concerns), (seed, planned)


@pytest.mark.slow
@pytest.mark.parametrize("name", long_except(OWN, "crash", "facts", "key_rotation", "partition_heal"))
def test_same_plan_has_the_same_digest(name: str) -> None:
    plan = SCENARIOS[name].plan(2, 6 if name in ("user_events", "process_exit") else 5)
    one, other = (Run(plan, SCENARIOS[name]).carry_out("") for _ in range(2))
    assert (one.digest, one.events, one.counts) == (other.digest, other.events, other.counts)


@pytest.mark.parametrize("encode", [False, True])
@pytest.mark.long
def test_digest_does_not_depend_on_the_hash_seed(encode: bool) -> None:
    """Runs the same plan in processes that order their sets differently."""
    script = EVERYTHING.replace("{encode}", str(encode))
    digests = {
        programs.run(
            sys.executable, "-c", script, cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": seed}, check=True
        ).stdout
        for seed in ("0", "1", "4242")
    }
    assert len(digests) == 1
    assert len(digests.pop().strip()) == 32


@pytest.mark.parametrize(
    ("name", "nodes", "options", "sentence"),
    [
        ("partition_heal", 3, {}, "partition_heal needs at least 4 nodes, not 3"),
        ("partition_heal", 6, {"cut_s": "0"}, "cut_s must be a number above 0, not '0'"),
        ("partition_heal", 6, {"cut_s": "soon"}, "cut_s must be a number, not 'soon'"),
        ("lossy_links", 6, {"loss": "nan"}, "loss must be a number above 0, not 'nan'"),
        ("lossy_links", 6, {"loss": "1.5"}, "loss must be a fraction of at most 1, not '1.5'"),
        ("steady", 6, {"lasts_s": "inf"}, "lasts_s must be a number above 0, not 'inf'"),
        ("flip_flop", 6, {"off_s": "-1"}, "off_s must be a number above 0, not '-1'"),
        ("crash", 6, {"speed": "1"}, f"crash has no option 'speed'; available options: {', '.join(ENGINE_FIELDS)}"),
        ("crash", 1, {}, "crash needs at least 2 nodes, not 1"),
        ("crash", 0, {}, "a run needs at least 1 node, not 0"),
        ("key_rotation", 1, {}, "key_rotation needs at least 2 nodes, not 1"),
    ],
)
def test_invalid_plan_error_names_the_value_and_what_is_allowed(
    name: str, nodes: int, options: dict[str, str], sentence: str
) -> None:
    with pytest.raises(InvalidRequest) as refused:
        SCENARIOS[name].plan(1, nodes, options)
    assert str(refused.value) == sentence


@pytest.mark.parametrize("name", OWN)
def test_tiny_cluster_gets_a_runnable_plan_or_an_error(name: str) -> None:
    for nodes in range(1, 6):
        try:
            plan = SCENARIOS[name].plan(5, nodes)
        except InvalidRequest as refused:
            assert "needs at least" in str(refused)
        else:
            assert plan.nodes <= nodes
