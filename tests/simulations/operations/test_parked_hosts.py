"""A host that was off does not bring back the members that were removed meanwhile. Silence never removes one."""

import shutil

import msgspec
import pytest
import trio

from shoal.node import startup
from shoal.node.storage.members import ClockReading
from shoal.node.view.missing_fact import MISSING_KEY
from shoal.simulations.operations import simulated
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

REAP_AFTER_S = 300
MONTHS_S = 90 * 86_400
SPREAD_S = 3
SETTLE_S = 70
"""Longer than the doubt of a large loss."""
BOOT_S = 4
"""Shorter than a restarted node waits for a remembered member."""


def _failed(machine):
    return {name for name, status in machine.statuses().items() if status == "failed"}


async def _together(*calls):
    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(call)


async def _cut_power(cluster, down_s=60):
    await trio.sleep(10)
    await _together(*(machine.lose for machine in cluster.running))
    await trio.sleep(down_s)


async def _fail(cluster, machine):
    await machine.lose()
    await cluster.until(lambda: all(machine.name in _failed(one) for one in cluster.running))
    await trio.sleep(1)


async def _retire(cluster, machine, how="prune"):
    """Remove a member, so that no running node lists it."""
    if how == "leave":
        await machine.leave()
    else:
        await _fail(cluster, machine)
    if how in ("force-leave", "prune"):
        await cluster.running[0].force_leave(machine.name, prune=how == "prune")
    await cluster.until(lambda: all(machine.name not in one.statuses() for one in cluster.running), 2 * REAP_AFTER_S)


async def _restart_in_turn(machines):
    for machine in machines:
        await machine.restart()
        await trio.sleep(10)


async def _restart_together(machines):
    await _together(*(machine.stop for machine in machines))
    await _together(*(machine.start for machine in machines))
    await trio.sleep(10)


async def _replace_all(cluster):
    for machine in cluster.running:
        await cluster.add()
        await trio.sleep(SPREAD_S)
        await machine.leave()
        await cluster.running[0].force_leave(machine.name, prune=True)
        await trio.sleep(SPREAD_S)


async def _expect_healthy(cluster):
    for machine in cluster.running:
        status = await machine.status()
        assert (status["verdict"], status["services"]["down"]) == ("healthy", 0), (machine.name, status["findings"])
        assert not _failed(machine)
    for machine in cluster.running:
        assert not any(_facts(machine))


def _facts(machine):
    facts = machine.node.membership.facts
    return [fact.value for one in machine.node.membership if (fact := facts.get(one.id, MISSING_KEY))]


async def _return_quietly(cluster, *parked):
    """Start some hosts, and check that they never show a failure."""
    seeds = cluster.running
    await _together(*(lambda one=one: one.start(seeds) for one in parked))
    for _ in range(80):
        await trio.sleep(0.25)
        assert not any(map(_failed, parked))
    await _expect_healthy(cluster)


async def _expect_missing(lost, *machines):
    await trio.sleep(SETTLE_S)
    for machine in machines:
        assert lost.name in _failed(machine), machine.name
        status = await machine.status()
        assert status["verdict"] == "critical"
        assert f"svc-{lost.name}" in {name for one in status["findings"] for name in one["services"]}


async def _expect_no_denial(lost, machine):
    for _ in range(BOOT_S * 4):
        assert machine.node.is_partial
        assert machine.node.completeness.find_missing(lost.name)
        await trio.sleep(0.25)


# --- members that were removed ------------------------------------------------------------------


@pytest.mark.parametrize("how", ["leave", "force-leave", "prune", "timeout"])
@pytest.mark.parametrize("restart", [_restart_together, *long_cases(_restart_in_turn)])
@simulated(nodes=4, reap_after=REAP_AFTER_S)
async def test_retired_member_stays_gone_after_the_others_restarted(cluster, how, restart):
    _, _, retired, parked = cluster.machines
    await parked.stop()
    await _retire(cluster, retired, how)
    await restart(cluster.running)
    await _return_quietly(cluster, parked)


@simulated(nodes=3)
async def test_only_peer_is_a_witness(cluster):
    n1, retired, parked = cluster.machines
    await parked.stop()
    await _retire(cluster, retired)
    await n1.restart()
    await _return_quietly(cluster, parked)


@simulated(nodes=4)
async def test_member_that_the_others_only_remember_as_left_has_not_failed(cluster):
    n1, n2, retired, parked = cluster.machines
    await parked.stop()
    await retired.leave()
    await _restart_together([n1, n2])
    await _return_quietly(cluster, parked)
    assert n1.statuses()["n3"] == "left"


@simulated(nodes=4)
async def test_others_that_left_and_joined_again_are_witnesses(cluster):
    n1, n2, retired, parked = cluster.machines
    await parked.stop()
    await _retire(cluster, retired)
    await _together(n1.leave, n2.leave)
    await _together(lambda: n1.start([n1, n2]), lambda: n2.start([n1, n2]))
    await trio.sleep(SETTLE_S)
    await _return_quietly(cluster, parked)


@pytest.mark.parametrize("is_replaced", [False, True])
@simulated(nodes=5)
async def test_hosts_that_saw_the_failure_learn_of_the_removal(cluster, is_replaced):
    n1, _, retired, *parked = cluster.machines
    await _fail(cluster, retired)
    await _together(*(machine.stop for machine in parked))
    await n1.force_leave("n3", prune=True)
    await trio.sleep(SPREAD_S)
    await (_replace_all(cluster) if is_replaced else _restart_in_turn(cluster.running))
    seeds = cluster.running
    await _together(*(lambda one=one: one.start(seeds) for one in parked))
    await trio.sleep(SPREAD_S + 1)
    assert not any(map(_failed, parked))
    await trio.sleep(20)
    await _expect_healthy(cluster)


@pytest.mark.parametrize("parked_count", [1, 2])
@pytest.mark.parametrize("down_s", [0, MONTHS_S])
@simulated(nodes=4)
async def test_hosts_return_to_a_cluster_of_strangers(cluster, parked_count, down_s):
    parked = cluster.machines[-parked_count:]
    for machine in parked:
        await _fail(cluster, machine)
        await cluster["n1"].force_leave(machine.name, prune=True)
    await _replace_all(cluster)
    if down_s:
        others = cluster.running
        await _cut_power(cluster, down_s)
        await _together(*(machine.start for machine in others))
        await trio.sleep(10)
    await _return_quietly(cluster, *parked)


@simulated(nodes=3)
async def test_hosts_that_were_parked_in_different_generations_return_together(cluster):
    parked = []
    for _ in range(2):
        parked.append(cluster.running[-1])
        await _retire(cluster, parked[-1])
        await _replace_all(cluster)
        await cluster.add()
        await trio.sleep(SPREAD_S)
    await _return_quietly(cluster, *parked)


@simulated(nodes=3)
async def test_host_is_restored_from_an_old_backup(cluster, tmp_path):
    restored = cluster["n3"]
    await restored.stop()
    backup = shutil.copytree(restored.data_dir, tmp_path / "backup")
    await restored.start()
    await trio.sleep(10)
    await _retire(cluster, restored)
    await _replace_all(cluster)
    restored.data_dir = backup
    await _return_quietly(cluster, restored)


@simulated(nodes=3)
async def test_first_seed_that_was_wiped_in_a_running_cluster_is_a_witness(cluster):
    n1, n2, parked = cluster.machines
    await _retire(cluster, parked)
    await n1.leave()
    n1.wipe()
    await n1.start([n1])
    await trio.sleep(10)
    await n2.node.join([n1.address])
    await trio.sleep(SPREAD_S)
    await _retire(cluster, n2)
    await _return_quietly(cluster, parked)


@pytest.mark.parametrize("interruption", ["no seeds", "restart"])
@simulated(nodes=3)
async def test_interrupted_return_ends_well(cluster, interruption):
    parked = cluster["n3"]
    await _retire(cluster, parked)
    await _replace_all(cluster)
    seeds = cluster.running
    await parked.start(seeds if interruption == "restart" else [])
    await trio.sleep(1 if interruption == "restart" else 20)
    await parked.stop()
    await parked.start(seeds)
    await trio.sleep(20)
    await _expect_healthy(cluster)


@simulated(nodes=4)
async def test_host_that_remembers_more_members_than_its_fact_names(cluster, monkeypatch):
    monkeypatch.setattr("shoal.node.view.missing_fact.IDS_MAX", 2)
    parked = cluster["n4"]
    await _retire(cluster, parked)
    await _replace_all(cluster)
    await _return_quietly(cluster, parked)


@simulated(nodes=3, reap_after=REAP_AFTER_S)
async def test_new_cluster_is_a_witness_once_it_would_have_reaped_the_old_one(cluster):
    parked = cluster["n3"]
    await _cut_power(cluster)
    await cluster.add()
    await trio.sleep(REAP_AFTER_S)
    await _return_quietly(cluster, parked)


# --- members that are missing -------------------------------------------------------------------


@pytest.mark.parametrize("down_s", [60, MONTHS_S])
@pytest.mark.parametrize("had_failed", [False, True])
@simulated(nodes=3)
async def test_member_that_does_not_return_from_a_power_cut_stays_failed(cluster, down_s, had_failed):
    n1, n2, lost = cluster.machines
    if had_failed:
        await _fail(cluster, lost)
    await _cut_power(cluster, down_s)
    await n1.start()
    await trio.sleep(20)
    await n2.start()
    if not had_failed:
        await _expect_no_denial(lost, n2)
    await _expect_missing(lost, n1, n2)
    await _restart_in_turn([n1, n2])
    await _restart_together([n1, n2])
    await _expect_missing(lost, n1, n2)


@pytest.mark.parametrize("delay_s", [0, 20])
@simulated(nodes=3)
async def test_newcomers_that_joined_the_survivors_are_no_witnesses(cluster, delay_s):
    n1, n2, lost = cluster.machines
    await _cut_power(cluster)
    await n1.start()
    await trio.sleep(delay_s)
    await cluster.add()
    await trio.sleep(20)
    await n1.stop()
    await cluster.add()
    await trio.sleep(SPREAD_S)
    await n2.start(cluster.running)
    await _expect_no_denial(lost, n2)
    await n1.start()
    await _expect_missing(lost, n1, n2)
    await _restart_in_turn(cluster.running)
    await _restart_together(cluster.running)
    await _expect_missing(lost, n1, n2)


@pytest.mark.parametrize("had_failed", [False, True])
@simulated(nodes=3)
async def test_cluster_that_a_wiped_first_seed_founded_is_no_witness(cluster, had_failed):
    seed, survivor, lost = cluster.machines
    if had_failed:
        await _fail(cluster, lost)
    await _cut_power(cluster)
    seed.wipe()
    await seed.start([seed])
    await trio.sleep(10)
    await cluster.add()
    await trio.sleep(10)
    await _restart_in_turn([seed])
    await survivor.start([seed])
    if not had_failed:
        await _expect_no_denial(lost, survivor)
    await _expect_missing(lost, survivor)
    await _restart_in_turn(cluster.running)
    await _expect_missing(lost, survivor)


@simulated(nodes=3)
async def test_survivor_that_left_and_joined_again_is_no_witness(cluster):
    n1, n2, lost = cluster.machines
    await _cut_power(cluster)
    await _together(n1.start, n2.start)
    await trio.sleep(20)
    await n1.leave()
    await n1.start([n2])
    await trio.sleep(10)
    await _restart_in_turn([n1, n2])
    await _expect_missing(lost, n2)


@pytest.mark.parametrize("delay_s", [0, 20])
@simulated(nodes=3)
async def test_hosts_whose_lists_predate_a_member_are_no_witnesses(cluster, tmp_path, delay_s):
    survivor, parked, restored = cluster.machines
    await _together(parked.stop, restored.stop)
    backup = shutil.copytree(restored.data_dir, tmp_path / "backup")
    await restored.start()
    await trio.sleep(10)
    lost = await cluster.add()
    await _cut_power(cluster)
    restored.data_dir = backup
    await _together(parked.start, restored.start)
    await trio.sleep(delay_s)
    await survivor.start()
    await _expect_no_denial(lost, survivor)
    await _expect_missing(lost, survivor)
    await _restart_in_turn(cluster.running)
    await _expect_missing(lost, survivor)


@simulated(nodes=3)
async def test_member_without_the_missing_fact_is_no_witness_and_informs_no_newcomer(cluster, monkeypatch):
    minimal, survivor, lost = cluster.machines
    await _cut_power(cluster)
    with monkeypatch.context() as patch:
        patch.setattr(startup, "NAMES_MISSING", 0)
        await minimal.start()
    publish = minimal.node.driver.publish
    minimal.node.driver.publish = lambda key, *rest, **named: key == MISSING_KEY or publish(key, *rest, **named)
    await trio.sleep(SETTLE_S)
    await cluster.add()
    await trio.sleep(10)
    await survivor.start()
    await _expect_missing(lost, minimal, survivor)


@simulated(nodes=2)
async def test_newcomer_whose_directory_has_no_gaps_is_no_witness(cluster, monkeypatch):
    survivor, lost = cluster.machines
    await _cut_power(cluster)
    await survivor.start()
    newcomer = await cluster.add()
    await trio.sleep(20)
    await newcomer.stop()
    take = ClockReading.take
    with monkeypatch.context() as patch:
        patch.setattr(ClockReading, "take", lambda at, *_: msgspec.structs.replace(take(at), gaps=None))
        await newcomer.start()
        await newcomer.stop()
    await newcomer.start()
    await _expect_missing(lost, survivor)


@simulated(nodes=5)
async def test_one_member_is_missing_and_another_was_retired(cluster):
    n1, n2, lost, retired, parked = cluster.machines
    await parked.stop()
    await _retire(cluster, retired)
    await _cut_power(cluster)
    await _together(n1.start, n2.start)
    await trio.sleep(SETTLE_S)
    await parked.start()
    await _expect_missing(lost, n1, n2, parked)
    assert _failed(parked) == {"n3"}


@pytest.mark.parametrize("prune", [False, True])
@simulated(nodes=4)
async def test_force_leave_on_one_host_clears_a_missing_member_everywhere(cluster, prune):
    n1, n2, parked, lost = cluster.machines
    await _cut_power(cluster)
    await _together(n1.start, n2.start, parked.start)
    await cluster.add()
    await _expect_missing(lost, n1, n2, parked)
    await parked.stop()
    await n2.force_leave("n4", prune=prune)
    await trio.sleep(SPREAD_S)
    await _restart_together(cluster.running)
    await parked.start()
    await trio.sleep(20)
    await _expect_healthy(cluster)


@simulated(nodes=3)
async def test_cluster_in_which_nobody_is_missing_publishes_nothing(cluster):
    await cluster.add()
    await _restart_in_turn(cluster.running)
    assert not any(map(_facts, cluster.running))
    await _restart_together(cluster.running)
    assert not any(map(_facts, cluster.running))
    await _replace_all(cluster)
    assert not any(map(_facts, cluster.running))
