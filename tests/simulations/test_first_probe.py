"""In a large cluster, every host that sends no heartbeats is probed within three intervals, whatever its age."""

from collections import defaultdict
from itertools import pairwise
from statistics import median

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.swim.members.long_lived_peers import LONG_LIVED_MIN_S
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ping
from shoal.simulations.world import Node, ObjectTransport, World
from shoal.simulations.world.node import Clock
from tests.simulations.playbook import HOUR_S, all_alive, all_see
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

NEWCOMER_COUNT = 6


class PingLog(ObjectTransport):
    """Records when each member is pinged."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.times: dict[MemberId, list[float]] = defaultdict(list)

    def send(self, node: Node, effect: Send) -> None:
        if any(isinstance(message, Ping) for message in effect.packet.messages):
            self.times[effect.to].append(self._world.now)
        super().send(node, effect)


def old_cluster(size: int, seed: int = 1, *, has_heartbeats: bool = True) -> tuple[World, list[Node], list[Node]]:
    """Return a world, its founders, and the hosts that joined after the founders had chosen their long-lived peers."""
    world = World(seed, Settings.lan(watch_connections=has_heartbeats), transport=PingLog)
    founders = world.settled(size, [Clock(offset_s=LONG_LIVED_MIN_S) for _ in range(size)])
    for node in founders:
        node.engine.context.long_lived_peers.refresh(node.now(world.now))
        assert node.engine.context.long_lived_peers.is_active
    newcomers = [world.add() for _ in range(NEWCOMER_COUNT)]
    for node in newcomers:
        world.join(node, founders[0])
    assert world.run_until(lambda: all_alive(world.nodes), 30.0, 1.0) is not None
    world.run(5.0)
    return world, founders, newcomers


def record_pings(world: World) -> dict[MemberId, list[float]]:
    """Return the times at which each member is pinged from now on."""
    assert isinstance(world.transport, PingLog)
    world.transport.times.clear()
    return world.transport.times


def predecessor(world: World, node: Node) -> Node:
    ring = sorted((one for one in world.nodes if one.running), key=lambda one: ring_position(one.id))
    return ring[ring.index(node) - 1]


@pytest.mark.parametrize("size", [70, *long_cases(200)])
def test_no_host_waits_more_than_three_intervals_for_a_probe(size: int) -> None:
    world, founders, newcomers = old_cluster(size, has_heartbeats=False)
    pings = record_pings(world)
    world.run(30.0)
    for node in (*newcomers, *founders):
        times = [world.now - 30.0, *pings[node.id], world.now]
        assert max(later - earlier for earlier, later in pairwise(times)) < 3.01
    assert sum(map(len, pings.values())) <= 31 * len(world.nodes)


def test_dead_newcomer_is_pinged_as_soon_as_its_heartbeat_is_overdue() -> None:
    world, _, newcomers = old_cluster(70)
    for victim in newcomers[:3]:
        pings = record_pings(world)
        world.crash(victim, host=True)
        world.run(1.2)
        assert pings[victim.id]
        world.run(10.0)


@pytest.mark.parametrize("is_hung", [False, True])
def test_newcomer_is_probed_soon_although_its_predecessor_fails_too(is_hung: bool) -> None:
    """The member before them suspects the predecessor, and then takes over."""
    world, _, newcomers = old_cluster(70)
    for victim in newcomers[:3]:
        if not victim.running:
            continue
        other = predecessor(world, victim)
        pings = record_pings(world)
        world.crash(victim, host=True)
        if is_hung:
            world.pause(other, HOUR_S)
        else:
            world.crash(other, host=True)
        world.run(7.1)
        assert pings[victim.id]
        if is_hung:
            world.crash(other)
        world.run(12.0)


def test_hung_newcomer_is_confirmed_in_time_for_the_shortest_timeout() -> None:
    world, founders, newcomers = old_cluster(70)
    times_s = []
    for victim in newcomers:
        world.pause(victim, HOUR_S)
        times_s.append(world.run_until(lambda victim=victim: all_see(founders, victim, Status.FAILED), 60.0, 0.25))
        world.crash(victim)
    assert median(times_s) < 12.0, times_s
