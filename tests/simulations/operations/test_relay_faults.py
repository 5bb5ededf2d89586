"""Changes reach healthy hosts in time when a relay, or the path to one, is slow or gone."""

from itertools import product
from random import Random

import pytest
import trio

from shoal.node.runtime.host import current_host
from shoal.node.transport.driver import Driver
from shoal.protocol.wire.relay import FactBatch
from shoal.simulations.operations import simulate, simulated
from tests.simulations.operations.changes import in_ring_order, register, time_deploy
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow


@pytest.fixture
def batches(monkeypatch):
    """Collect the sending host and the receiver's ID of each batch, and whether it has facts."""
    sent, send = [], Driver._send

    def record(self, effect):
        if FactBatch in map(type, effect.packet.messages):
            sent.append((current_host(), effect.to, bool(effect.packet.claims)))
        send(self, effect)

    monkeypatch.setattr(Driver, "_send", record)
    return sent


async def time_deploys(owners, readers, pause_s=1.0):
    times_s = []
    for owner in owners:
        times_s.append(await time_deploy(owner, readers))
        await trio.sleep(pause_s)
    return times_s


@pytest.mark.parametrize(("size", "position"), [(6, 0), *long_cases((12, 0), (12, 6))])
def test_a_stall_does_not_delay_a_later_failover(size, position):
    async def script(cluster):
        await trio.sleep(10)
        ring = in_ring_order(cluster.machines)
        head = ring.pop(position)
        owners = ring[1:4]
        await time_deploys(owners, ring)
        await head.pause()
        for owner in owners:
            await time_deploy(owner, [owner])
        await trio.sleep(2)
        head.resume()
        await trio.sleep(600)
        await head.lose()
        assert max(await time_deploys(owners, ring, pause_s=0.1)) <= 1.5

    simulate(script, size)


def delay_timers(monkeypatch, mean_s):
    """Serve every engine's timers late, by up to twice `mean_s`, as a busy host does."""
    next_deadline = Driver.next_deadline.fget

    def late_deadline(self):
        due = next_deadline(self)
        return due + Random(due).uniform(0, 2 * mean_s)

    monkeypatch.setattr(Driver, "next_deadline", property(late_deadline))


@pytest.mark.parametrize("late_s", [0.004, 0.012, *long_cases(0.0, 0.008)])
@pytest.mark.parametrize("quiet_s", [5, 20])
def test_a_stall_does_not_delay_a_failover_on_busy_hosts(monkeypatch, late_s, quiet_s):
    async def script(cluster):
        await trio.sleep(10)
        root, *ring = in_ring_order(cluster.machines)
        await time_deploys(ring, ring)
        await root.pause()
        for owner in ring:
            await time_deploy(owner, [owner])
        await trio.sleep(2)
        root.resume()
        await trio.sleep(quiet_s)
        await root.lose()
        async with trio.open_nursery() as nursery:
            for owner in ring:
                nursery.start_soon(time_failover, owner, ring)

    async def time_failover(owner, readers):
        times_s.append(await time_deploy(owner, readers))

    times_s = []
    delay_timers(monkeypatch, late_s)
    simulate(script, 5)
    assert max(times_s) <= 1.5


@pytest.mark.parametrize(
    ("size", "positions", "delay_s"),
    [(6, [0], 0.2), (6, [0], 0.4), *long_cases((12, [6], 0.4), (12, [0], 0.2), (12, [0], 0.4), (12, [0, 11], 0.4))],
)
def test_a_slow_head_is_replaced(size, positions, delay_s):
    async def script(cluster):
        await trio.sleep(10)
        ring = in_ring_order(cluster.machines)
        healthy = [machine for position, machine in enumerate(ring) if position not in positions]
        for position in positions:
            cluster.links.slow(ring[position].name, delay_s=delay_s)
        if len(positions) > 1:  # two members that turn slow together look like overload at first
            await time_deploys(healthy, healthy)
            await trio.sleep(15)
        for _ in range(2):
            assert max(await time_deploys(healthy, healthy)) <= 0.5
            await trio.sleep(35)

    simulate(script, size)


@pytest.mark.parametrize(("profile", "delay_s"), [("lan", 0.07), ("wan", 0.17)])
def test_a_head_whose_delay_could_pass_for_collecting_is_replaced(batches, profile, delay_s):
    """A head may hold back an ack while it collects changes, but this one is late without doing so."""

    async def script(cluster):
        await trio.sleep(30)
        root, owner, *_ = in_ring_order(cluster.machines)
        cluster.links.slow(root.name, delay_s=delay_s)
        for _ in range(2):
            batches.clear()
            await time_deploy(owner, cluster.machines)
            await trio.sleep(10)
        heads = {to for sender, to, has_facts in batches if sender is owner.host and has_facts}
        assert heads
        assert root.node.local.id not in heads

    simulate(script, 5, profile=profile)


@simulated(nodes=5)
async def test_a_head_that_has_recovered_is_used_again(cluster, batches):
    await trio.sleep(10)
    root, owner, *_ = in_ring_order(cluster.machines)
    cluster.links.slow(root.name, delay_s=0.2)
    await time_deploys([owner] * 2, cluster.machines)
    cluster.links.heal()
    await time_deploys([owner] * 2, cluster.machines)
    batches.clear()
    await time_deploy(owner, cluster.machines)
    assert {to for sender, to, has_facts in batches if sender is owner.host and has_facts} == {root.node.local.id}


@simulated(nodes=12)
async def test_a_slow_member_does_not_delay_the_failover_of_another(cluster):
    await trio.sleep(10)
    ring = in_ring_order(cluster.machines)
    head, slow = ring.pop(6), ring.pop(2)
    cluster.links.slow(slow.name, delay_s=0.4)
    await time_deploys(ring[:3], ring)
    await head.lose()
    assert await time_deploy(ring[1], ring) <= 0.5


@pytest.mark.parametrize(
    ("profile", "site_size", "limit_s"),
    [("lan", 1, 0.05), ("wan", 3, 0.25), *long_cases(("lan", 4, 0.05), ("wan", 1, 0.25))],
)
def test_a_third_datacenter_bridges_a_cut_link(batches, profile, site_size, limit_s):
    async def script(cluster):
        sites = [[await cluster.add(datacenter=name) for _ in range(site_size)] for name in ("a", "b", "c")]
        await cluster.converge()
        await trio.sleep(30)
        owners = [sites[0][-1], sites[1][0]]

        async def measure():
            batches.clear()
            times_s = await time_deploys(5 * owners, cluster.machines, pause_s=5.0)
            return max(times_s), sum(has_facts for *_, has_facts in batches)

        _, usual_count = await measure()
        for one, other in product(sites[0], sites[1]):
            cluster.links.cut(one.name, other.name)
        assert max(await time_deploys(owners, cluster.machines)) <= 10 * limit_s, "the first changes find the cut"
        longest_s, batch_count = await measure()
        assert longest_s <= limit_s
        assert batch_count <= 2 * usual_count

    simulate(script, profile=profile)


@simulated()
async def test_a_bridge_serves_a_datacenter_whose_heads_have_died(cluster):
    sites = [[await cluster.add(datacenter=name) for _ in range(size)] for name, size in (("a", 1), ("b", 4), ("c", 1))]
    await cluster.converge()
    await trio.sleep(10)
    first, *survivors, last = in_ring_order(sites[1])
    for machine in (first, last):
        await machine.lose()
    assert await time_deploy(sites[0][0], survivors) <= 1.5


@simulated(nodes=5)
async def test_a_fact_that_no_path_carries_is_not_sent_in_circles(cluster):
    await trio.sleep(10)
    owner = in_ring_order(cluster.machines)[2]
    cluster.links.limit_mtu(owner.name, size=600)
    cluster.links.block(owner.name, "tcp")
    await register(owner, "large", "large", tags=["x" * 1_000, "y" * 1_000])
    links = owner.node.engine.fact_tree.links
    for _ in range(20):
        await trio.sleep(1)
        assert sum(link.queued_count for link in links.values()) <= 3 * len(links), "one copy of each piece"
    with trio.fail_after(20):  # it gives up, until a member that still lacks the fact asks for it
        while not owner.node.engine.fact_tree.is_idle:
            await trio.sleep(0.5)
