"""A worker that is cut off can tell before the others take its keys, and one that is reachable keeps working."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

STEP_S = 0.05


async def assert_never_isolated(machines, duration_s):
    for _ in range(round(duration_s / STEP_S)):
        assert not [machine.name for machine in machines if machine.node.is_isolated]
        await trio.sleep(STEP_S)


async def pause(machine, duration_s):
    await machine.pause()
    await trio.sleep(duration_s)
    machine.resume()


@simulated(nodes=5)
async def test_node_is_isolated_before_a_peer_declares_it_failed(cluster):
    """The second cut finds it with a raised awareness score, so that it probes rarely."""
    lone, *peers = cluster.machines
    for _ in range(2):
        await trio.sleep(12)
        cluster.links.split(lone.name)
        await cluster.until(lambda: lone.node.is_isolated, timeout_s=4.5)
        assert all(peer.statuses()[lone.name] != "failed" for peer in peers)
        await assert_never_isolated(peers, 4)
        cluster.links.heal()
        await cluster.until(lambda: not lone.node.is_isolated, timeout_s=5)


@simulated(nodes=5)
async def test_node_stays_isolated_through_its_verdicts(cluster):
    lone = cluster["n1"]
    cluster.links.split("n1")
    await cluster.until(lambda: lone.node.is_isolated)
    for _ in range(240):
        await trio.sleep(0.5)
        assert lone.node.is_isolated


@simulated(nodes=5)
async def test_lookups_metrics_and_status_wait_for_a_verdict(cluster):
    lone = cluster["n1"]
    cluster.links.split("n1")
    await cluster.until(lambda: lone.node.is_isolated)
    assert await lone.dig("svc-n2.service.consul") == ("NOERROR", ["10.0.0.2"])
    assert b"\nshoal_isolated 0" in (await lone.http("/metrics")).body
    assert "isolated from the cluster" not in str(await lone.status())


@simulated(nodes=5)
async def test_node_that_only_receives_is_isolated(cluster):
    await trio.sleep(12)
    cluster.links.cut_one_way(["n1"], ["n2", "n3", "n4", "n5"])
    await cluster.until(lambda: cluster["n1"].node.is_isolated, timeout_s=6)


@simulated(nodes=5)
async def test_node_that_stalls_often_notices_a_cut(cluster):
    busy = cluster["n1"]
    await trio.sleep(12)
    cluster.links.split("n1")
    for _ in range(6):
        await pause(busy, 0.5)
        await trio.sleep(0.7)
    assert busy.node.is_isolated


@simulated(nodes=5)
async def test_packet_loss_isolates_nobody(cluster):
    cluster.links.loss = 0.2
    await assert_never_isolated(cluster.machines, 120)


@simulated(nodes=5)
async def test_own_pause_is_not_isolation(cluster):
    """The program's thread may ask before the node's thread has run again."""
    paused = cluster["n1"]
    node = paused.node
    for duration_s in (2, 4, 10, 60):
        await trio.sleep(10)
        await pause(paused, duration_s)
        assert not node.is_isolated
        await assert_never_isolated(cluster.machines, 10)


@simulated(nodes=5)
async def test_node_without_udp_is_not_isolated(cluster):
    """Its pauses raise its awareness score, which only a datagram can lower, so it ends up probing rarely."""
    await trio.sleep(10)
    cluster.links.block("n1", "udp")
    for _ in range(4):
        await assert_never_isolated(cluster.machines, 30)
        await pause(cluster["n1"], 2)


@simulated(nodes=2)
async def test_survivor_of_two_is_not_isolated(cluster):
    await trio.sleep(10)
    await cluster["n2"].lose()
    await assert_never_isolated([cluster["n1"]], 60)


@simulated(nodes=3)
async def test_survivors_of_three_are_not_isolated(cluster):
    await trio.sleep(10)
    await cluster["n3"].lose()
    await assert_never_isolated(cluster.machines[:2], 60)


@simulated(nodes=3)
async def test_node_that_has_left_is_not_isolated(cluster):
    node = cluster["n1"].node
    await node.leave()
    await trio.sleep(30)
    assert not node.is_isolated


@pytest.mark.parametrize("gap_s", [0.0, 0.4, 1.6])
@simulated(nodes=3)
async def test_accusation_by_another_member_is_not_isolation(cluster, gap_s):
    """After its own pause, a node probes rarely, so it can go without a response while its peers' datagrams arrive."""
    worker, other, _ = cluster.machines
    for _ in range(3):
        await trio.sleep(12.3)
        await pause(worker, 2.5)
        await assert_never_isolated([worker], gap_s)
        await other.pause()
        await assert_never_isolated([worker], 2.5)
        other.resume()
        await assert_never_isolated([worker], 3)
