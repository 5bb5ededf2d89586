"""The coordinate that a node publishes: when it moves, when it is published, and what happens without room for it."""

import pytest

from shoal.protocol.security.datagram import DATAGRAM_SIZE_MAX
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.facts import publisher
from shoal.protocol.swim.facts.coordinate_tracker import COORDINATE_KEY, NEAR_ONE_IN, PUBLISH_FIRST
from shoal.protocol.swim.facts.vivaldi import NEAR_S, Coordinate
from shoal.protocol.swim.settings import Settings
from tests.protocol.swim.bench import ACCUSER, ME, PEER, advance, deliver_claim, started
from tests.protocol.wire.fact_sample import sign_fact


def engine_after(seconds: int) -> Engine:
    """Return an engine that owns a fact, and measured a round trip of 80 ms to its peer once per second."""
    engine = started(ME, Settings.lan(coordinates=True), PEER.record())
    engine.put_fact(0.0, 1, b"k", b"v")
    drain_broadcasts(engine)
    for second in range(seconds):
        engine.coordinates.measure(float(second), PEER.id, 0.08)
    return engine


def drain_broadcasts(engine: Engine) -> None:
    """Send all queued broadcasts about members."""
    while len(engine.gossip.queue):
        engine.gossip.queue.take(DATAGRAM_SIZE_MAX, 1)


def test_startup_round_trips_are_ignored_while_gossip_is_queued() -> None:
    """Round trips during a start are ignored while broadcasts are queued: they measure how busy the host is.

    After PUBLISH_FIRST they count anyway, for a cluster that always has broadcasts queued.
    """
    engine = engine_after(1)
    advance(engine, 1.0)
    before = engine.coordinate
    deliver_claim(engine, 1.0, ACCUSER.record())
    engine.coordinates.measure(1.0, PEER.id, 0.08)
    assert engine.coordinate == before
    engine.coordinates.measure(float(PUBLISH_FIRST), PEER.id, 0.08)
    assert engine.coordinate != before
    drain_broadcasts(engine)
    before = engine.coordinate
    engine.coordinates.measure(2.0, PEER.id, 0.08)
    assert engine.coordinate != before


def test_node_publishes_its_coordinate_some_seconds_after_its_start() -> None:
    assert engine_after(PUBLISH_FIRST).membership.facts.get(ME.id, COORDINATE_KEY) is None
    assert engine_after(PUBLISH_FIRST + 2).membership.facts.get(ME.id, COORDINATE_KEY) is not None


def test_node_without_room_for_its_coordinate_continues(monkeypatch: pytest.MonkeyPatch) -> None:
    """A node whose facts fill their quota does not publish its coordinate, and continues; a removed fact makes room."""
    monkeypatch.setattr(publisher, "OWN_FACTS_MAX", 1)
    engine = engine_after(PUBLISH_FIRST + 2)
    assert engine.membership.facts.get(ME.id, COORDINATE_KEY) is None
    advance(engine, 100.0)
    engine.put_fact(100.0, 2, b"k", None)
    engine.coordinates.measure(100.0, PEER.id, 0.08)
    assert engine.membership.facts.get(ME.id, COORDINATE_KEY) is not None


def test_short_round_trips_enter_the_median_of_a_peer() -> None:
    """Short round trips that move no coordinate still enter the peer's median, so one long wait moves nobody far."""
    engine = engine_after(0)
    for second in range(NEAR_ONE_IN - 1):
        engine.coordinates.measure(float(second), PEER.id, NEAR_S / 2)
    assert engine.coordinate == Coordinate()
    engine.coordinates.measure(float(NEAR_ONE_IN), PEER.id, 0.08)
    assert engine.coordinate is not None
    assert engine.coordinate.distance_s(Coordinate()) < NEAR_S


@pytest.mark.parametrize(("rtt_s", "moves"), [(NEAR_S / 2, 40 // NEAR_ONE_IN), (NEAR_S, 40)])
def test_only_some_local_round_trips_update_the_coordinate(rtt_s: float, moves: int) -> None:
    """Of the round trips within one network only a few move the coordinate; of longer ones each does."""
    engine, moved = engine_after(0), 0
    for count in range(40):
        before = engine.coordinate
        engine.coordinates.measure(float(count), PEER.id, rtt_s)
        moved += engine.coordinate != before
    assert moved == moves


def test_peer_with_a_coordinate_moves_others_each_time() -> None:
    """A peer that published its coordinate moves others with each round trip, however short.

    So a node that is wrongly placed far away is corrected by its neighbors.
    """
    engine, near = engine_after(0), Coordinate((0.1,) * 8, 0.1, 0.0, 1e-5).encode()
    deliver_claim(engine, 0.0, sign_fact(PEER, COORDINATE_KEY, 5, near))
    before = engine.coordinate
    engine.coordinates.measure(0.0, PEER.id, NEAR_S / 2)
    assert engine.coordinate != before


def test_round_trips_of_a_busy_host_move_no_coordinate() -> None:
    """Round trips are ignored while this process's timers fire late, and count again afterward."""
    engine = engine_after(0)
    for second in range(1, 9):
        due = engine.next_deadline()
        assert due is not None
        engine.handle_timer(due + 0.02)
        engine.coordinates.measure(float(second), PEER.id, 0.08)
    assert engine.coordinate == Coordinate()
    advance(engine, 60.0)
    engine.coordinates.measure(60.0, PEER.id, 0.08)
    assert engine.coordinate != Coordinate()
