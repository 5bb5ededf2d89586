"""A host with a poor view writes no guess into the cluster's records, and a wrong loss disarms no alarm."""

from contextlib import asynccontextmanager

import pytest
import trio

from shoal.protocol.catalog.loss import dismissal_key
from shoal.simulations.operations import simulated
from tests.simulations.operations.fleet import FORGOTTEN_S, VERDICT_S, add_ephemeral, findings
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

DOUBT_S = 45
SAMPLE_S = 0.2


@asynccontextmanager
async def no_trace_of(cluster, service, *, member="", apart_from=()):
    """Fail if a running host, at any time within the block, has a pending loss of a service or lists a member."""

    async def watch():
        while True:
            for machine in cluster.running:
                if machine not in apart_from and not machine.is_paused:
                    losses = [loss for some in machine.node.catalog.losses.pending(service) for loss in some]
                    assert not losses, machine.name
                    assert member not in machine.statuses(), machine.name
            await trio.sleep(SAMPLE_S)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        yield
        nursery.cancel_scope.cancel()


async def start_before_network(cluster, machines, late_s):
    for machine in machines:
        await machine.stop()
    cluster.links.split(*(machine.name for machine in machines))
    for machine in machines:
        await machine.start()
    await trio.sleep(late_s)
    cluster.links.heal()


async def restart_in_turn(cluster, machines):
    for machine in machines:
        await machine.restart()
        await trio.sleep(VERDICT_S)


async def drill(cluster, service, hosts):
    for host in hosts:
        await host.lose()
    await trio.sleep(VERDICT_S + DOUBT_S)
    assert await findings(cluster) == [("service-lost", service)]


# --- the network comes late ---------------------------------------------------------------------


@pytest.mark.parametrize("late_s", [8, *long_cases(70, 400)])
@simulated(nodes=3)
async def test_late_network_leaves_the_alarm_armed(cluster, late_s):
    late = cluster["n3"]
    hosts = [await add_ephemeral(cluster, "app") for _ in range(2)]
    async with no_trace_of(cluster, "app", apart_from=[late]):
        await start_before_network(cluster, [late], late_s)
        await cluster.converge()
        await trio.sleep(VERDICT_S)
    assert await findings(cluster) == []
    await drill(cluster, "app", hosts)


@simulated(nodes=4)
async def test_wrong_loss_that_was_published_hides_no_true_one(cluster):
    hosts = [await add_ephemeral(cluster, "app") for _ in range(2)]
    await start_before_network(cluster, cluster.machines[2:4], late_s=2 * DOUBT_S)
    await cluster.converge()
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == []
    await drill(cluster, "app", hosts)


@simulated(nodes=3)
async def test_dismissal_that_is_stored_for_a_live_host_hides_no_true_loss(cluster):
    """Release 0.7.0 leaves such dismissals behind."""
    host = await add_ephemeral(cluster, "app")
    cluster["n1"].node.catalog.losses.dismiss(dismissal_key(host.node.local.id, "app", host.node.local.incarnation), 0)
    await trio.sleep(5)
    await drill(cluster, "app", [host])


@pytest.mark.parametrize(
    ("late_s", "do_peers_restart"), long_cases((40, False), (100, False), (100, True), (700, False))
)
@simulated(nodes=3)
async def test_job_that_ends_before_a_late_network_is_not_lost(cluster, late_s, do_peers_restart):
    late = cluster["n3"]
    job = await add_ephemeral(cluster, "report")
    await late.lose()
    cluster.links.split("n3")
    await job.node.deregister("report")
    await trio.sleep(1)
    await job.lose()
    async with no_trace_of(cluster, "report", apart_from=[late]):
        await trio.sleep(FORGOTTEN_S)
        await restart_in_turn(cluster, cluster.machines[:2] if do_peers_restart else [])
        await late.start()
        await trio.sleep(late_s)
        cluster.links.heal()
        await trio.sleep(2 * DOUBT_S)
    assert await findings(cluster) == []


# --- the cable is out ---------------------------------------------------------------------------


@pytest.mark.parametrize("out_s", [35, *long_cases(8, 120, 500)])
@pytest.mark.parametrize("ending", ["deregisters", "is outlived"])
@simulated(nodes=3)
async def test_job_that_ends_while_a_cable_is_out_is_not_lost(cluster, out_s, ending):
    bystander = cluster["n3"]
    jobs = [await add_ephemeral(cluster, "report") for _ in range(1 if ending == "deregisters" else 2)]
    async with no_trace_of(cluster, "report", apart_from=[bystander]):
        cluster.links.split("n3")
        await trio.sleep(1)
        for job in jobs[:-1]:
            await job.lose()
            await trio.sleep(VERDICT_S)
        await jobs[-1].node.deregister("report")
        await trio.sleep(1)
        await jobs[-1].lose()
        await trio.sleep(out_s)
        newcomer = cluster.create()
        await newcomer.start([cluster["n1"]])
        cluster.links.heal()
        await trio.sleep(2 * DOUBT_S)
    assert not any("report" in finding for finding in await findings(cluster))


@pytest.mark.parametrize("meanwhile", ["it restarts", *long_cases("its peers restart", "its peers are replaced")])
@simulated(nodes=3)
async def test_end_of_a_job_is_known_after_restarts_and_replacements(cluster, meanwhile):
    *peers, bystander = cluster.machines
    first, last = [await add_ephemeral(cluster, "report") for _ in range(2)]
    async with no_trace_of(cluster, "report", apart_from=[bystander]):
        cluster.links.split("n3")
        await first.lose()
        await trio.sleep(VERDICT_S)
        await last.node.deregister("report")
        await trio.sleep(1)
        await last.lose()
        await trio.sleep(FORGOTTEN_S)
        if meanwhile == "its peers are replaced":
            for peer in peers:
                await cluster.add([peer])
                await trio.sleep(5)
                await peer.leave()
        else:
            await restart_in_turn(cluster, [bystander] if meanwhile == "it restarts" else peers)
        cluster.links.heal()
        await cluster.add()
        await trio.sleep(2 * DOUBT_S)
    assert not any("report" in finding for finding in await findings(cluster))


@pytest.mark.parametrize("do_peers_restart", [True, *long_cases(False)])
@simulated(nodes=3)
async def test_reconnected_host_brings_back_no_retired_one(cluster, do_peers_restart):
    *peers, bystander = cluster.machines
    retired = await cluster.add()
    await cluster.converge()
    cluster.links.split("n3")
    await trio.sleep(VERDICT_S)
    await retired.leave()
    await retired.lose()
    await peers[0].force_leave(retired.name, prune=True)
    await trio.sleep(5)
    await restart_in_turn(cluster, peers if do_peers_restart else [])
    await cluster.add([peers[0], bystander])
    await trio.sleep(10)
    async with no_trace_of(cluster, "", member=retired.name, apart_from=[bystander]):
        cluster.links.heal()
        await trio.sleep(2 * DOUBT_S)
    assert await findings(cluster) == []


@pytest.mark.parametrize("out_s", [90, *long_cases(500)])
@simulated(nodes=5)
async def test_later_state_of_its_owner_ends_a_loss_from_a_minority(cluster, out_s):
    job = await add_ephemeral(cluster, "report")
    async with no_trace_of(cluster, "report", apart_from=cluster.machines[3:5]):
        cluster.links.split("n4", "n5")
        await trio.sleep(1)
        await job.node.deregister("report")
        await trio.sleep(1)
        await job.lose()
        await trio.sleep(out_s)
        cluster.links.heal()
        await trio.sleep(2 * DOUBT_S)
    assert await findings(cluster) == []


@pytest.mark.parametrize("cut_s", [0.5, *long_cases(15)])
@simulated(nodes=4)
async def test_earlier_state_of_its_owner_ends_no_loss(cluster, cut_s):
    host = await add_ephemeral(cluster)
    cluster.links.split("n4", host.name)
    await trio.sleep(cut_s)
    await host.node.register("app", 8080)
    await trio.sleep(1)
    await host.lose()
    await trio.sleep(VERDICT_S)
    cluster.links.heal()
    await trio.sleep(2 * DOUBT_S)
    assert await findings(cluster) == [("service-lost", "app")]


# --- a host is suspended ------------------------------------------------------------------------


@pytest.mark.parametrize("how", ["forgotten", *long_cases("pruned", "forgotten by restarted peers")])
@pytest.mark.parametrize("count", [1, *long_cases(2)])
@simulated(nodes=4)
async def test_resumed_host_brings_back_no_retired_one(cluster, how, count):
    sleepers = cluster.machines[4 - count :]
    retired = await add_ephemeral(cluster, "report")
    for sleeper in sleepers:
        await sleeper.pause()
    await trio.sleep(VERDICT_S)
    await retired.leave()
    await retired.lose()
    if how == "pruned":
        await cluster["n1"].force_leave(retired.name, prune=True)
    await trio.sleep(5 if how == "pruned" else FORGOTTEN_S)
    await restart_in_turn(cluster, cluster.machines[: 4 - count] if "restarted" in how else [])
    newcomer = cluster.create()
    await newcomer.start([cluster["n1"], *sleepers])
    await trio.sleep(10)
    async with no_trace_of(cluster, "report", member=retired.name, apart_from=sleepers):
        for sleeper in sleepers:
            sleeper.resume()
        await trio.sleep(2 * DOUBT_S)
    assert await findings(cluster) == []
    assert not any(retired.name in sleeper.statuses() for sleeper in sleepers)


@simulated(nodes=3)
async def test_host_notices_a_suspension_that_its_timers_missed(cluster):
    sleeper = cluster["n3"]
    sleeper.skip_time(600)
    unheard = sleeper.node.engine.context.unheard
    await cluster.until(lambda: unheard.absent_until > 0, timeout_s=2)
    await cluster.until(lambda: not unheard, timeout_s=5)


@pytest.mark.parametrize("can_reach_peers", [True, False])
@simulated(nodes=3)
async def test_host_that_joins_a_resumed_seed_denies_no_service(cluster, can_reach_peers):
    seed = cluster["n3"]
    await seed.pause()
    await trio.sleep(VERDICT_S)
    for peer in [] if can_reach_peers else ["n1", "n2"]:
        cluster.links.cut("n3", peer)
    newcomer = await cluster.add([seed])
    await trio.sleep(1)
    seed.resume()
    for _ in range(50):
        assert (await newcomer.dig("svc-n1.service.consul"))[0] != "NXDOMAIN"
        await trio.sleep(SAMPLE_S)
    assert (await newcomer.dig("svc-n1.service.consul"))[0] == "NOERROR"


@pytest.mark.parametrize("paused_count", [1, 2])
@simulated(nodes=2)
async def test_failure_during_a_suspension_pages(cluster, paused_count):
    survivors = cluster.machines[:paused_count]
    host = await add_ephemeral(cluster, "app")
    for machine in survivors:
        await machine.pause()
    await host.lose()
    await trio.sleep(VERDICT_S)
    for machine in survivors:
        machine.resume()
    await trio.sleep(VERDICT_S + DOUBT_S)
    assert await findings(cluster) == [("service-lost", "app")]
    await add_ephemeral(cluster)
    assert await findings(cluster) == [("service-lost", "app")]


# --- real failures ------------------------------------------------------------------------------


@pytest.mark.parametrize("does_restart", [False, True])
@pytest.mark.parametrize(("survivor_count", "down_s"), [(1, VERDICT_S), *long_cases((1, FORGOTTEN_S), (2, VERDICT_S))])
@simulated()
async def test_loss_in_a_mass_failure_outlives_the_survivors(cluster, survivor_count, down_s, does_restart):
    survivors = [await add_ephemeral(cluster) for _ in range(survivor_count)]
    for victim in [await add_ephemeral(cluster, "app") for _ in range(3)]:
        await victim.lose()
    await trio.sleep(down_s)
    for survivor in survivors if does_restart else []:
        await survivor.restart()
    await add_ephemeral(cluster)
    assert await findings(cluster) == [("service-lost", "app")]
    for survivor in survivors:
        await survivor.leave()
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == [("service-lost", "app")]


@simulated(nodes=1)
async def test_loss_of_the_only_peer_pages_and_reaches_a_later_member(cluster):
    await (await add_ephemeral(cluster, "app")).lose()
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == [("service-lost", "app")]
    await add_ephemeral(cluster)
    await cluster["n1"].leave()
    assert await findings(cluster) == [("service-lost", "app")]
