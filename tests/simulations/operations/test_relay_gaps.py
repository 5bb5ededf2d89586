"""A member that lacks a change asks for it, keeps the owner's order meanwhile, and says so if the gap stays open."""

import re
from random import Random
from types import SimpleNamespace

import pytest
import trio

from shoal.node.config.config import Definitions
from shoal.node.runtime.host import current_host, running_on
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.sync.scheduler import SyncScheduler
from shoal.simulations.histories.history import History
from shoal.simulations.histories.trial import HistoryTrial
from shoal.simulations.operations import simulate, simulated
from tests.simulations.operations.changes import (
    POLL_S,
    deregister,
    findings,
    heartbeat,
    in_ring_order,
    listed,
    listed_check,
    register,
    seconds_until,
    time_deploy,
)
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

PAUSES_S = (0, 0, 0.001, 0.01)
"""Between two changes, so that they share datagrams in every combination."""


def large_tags(count, text="x"):
    return [f"{number}-".ljust(1_000, text) for number in range(count)]


@pytest.mark.parametrize(("size", "position"), [(6, 3), *long_cases((20, 13))])
def test_a_gap_that_a_dead_root_left_is_filled_by_the_owner(size, position):
    async def script(cluster):
        await trio.sleep(10)
        root, *rest = in_ring_order(cluster.machines)
        owner, victim = rest[0], rest[position - 1]
        await time_deploy(owner, cluster.machines)
        await trio.sleep(5)
        cluster.links.cut(root.name, victim.name)
        await register(owner, "lost", "lost")
        await trio.sleep(0.02)
        await root.lose()
        await trio.sleep(0.3)
        assert not listed(victim, "lost", owner)
        assert await time_deploy(owner, rest) <= 0.6
        assert all(listed(machine, "lost", owner) for machine in rest)

    simulate(script, size)


@pytest.mark.parametrize(
    ("seed", "change"), [*long_cases((1, "fail-check r4")), (6, "fail-check r4"), (3_145_405, "enter-maintenance n1")]
)
def test_the_last_change_that_a_dead_root_lost_arrives_in_time(seed, change):
    history = History.parse(f"lan 9; register r4; wait 12; cut r1 r2; {change}; wait 0.17; lose r1; wait 25")
    assert not HistoryTrial.of(seed, history).run().violations


@pytest.mark.parametrize("seed", [1, *long_cases(2, 3)])
def test_a_change_arrives_in_time_if_two_relays_die_just_after_each_other(seed):
    setup = "lan 12; register r3; wait 12; chatter 100 r4; wait 12"
    history = History.parse(f"{setup}; lose r7; fail-check r3; wait 0.15; lose r1; wait 25")
    assert not HistoryTrial.of(seed, history).run().violations


@pytest.mark.parametrize(("profile", "delay_s", "limit_s"), [("lan", 0.15, 1.5), *long_cases(("wan", 0.4, 3.75))])
@pytest.mark.parametrize("how", ["lose", "crash", "pause", "stop"])
def test_a_change_needs_no_sync_if_the_root_ends_before_it_has_replaced_a_dead_head(
    monkeypatch, how, profile, delay_s, limit_s
):
    async def script(cluster):
        await trio.sleep(30)
        ring = in_ring_order(cluster.machines)
        root, owner, head = ring[0], ring[2], ring[6]
        await time_deploy(owner, ring)
        await trio.sleep(5)
        monkeypatch.setattr(SyncScheduler, "request", lambda *_: None)
        await head.lose()
        await register(owner, "last", "last")
        await trio.sleep(delay_s)
        assert not listed(ring[-1], "last", owner)
        await getattr(root, how)()
        readers = [machine for machine in ring if machine not in (root, head)]
        assert await seconds_until(lambda: all(listed(reader, "last", owner) for reader in readers), 5) <= limit_s
        root.resume()

    simulate(script, 12, profile=profile)


@pytest.mark.parametrize("tag_count", [0, 9])
@pytest.mark.parametrize("seed", [1, *long_cases(2, 3, 4, 5)])
def test_a_replaced_instance_never_leaves_an_empty_list(seed, tag_count):
    async def script(cluster):
        owner, *readers = cluster.machines
        await register(owner, "app", "app-0")
        await trio.sleep(10)
        cluster.links.loss = 0.15
        empty = set()
        rng = Random(seed)

        def check(reader):
            if reader.statuses()[owner.name] != "failed" and not listed(reader, "app", owner):
                empty.add(reader.name)

        async def watch():
            while True:
                for reader in readers:
                    check(reader)
                await trio.sleep(POLL_S / 2)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            for number in range(1, 40 if tag_count else 200):
                await register(owner, "app", f"app-{number}", tags=large_tags(tag_count))
                await trio.sleep(rng.choice(PAUSES_S))
                await deregister(owner, f"app-{number - 1}")
                await trio.sleep(rng.choice(PAUSES_S))
                await register(owner, "other", "other", tags=[str(number)])
                await trio.sleep(rng.choice(PAUSES_S))
                await register(owner, "app", f"app-{number}", tags=[*large_tags(tag_count, "y"), "ready"])
                await trio.sleep(rng.choice(PAUSES_S) * 10)
            await trio.sleep(2)
            nursery.cancel_scope.cancel()
        assert not empty

    simulate(script, 4, seed=seed)


@pytest.mark.parametrize("profile", ["lan", "wan"])
@pytest.mark.parametrize(("mtu", "has_tcp"), [(1_200, True), (600, True), (600, False)])
def test_a_failed_check_does_not_wait_for_a_fact_that_the_link_cannot_carry(profile, mtu, has_tcp):
    async def script(cluster):
        await trio.sleep(30)
        _, owner, victim, _ = in_ring_order(cluster.machines)
        for id in ("db", "noisy"):
            await register(owner, id, id, checks=[{"id": id, "ttl": "24h", "status": "passing"}])
        await trio.sleep(5)
        cluster.links.limit_mtu(victim.name, size=mtu)
        if not has_tcp:
            cluster.links.block(victim.name, "tcp")

        async def flap():
            while True:
                for status in ("warning", "passing"):
                    await heartbeat(owner, "noisy", status)
                    await trio.sleep(0.05)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(flap)
            await register(owner, "large", "large", tags=large_tags(3))
            await heartbeat(owner, "db", "critical")
            limit_s = 1.5 if profile == "lan" else 4.0
            assert (
                await seconds_until(lambda: listed_check(victim, owner, "db").status is CheckStatus.CRITICAL) <= limit_s
            )
            if has_tcp:
                assert await seconds_until(lambda: listed(victim, "large", owner)) <= limit_s
            else:
                await trio.sleep(15)
                assert owner.name in (await findings(victim))["changes-missing"]
            nursery.cancel_scope.cancel()

    simulate(script, 4, profile=profile)


def drop_on(monkeypatch, machine, marker):
    """Make a machine's rate limit reject the facts that contain some bytes, until the returned list is cleared."""
    hosts, spend = [machine.host], FactPublisher._spend

    def reject(self, now, fact, budget):
        is_rejected = current_host() in hosts and marker in fact.raw
        return spend(self, now, fact, SimpleNamespace(take=lambda *_: False) if is_rejected else budget)

    monkeypatch.setattr(FactPublisher, "_spend", reject)
    return hosts


@pytest.mark.parametrize("tag_count", [0, 3])
@pytest.mark.parametrize("position", [0, 2])
@simulated(nodes=4)
async def test_a_dropped_fact_is_sent_again(cluster, monkeypatch, position, tag_count):
    await trio.sleep(10)
    ring = in_ring_order(cluster.machines)
    owner, victim = ring[1], ring.pop(position)
    cluster.links.block(victim.name, "tcp")
    hosts = drop_on(monkeypatch, victim, b"unlucky")
    await register(owner, "unlucky", "unlucky", tags=large_tags(tag_count))
    assert await seconds_until(lambda: all(listed(machine, "unlucky", owner) for machine in ring)) <= 0.5
    await trio.sleep(0.5)
    hosts.clear()
    assert await seconds_until(lambda: listed(victim, "unlucky", owner)) <= 0.5


@pytest.mark.parametrize("has_later_change", [True, False])
@simulated(nodes=4)
async def test_a_gap_that_stays_open_is_reported(cluster, monkeypatch, has_later_change):
    owner, victim, other, _ = cluster.machines
    await trio.sleep(10)
    hosts = drop_on(monkeypatch, victim, b"unlucky")
    await register(owner, "unlucky", "unlucky")
    if has_later_change:
        await register(owner, "later", "later")
    await trio.sleep(8)
    assert victim.node.is_partial
    assert (await victim.dig("unlucky.service.consul"))[0] == "SERVFAIL"
    assert (await victim.dig("svc-n1.service.consul"))[0] == "NOERROR"
    for machine in (victim, other):
        found = await findings(machine)
        assert list(found) == ["changes-missing"]
        assert re.search(r"n2: .*n1.* [89] s", found["changes-missing"])

    hosts.clear()
    assert await seconds_until(lambda: listed(victim, "unlucky", owner) and not victim.node.is_partial) <= 1.5
    assert await findings(victim) == {}


@simulated(nodes=6)
async def test_ordinary_loss_leaves_the_view_complete(cluster):
    await trio.sleep(10)
    cluster.links.loss = 0.05
    for _ in range(10):
        for owner in cluster.machines:
            await time_deploy(owner, [owner])
            await trio.sleep(0.1)
            assert not any(machine.node.is_partial for machine in cluster.machines)


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_a_reload_that_replaces_an_instance_never_leaves_an_empty_list(seed):
    async def script(cluster):
        owner, reader = cluster.machines
        changes = []
        reader.node.event_log.taps.append(lambda event: changes.append(listed(reader, "app", owner)))
        cluster.links.loss = 0.15
        for number in range(20):
            service = Service(f"app-{number}", "app", tuple(large_tags(2)), port=80)
            with running_on(owner.host):
                await owner.node.services.configure(Definitions((service,), ()))
            await seconds_until(lambda id=service.id: listed(reader, "app", owner) == [id])
            if not number:
                changes.clear()
        assert changes
        assert all(changes)

    simulate(script, 2, seed=seed)


def test_a_large_instance_that_changes_again_is_listed_before_its_predecessor_goes():
    history = "lan 3; deploy-large 3 n1; wait 0.8; deploy-large 6 n1 n3; enlarge n1"
    assert not HistoryTrial.of(731007, History.parse(history)).run().violations
