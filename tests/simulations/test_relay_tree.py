"""Changes reach the last member in time, whatever fails. Times are virtual; `pytest -s` prints them."""

from dataclasses import replace
from functools import partial
from math import inf
from types import SimpleNamespace

import pytest

from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.relay import FactBatch
from shoal.protocol.wire.statement import CAPABILITIES, RELAYS_FACTS
from shoal.simulations.checkers.capability import CapabilityRespected
from shoal.simulations.world.cpu import Cpu
from tests.simulations.workloads import Fleet
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

briefly = partial(Fleet.change_steadily, duration_s=2.0)


def measure(fleet, workload):
    outcome = fleet.measure(workload)
    print(f"\n{len(fleet.nodes)} members, {getattr(workload, 'func', workload).__name__}: {outcome}")  # noqa: T201
    return outcome


class Batches:
    """Records the number of facts in each batch that one node is sent."""

    def __init__(self, receiver):
        self.receiver, self.sizes = receiver, []

    def see_step(self, step):
        for send in step.effects:
            if type(send) is Send and send.to == self.receiver.id and FactBatch in map(type, send.packet.messages):
                self.sizes.append(len(send.packet.claims))

    def see_event(self, *_):
        pass


@pytest.mark.parametrize("size", [2, 30, 34, *long_cases(1_000)])
def test_steady_changes(size):
    assert measure(Fleet(size, 0), Fleet.change_steadily).longest_s <= 0.5


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_steady_changes_with_loss(seed):
    assert measure(Fleet(30, 1, loss=0.02, seed=seed), Fleet.change_steadily).longest_s <= 0.5


@pytest.mark.parametrize("size", [30, *long_cases(300)])
def test_bursts_and_dead_heads(size):
    fleet = Fleet(size, 5)
    assert measure(fleet, Fleet.flip_everywhere).longest_s <= 0.5
    deploy = measure(fleet, Fleet.deploy)
    assert deploy.longest_s <= 0.5
    assert deploy.syncs < 1
    assert deploy.sent_bytes <= 2e6 * size / 300
    assert measure(fleet, Fleet.lose_hosts).longest_s <= 1.5


@pytest.mark.parametrize("size", [30, *long_cases(300, 600)])
def test_flip_on_every_member_with_a_core_each(size):
    """Every member handles every change, so the time grows with the cluster. docs/performance.md quotes it."""
    fleet = Fleet(size, 0)
    fleet.world.cpu = Cpu(fleet.world, cores=size)
    assert measure(fleet, Fleet.flip_everywhere).longest_s <= 2.5


@pytest.mark.parametrize("index", [0, 3, 6])
def test_a_member_catches_up_after_an_outage(index):
    assert measure(Fleet(12, 1), partial(Fleet.interrupt, index=index)).longest_s <= 2


@pytest.mark.parametrize("sizes", [(3_500,), (1_200, 100), (600, 600, 600), (100,) * 30])
def test_a_large_registration_needs_no_sync(sizes):
    def register(fleet):
        for number, size in enumerate(sizes):
            fleet.world.put_fact(fleet.nodes[7], b"%d" % number, bytes(size))

    outcome = Fleet(20, 0).measure(register)
    assert outcome.longest_s <= 0.3
    assert outcome.syncs == 0


@pytest.mark.parametrize(("one", "other"), [(0, 1), (0, 6), (0, 19), (6, 7), (6, 12)])
def test_a_cut_link_is_bypassed(one, other):
    fleet = Fleet(20, 0)
    fleet.world.network.cut([fleet.nodes[one]], [fleet.nodes[other]])
    assert measure(fleet, briefly).longest_s <= 1


@pytest.mark.parametrize("index", [0, 3, 6])
def test_a_member_without_udp_gets_and_sends_changes(index):
    fleet = Fleet(12, 0)
    fleet.world.network.block_datagrams(fleet.nodes[index])
    assert measure(fleet, briefly).longest_s <= 3
    assert measure(fleet, briefly).longest_s <= 1


@pytest.mark.parametrize("index", [0, 6])
def test_a_relay_that_acknowledges_and_drops_loses_nothing(index):
    fleet = Fleet(20, 0)
    fleet.nodes[index].engine.fact_tree.serve = lambda *_: None
    assert measure(fleet, Fleet.change_steadily).longest_s <= 15


@pytest.mark.parametrize("seed", [1, 2, 3, *long_cases(*range(4, 11))])
def test_a_slow_member_gets_fewer_batches_and_delays_nobody(seed):
    fleet = Fleet(8, 0, seed=seed)
    slow = fleet.nodes.pop(3)
    for turn in range(75):
        # It runs for less than a round trip. With more, it would ack some batches at once, and count as quick again.
        fleet.world.after(0.4 * turn, partial(fleet.world.pause, slow, 0.3995))

    # A busy link asks for an ack about once a second, so it can take many seconds to learn that its member is slow.
    to_slow, to_quick = Batches(slow), Batches(fleet.nodes[1])
    for batches in (to_slow, to_quick):
        fleet.world.after(20.0, partial(fleet.world.watch, batches))
    assert measure(fleet, partial(Fleet.change_steadily, duration_s=30.0)).longest_s <= 0.5
    assert len(to_slow.sizes) < 0.75 * len(to_quick.sizes)


def test_overloaded_hosts_do_not_multiply_the_traffic():
    idle = Fleet(24, 5).measure(Fleet.deploy)
    fleet = Fleet(24, 5)
    for index, node in enumerate(fleet.nodes[::3]):  # among them are the heads
        for turn in range(15):
            fleet.world.after(0.8 * turn + 0.03 * index, partial(fleet.world.pause, node, 0.7))
    assert measure(fleet, Fleet.deploy).sent_bytes <= 1.5 * idle.sent_bytes


def test_saturated_cores_cause_no_storm_of_failovers():
    def burst(fleet):
        for number in range(10):
            for node in fleet.nodes:
                fleet.world.put_fact(node, b"%d" % number, bytes(100))
            fleet.world.run(0.1)
        fleet.change_steadily(3.0)

    idle = measure(Fleet(24, 0), burst)
    fleet = Fleet(24, 0)
    fleet.world.cpu = Cpu(fleet.world, cores=2, slowdown=6)
    assert measure(fleet, burst).sent_bytes <= 1.1 * idle.sent_bytes


def test_no_timer_remains_when_changes_stop():
    fleet = Fleet(12, 1, loss=0.1)
    fleet.measure(Fleet.lose_hosts)
    fleet.world.run(35.0)
    armed = {timer for node in fleet.nodes for timer, _ in node.engine.context.timers._armed}
    assert armed.isdisjoint({Timer.FACT_OUTBOX, Timer.FACT_BATCH, Timer.FACT_LINK})


def test_a_datacenter_does_not_wait_for_another(monkeypatch):
    monkeypatch.setattr("shoal.protocol.swim.relay.tree.UNRESPONSIVE_MAX", 4)
    fleet = Fleet(24, 0)
    here, there = fleet.nodes[::2], fleet.nodes[1::2]
    for node in there:
        fleet.world.perform_request(node, node.engine.set_tags(node.now(fleet.world.now), {"dc": "dc2"}, ()))
    fleet.world.run(5.0)
    assert measure(fleet, briefly).longest_s <= 0.5
    fleet.world.network.cut(here, there)
    for fleet.nodes in (here, there):
        assert measure(fleet, partial(briefly, duration_s=1.0)).longest_s <= 0.15
    fleet.world.crash(fleet.nodes.pop(0), host=True)
    assert measure(fleet, briefly).longest_s <= 0.5, "failover works while the other datacenter is cut off"


def test_a_member_without_the_capability_gets_every_change_but_no_batch():
    fleet = Fleet(12, 0)
    leaf = fleet.nodes[0]
    profile = replace(leaf.engine.local.profile, capabilities=CAPABILITIES & ~RELAYS_FACTS)
    leaf.engine.local.update(leaf.now(fleet.world.now), profile)
    fleet.world.perform_request(leaf, leaf.engine.context.drain())
    fleet.world.run(5.0)
    batches = Batches(leaf)
    fleet.world.watch(batches)
    assert measure(fleet, briefly).longest_s <= 0.5
    assert measure(fleet, lambda _: fleet.world.put_fact(fleet.nodes[5], b"large", bytes(3_000))).longest_s <= 0.5
    assert not batches.sizes


def test_members_that_drop_the_capability_between_changes_get_no_further_batch_or_poll():
    fleet = Fleet(12, 0)
    violations = []
    law = CapabilityRespected(fleet.world, lambda *violation: violations.append(violation))
    fleet.world.watch(SimpleNamespace(see_step=lambda step: law.see_step(step, ()), see_event=lambda *_: None))

    def change_and_drop(_):
        for node in fleet.nodes[:8]:
            briefly(fleet, duration_s=0.5)
            profile = replace(node.engine.local.profile, capabilities=CAPABILITIES & ~RELAYS_FACTS)
            node.engine.local.update(node.now(fleet.world.now), profile)
            fleet.world.perform_request(node, node.engine.context.drain())
        briefly(fleet)

    assert measure(fleet, change_and_drop).longest_s < inf
    fleet.world.run(35.0)
    assert not violations
    assert all(node.engine.fact_tree.is_idle for node in fleet.nodes)
