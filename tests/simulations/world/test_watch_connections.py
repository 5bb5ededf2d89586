"""Both simulated transports treat watch connections as a kernel does."""

import pytest

from shoal.node.transport.tcp import KEEPALIVE_S, STREAM_LONGEST_S
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport


@pytest.fixture(params=[ObjectTransport, SealedTransport])
def world(request):
    """Two members that watch each other, and probe too rarely to detect anything during a test."""
    world = World(1, Settings.lan(probe_interval_s=1_000.0), transport=request.param)
    world.cluster(2)
    return world


def closes(node):
    return node.engine.counters.watches_closed


def test_connection_outlives_other_streams_and_a_pause(world):
    one, other = world.nodes
    world.pause(other, 30.0)
    world.run(2 * STREAM_LONGEST_S)
    assert (closes(one), closes(other)) == (0, 0)
    assert world.transport.open_watches(one) == world.transport.open_watches(other) == 2


def test_exit_closes_the_connection_at_once(world):
    one, other = world.nodes
    world.crash(other)
    world.run(0.01)
    assert (closes(one), world.transport.open_watches(one)) == (1, 0)


def test_reset_reaches_a_paused_process_when_it_resumes(world):
    one, other = world.nodes
    world.pause(other, 1.0)
    world.transport.reset_streams(one)
    world.run(0.5)
    assert (closes(one), closes(other)) == (1, 0)
    world.run(1.0)
    assert closes(other) == 1


@pytest.mark.parametrize("host", [True, False], ids=["silent host", "partition"])
def test_lost_close_is_found_by_the_keepalive(world, host):
    one, other = world.nodes
    if not host:
        world.network.cut([one], [other])
    world.crash(other, host=host)
    world.run(KEEPALIVE_S - 1.0)
    assert closes(one) == 0
    world.run(2.0)
    assert closes(one) == 1
