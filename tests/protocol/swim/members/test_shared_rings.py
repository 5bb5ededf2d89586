"""Engines that start from a shared view share its two rings, and see the same order as engines that do not."""

import gc
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members.live_set import LiveSet
from shoal.protocol.swim.relay.ring import EVERYONE, position_of
from shoal.protocol.swim.relay.sorted_overlay import SortedOverlay
from shoal.protocol.ulid import TIME_SIZE
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport

NUMBERS = st.integers(0, 15)


def settled(size):
    world = World(1, transport=ObjectTransport)
    return world, world.settled(size)


def peak_bytes_to_read_rings(size):
    """Return the memory that an engine allocates to read both rings, after one member has dropped out."""
    _, nodes = settled(size)
    engine = nodes[0].engine
    engine.membership.drop(engine.membership.get(nodes[1].id))
    gc.collect()  # empties the interpreter's free lists, which would otherwise serve a varying part of the allocations
    tracemalloc.start()
    try:
        assert len(engine.fact_tree.ring.indexes(EVERYONE)) == size - 1
        next(engine.context.ring_successors())
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.slow
def test_reading_the_rings_does_not_copy_the_member_list():
    """A copy takes at least one pointer per member in every engine, so a simulation would grow as the square."""
    small, large = 20, 400
    growth = peak_bytes_to_read_rings(large) - peak_bytes_to_read_rings(small)
    assert growth < 4 * (large - small)


@pytest.mark.slow
def test_rings_follow_a_crash_a_join_and_a_change_of_datacenter():
    world, nodes = settled(12)
    world.crash(nodes[1])
    nodes.append(world.add())
    world.join(nodes[-1], nodes[0])
    world.perform_request(nodes[2], nodes[2].engine.set_tags(world.now, {"dc": "east"}, ()))
    world.run(20.0)
    running = [node for node in nodes if node.running]
    by_position = [node.id for node in sorted(running, key=lambda node: position_of(node.engine.local.record))]
    by_hash = sorted(by_position, key=lambda id: id[TIME_SIZE:])
    for node in running:
        ring = node.engine.fact_tree.ring
        assert [ring[index] for index in ring.indexes(EVERYONE)] == by_position
        own = by_hash.index(node.id)
        assert list(node.engine.context.ring_successors()) == by_hash[own + 1 :] + by_hash[:own]


@given(st.sets(NUMBERS), st.lists(NUMBERS, max_size=20))
def test_sorted_overlay_equals_a_sorted_list(initial, toggled):
    present = {(position, b"id") for position in initial}
    overlay = SortedOverlay(tuple(sorted(present)))
    for position in toggled:
        entry = position, b"id"
        (overlay.remove if entry in present else overlay.add)(entry)
        present ^= {entry}
        assert [overlay[index] for index in range(len(overlay))] == sorted(present)
        assert overlay.count_before(position) == sum(other < position for other, _ in present)


@given(st.sets(NUMBERS), st.lists(NUMBERS, max_size=20), NUMBERS)
def test_walk_around_the_live_set_ignores_later_changes(initial, toggled, start):
    """A ring check keeps its iterator while it waits for acks."""

    def id_of(number):
        return bytes(TIME_SIZE) + bytes([number])

    ids = tuple(map(id_of, sorted(initial)))
    live = LiveSet(dict.fromkeys(ids), ids, ids)
    for id in map(id_of, toggled):
        expected = sorted(live, key=lambda other: (other[-1] - start - 1) % 256)
        walk = live.after(id_of(start))
        (live.remove if id in live else live.add)(id)
        assert list(walk) == expected
