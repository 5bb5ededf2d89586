"""Nodes that return after a leave compete for a license's last seat. Every member list must end up the same."""

import pytest
import trio

from shoal.simulations.operations import simulate
from tests.support.effort import long_cases
from tests.support.licenses import EXPIRY_MS, make_license

pytestmark = pytest.mark.slow

SEATS = 3
SETTLED_S = 90.0
DEAD_SEED = "10.0.0.250"


def _simulate(tmp_path, script):
    file = tmp_path / "license"
    file.write_text(make_license(max_nodes=SEATS, issued_day=-200, expires_at_ms=EXPIRY_MS).text)
    simulate(script, SEATS, license=file)


def _live(machine):
    return sorted(name for name, status in machine.statuses().items() if status == "alive")


async def _expect_one_full_cluster(cluster):
    await trio.sleep(SETTLED_S)
    members = _live(cluster["n1"])
    assert len(members) == SEATS
    for machine in cluster.running:
        assert _live(machine) == members if machine.name in members else not set(_live(machine)) & set(members)


async def _after(delay_s, action, *arguments):
    await trio.sleep(max(delay_s, 0))
    await action(*arguments)


@pytest.mark.parametrize("rival_is_older", [False, True])
@pytest.mark.parametrize("rival_delay_s", [-30.0, -0.1, 0.0, 0.1, *long_cases(-2.0, 2.0)])
def test_restart_with_rejoin_after_leave_and_no_live_seed(tmp_path, rival_delay_s, rival_is_older):
    async def script(cluster):
        n1, n2, n3 = cluster.machines
        await n3.leave()
        n4 = await cluster.add()
        await cluster.converge()
        await n4.leave()
        returning, rival = (n4, n3) if rival_is_older else (n3, n4)
        await trio.sleep(30)

        returning.settings |= {"rejoin_after_leave": True, "join": [DEAD_SEED]}
        for one, other in ((n1, n2), (n1, returning), (n2, rival)):  # so that each can find a free seat
            cluster.links.slow(one.name, other.name, delay_s=0.2)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_after, -rival_delay_s, returning.start)
            nursery.start_soon(_after, rival_delay_s, rival.start, [n1])
        await _expect_one_full_cluster(cluster)

    _simulate(tmp_path, script)


@pytest.mark.parametrize("first", ["n3", "n4"])
@pytest.mark.parametrize("delay_s", [0.0, 15.0, *long_cases(0.5, 100.0)])
@pytest.mark.parametrize("through", ["n1", "the other", "a dead seed"])
def test_two_nodes_rejoin_long_after_they_left(tmp_path, through, delay_s, first):
    async def script(cluster):
        n1, n2, n3 = cluster.machines
        await n2.node.leave(stay=True)
        n4 = await cluster.add([n1])
        await cluster.until(lambda: _live(n4) == _live(n3) == ["n1", "n3", "n4"])
        async with trio.open_nursery() as nursery:  # each stays in the other's address book
            cluster.links.cut("n3", "n4")
            nursery.start_soon(lambda: n3.node.leave(stay=True))
            nursery.start_soon(lambda: n4.node.leave(stay=True))
        cluster.links.heal()
        await n2.node.join([n1.address])
        await trio.sleep(30)

        early, late = (n3, n4) if first == "n3" else (n4, n3)
        address = {"n1": n1.address, "the other": early.address, "a dead seed": DEAD_SEED}[through]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(early.node.join, [n2.address])
            nursery.start_soon(_after, delay_s, late.node.join, [address])
        await _expect_one_full_cluster(cluster)

    _simulate(tmp_path, script)


def test_newcomer_keeps_the_seat_of_an_evicted_member_that_rejects_its_join(tmp_path):
    async def script(cluster):
        n1, _, n3 = cluster.machines
        await n3.crash()
        await cluster.until(lambda: n1.statuses()["n3"] == "failed")
        await n1.force_leave("n3")
        await trio.sleep(2)
        n4 = await cluster.add([n1])
        await trio.sleep(30)
        await n3.start()
        for _ in range(20):
            await n4.node.join([n3.address])
            await trio.sleep(0.1)
        await trio.sleep(SETTLED_S)
        assert "n4" in _live(n1)

    _simulate(tmp_path, script)


async def _cold_start_without_n3(cluster, wait_s):
    await trio.sleep(10)
    for machine in cluster.running:
        await machine.crash()
    for name in ("n1", "n2"):
        await cluster[name].start()
    await trio.sleep(wait_s)


async def _seats_taken(machine):
    return (await machine.http("/v1/cluster/license")).json()["license"]["seats_taken"]


@pytest.mark.parametrize("wait_s", [1, 40])
def test_member_that_is_still_down_after_a_cold_start_keeps_its_seat(tmp_path, wait_s):
    async def script(cluster):
        n1, _, n3 = cluster.machines
        await _cold_start_without_n3(cluster, wait_s)
        n4 = await cluster.add([])
        await n4.node.join([n1.address])
        await trio.sleep(2)
        assert (_live(n1), await _seats_taken(n1)) == (["n1", "n2"], SEATS)
        await n3.start()
        await cluster.until(lambda: _live(n1) == _live(n3) == ["n1", "n2", "n3"])

    _simulate(tmp_path, script)


@pytest.mark.parametrize("how", ["force-leave", "same name"])
def test_seat_of_a_member_that_is_still_down_can_be_given_away(tmp_path, how):
    async def script(cluster):
        n1, n2, _ = cluster.machines
        await _cold_start_without_n3(cluster, 3)
        if how == "force-leave":
            await n1.force_leave("n3")
        await cluster.add([n1], name="n3" if how == "same name" else "n4")
        await cluster.converge(10)
        assert [await _seats_taken(n1), await _seats_taken(n2)] == [SEATS, SEATS]

    _simulate(tmp_path, script)


def test_host_that_remembers_a_removed_member_accepts_the_new_holder_of_its_seat(tmp_path):
    async def script(cluster):
        n1, n2, n3 = cluster.machines
        await trio.sleep(10)
        await n2.stop()
        await n3.crash()
        await cluster.until(lambda: n1.statuses()["n3"] == "failed")
        await n1.force_leave("n3", prune=True)
        await cluster.add([n1])
        await trio.sleep(SETTLED_S)
        await n2.start()
        await cluster.converge(10)
        assert await _seats_taken(n2) == SEATS

    _simulate(tmp_path, script)
