"""What changing and loading the catalog costs, in counts that do not depend on the speed of the machine."""

from collections import Counter
from itertools import count

import pytest
import trio

from shoal.node.runtime.host import current_host, running_on
from shoal.node.transport.connection import StreamConnection
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.swim.updates.handler import UpdateHandler
from shoal.protocol.wire.fact import Fact
from shoal.simulations.operations import simulated

CHANGES_PER_S = 10


async def register(machine, instance_count):
    with running_on(machine.host):
        for number in range(instance_count):
            await machine.node.register("web", 80, id=f"web-{number}", checks=[{"ttl": "1h", "status": "passing"}])


async def change_continuously(machines):
    """Let the machines take turns to flip the check of their first instance."""
    for number in count():
        turn, position = divmod(number, len(machines))
        with running_on(machines[position].host):
            await machines[position].node.heartbeat("web-0", "passing" if turn % 2 else "warning")
        await trio.sleep(1 / CHANGES_PER_S)


def totals(machines):
    nodes = [machine.node for machine in machines]
    packets = sum(node.driver.datagrams.traffic.datagrams_out for node in nodes)
    return Counter(packets=packets, syncs=sum(node.engine.counters.syncs for node in nodes))


def agree(machines):
    return len({machine.node.membership.hash.digest for machine in machines}) == 1


@pytest.mark.smoke
@simulated(nodes=8)
async def test_a_status_change_costs_each_node_about_one_packet_and_no_sync(cluster):
    machines, duration_s = cluster.machines, 20
    for machine in machines:
        await register(machine, 1)
    await trio.sleep(10)
    before = totals(machines)
    with trio.move_on_after(duration_s):
        await change_continuously(machines)
    used = totals(machines) - before
    change_count = duration_s * CHANGES_PER_S
    routine = 7 / 3 / CHANGES_PER_S  # three heartbeats and two probes in three seconds
    assert 0 < used["packets"] / change_count / len(machines) <= 1 + routine, "one to each peer"
    assert used["syncs"] / change_count <= 0.02
    await cluster.until(lambda: agree(machines), 1)


@pytest.mark.slow
@simulated(nodes=8)
async def test_steady_registrations_need_no_sync(cluster):
    machines = cluster.machines
    await trio.sleep(10)
    before = totals(machines)
    for number in range(50):
        for machine in machines:
            with running_on(machine.host):
                await machine.node.register("web", 80, id=f"web-{number}", checks=[{"ttl": "1h"}])
        await trio.sleep(0.05)
    await cluster.until(lambda: agree(machines), 2)
    used = totals(machines) - before
    assert used["syncs"] <= len(machines)
    assert used["packets"] / (50 * len(machines)) / len(machines) <= 0.6


@pytest.mark.slow
@pytest.mark.parametrize("is_lost_for_all", [False, True])
@simulated(nodes=6)
async def test_a_lost_update_is_repaired_during_continuous_change(cluster, monkeypatch, is_lost_for_all):
    machines = cluster.machines
    owner, victims = machines[0], machines[1:] if is_lost_for_all else machines[1:2]
    for machine in machines:
        await register(machine, 1)
    accept, hosts = FactPublisher.allows_relayed, {machine.host for machine in victims}

    def drop_the_update(self, now, fact):
        is_lost = current_host() in hosts and b"unlucky" in fact.raw
        return not is_lost and accept(self, now, fact)

    monkeypatch.setattr(FactPublisher, "allows_relayed", drop_the_update)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(change_continuously, machines)
        await trio.sleep(10)
        with running_on(owner.host):
            await owner.node.register("unlucky", 80)
        await cluster.until(lambda: all(machine.node.catalog.shown_ids("unlucky") for machine in victims), 15)
        nursery.cancel_scope.cancel()


@pytest.mark.slow
@simulated(nodes=5)
async def test_a_member_that_the_owner_cannot_reach_still_gets_changes_within_a_second(cluster):
    owner, cut_off = cluster["n1"], cluster["n2"]
    cluster.links.cut("n1", "n2")
    await trio.sleep(15)
    for number in range(10):
        with running_on(owner.host):
            await owner.node.register(f"new{number}", 80)
        await cluster.until(lambda number=number: cut_off.node.catalog.shown_ids(f"new{number}"), 1)
        await trio.sleep(0.7)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["restart", "newcomer"])
@simulated(nodes=5)
async def test_a_load_fetches_each_fact_once_and_gossips_none(cluster, monkeypatch, how):
    for machine in cluster.machines:
        await register(machine, 200)
    await cluster.until(lambda: agree(cluster.machines))
    await trio.sleep(10)
    machine = cluster["n5"] if how == "restart" else cluster.create()
    others = {one.host for one in cluster.running if one is not machine}
    counts = Counter()
    accept, broadcast = UpdateHandler.accept_all, FactTree.submit

    def count_fetched(self, now, sender, claims):
        if current_host() not in others:
            counts["fetched"] += sum(type(claim.statement) is Fact for claim in claims)
        return accept(self, now, sender, claims)

    def count_gossiped(self, now, fact):
        counts["gossiped"] += current_host() not in others and fact.owner != self._context.own_id
        broadcast(self, now, fact)

    monkeypatch.setattr(UpdateHandler, "accept_all", count_fetched)
    monkeypatch.setattr(FactTree, "submit", count_gossiped)
    await (machine.restart() if how == "restart" else machine.start([cluster["n1"]]))
    await cluster.until(lambda: agree(cluster.machines))
    needed = len(others) * 2 * 200
    assert needed <= counts["fetched"] <= 1.1 * needed
    assert counts["gossiped"] <= 50


@pytest.mark.slow
@pytest.mark.parametrize("announces", [True, False])
@simulated(nodes=4)
async def test_a_burst_of_changes_just_before_a_stop_is_not_lost(cluster, announces):
    owner, observer = cluster["n1"], cluster["n2"]
    await trio.sleep(10)
    with running_on(owner.host):
        for number in range(12):
            await owner.node.register("last", 80, id=f"last-{number}")
            await trio.sleep(0.01)
    id = owner.node.local.id
    if announces:
        await owner.stop()
    else:
        owner.node.ending.set()
    await trio.sleep(1)
    assert len(observer.node.catalog.instances("last", id)) == 12


@pytest.mark.slow
@simulated(nodes=8)
async def test_a_lone_change_bypasses_a_cut_link_at_once(cluster):
    owner = cluster["n1"]
    await trio.sleep(10)
    for number, cut_off in enumerate(cluster.machines[1:]):
        cluster.links.cut("n1", cut_off.name)
        with running_on(owner.host):
            await owner.node.register(f"new{number}", 80)
        await trio.sleep(0.25)
        assert cut_off.node.catalog.shown_ids(f"new{number}")
        cluster.links.heal()
        await trio.sleep(10)


@pytest.mark.slow
@pytest.mark.parametrize("how", ["restart", "newcomer"])
@simulated(nodes=3)
async def test_reads_wait_for_as_long_as_a_slow_load_makes_progress(cluster, monkeypatch, how):
    await register(cluster["n1"], 500)
    await cluster.until(lambda: agree(cluster.machines))
    send = StreamConnection._send

    async def send_slowly(self, frame, timeout_s):
        await trio.sleep(len(frame) / 64_000)
        await send(self, frame, timeout_s)

    monkeypatch.setattr(StreamConnection, "_send", send_slowly)
    monkeypatch.setattr("shoal.protocol.swim.peer_table.GIVE_UP_S", 1.5)
    machine = cluster["n3"] if how == "restart" else cluster.create()
    await (machine.restart() if how == "restart" else machine.start([cluster["n1"]]))
    assert await cluster.until(lambda: machine.node.completeness.is_readable) > 1.5
    assert len(machine.node.catalog.instances("web", cluster["n1"].node.local.id)) == 501  # every machine has one
