"""The guarantees of user events, between engines."""

from collections import Counter
from random import Random

import pytest

from shoal.protocol.error import Backpressure, InvalidRequest
from shoal.protocol.swim.messaging import event_peers, event_window
from shoal.protocol.swim.messaging.event_repair import GIVE_UP_S
from shoal.protocol.swim.messaging.event_writer import HOLD_S
from shoal.protocol.swim.values.event import EventFilter
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.segment import LogHeads, SegmentPush
from tests.protocol.swim.messaging.event_cluster import EventCluster

FULL = bytes(1_000)
"""A payload that takes a segment of its own."""


def is_push(message, index):
    return isinstance(message, SegmentPush) and message.segment.index == index


def test_a_cluster_without_events_sends_nothing_about_them():
    cluster = EventCluster(3)
    cluster.run(5)
    assert not cluster.sent


def test_an_event_reaches_every_member_in_one_hop():
    cluster = EventCluster(3)
    event = cluster.fire(0, b"v2", filter=EventFilter(("a",), (("role", "web"),), service="db"), coalesce=True)
    cluster.run(0.002)
    assert [cluster.events[number] for number in range(3)] == [[event]] * 3
    assert cluster.fire(1).ltime > event.ltime


@pytest.mark.parametrize("loss", [0, 0.3])
def test_bursts_of_all_sizes_arrive_once_and_in_order(loss):
    cluster, rng = EventCluster(4), Random(1)
    cluster.drops = lambda *_: rng.random() < loss
    fired = [cluster.fire(0, rng.randbytes(rng.choice([0, 64, 64, 64, 1_085, 1_090, 8_192]))) for _ in range(150)]
    cluster.run(10)
    assert all(cluster.events[number] == fired and not cluster.lost[number] for number in range(4))


def test_small_events_share_segments():
    cluster = EventCluster(2)
    fired = [cluster.fire(0) for _ in range(500)]
    cluster.run(1)
    assert cluster.events[1] == fired
    assert cluster.engines[1].counters.segments_received < 20


def test_any_holder_repairs_a_lost_tail():
    cluster = EventCluster(4)
    cluster.drops = lambda source, target, message: source == 0 and target != 1
    event = cluster.fire(0)
    cluster.isolate(0)
    cluster.run(5)
    assert cluster.events[2] == cluster.events[3] == [event]


def test_relays_give_each_member_one_copy(monkeypatch):
    monkeypatch.setattr(event_peers, "DIRECT_MAX", 2)
    monkeypatch.setattr(event_peers, "RELAY_FANOUT", 2)
    cluster = EventCluster(12)
    for sender in range(12):
        cluster.sent.clear()
        cluster.fire(sender)
        cluster.run(0.01)
        pushes = [(source, target) for source, target, message in cluster.sent if is_push(message, 0)]
        assert sorted(target for _, target in pushes) == [number for number in range(12) if number != sender]
        assert max(Counter(source for source, _ in pushes).values()) == 2


def test_a_restart_repeats_nothing_and_catches_up():
    cluster = EventCluster(3)
    fired = [cluster.fire(0), cluster.fire(1)]
    cluster.run(1)
    cluster.isolate(1)
    fired += [cluster.fire(0, bytes(5_000)), cluster.fire(2)]
    cluster.run(1)
    cluster.start(1)
    cluster.heal()
    cluster.run(5)
    assert Counter(cluster.events[1]) == Counter(fired)
    assert cluster.fire(1).ltime > max(event.ltime for event in fired)


def test_a_newcomer_gets_old_events_only_by_replay():
    cluster = EventCluster(2)
    old = cluster.fire(0)
    cluster.run(1)
    cluster.start(2)
    new = cluster.fire(0)
    cluster.run(1)
    assert (cluster.events[2], cluster.lost[2]) == ([new], 0)
    assert cluster.engines[2].replay_events(cluster.now) == [old, new]


def test_expired_events_are_reported_to_members_but_not_to_newcomers():
    cluster = EventCluster(3, probe_interval_s=30.0)
    cluster.isolate(2)
    for _ in range(3):
        cluster.fire(0)
    cluster.run(event_window.WINDOW_S + 20)
    cluster.heal()
    cluster.start(3)
    new = cluster.fire(0)
    cluster.run(5)
    assert [(cluster.events[number], cluster.lost[number]) for number in (2, 3)] == [([new], 3), ([new], 0)]
    assert cluster.engines[0].replay_events(cluster.now) == [new]


def test_an_expired_tail_is_reported_without_a_later_event():
    cluster = EventCluster(2, probe_interval_s=30.0)
    cluster.isolate(1)
    cluster.fire(0)
    cluster.run(event_window.WINDOW_S + 20)
    cluster.heal()
    cluster.run(90)
    assert (cluster.events[1], cluster.lost[1]) == ([], 1)


def test_a_gap_that_nobody_can_fill_is_reported_and_passed():
    cluster = EventCluster(3, probe_interval_s=30.0)
    cluster.drops = lambda source, target, message: is_push(message, 0)
    cluster.fire(0)
    second = cluster.fire(0)
    cluster.start(0)
    cluster.run(GIVE_UP_S + 10)
    assert (cluster.events[1], cluster.lost[1]) == ([second], 1)


def test_a_sender_waits_for_a_live_member_but_not_forever(monkeypatch):
    monkeypatch.setattr(event_window, "SENDER_SEGMENTS_MAX", 64)
    cluster = EventCluster(3)
    cluster.isolate(2)
    fired = [cluster.fire(0, FULL) for _ in range(120)]
    cluster.run(5)
    with pytest.raises(Backpressure):
        for _ in range(20):
            fired.append(cluster.engines[0].fire_event(cluster.now, "deploy", FULL)[0])
    cluster.heal()
    cluster.run(5)
    assert cluster.events[2] == fired

    cluster.isolate(2)
    fired += [cluster.fire(0, FULL) for _ in range(100)]
    cluster.run(HOLD_S + 2)
    assert cluster.events[1] == fired
    cluster.heal()
    cluster.run(5)
    assert cluster.lost[2] == 36
    assert cluster.events[2] == fired[:-100] + fired[-64:]


def test_a_flood_evicts_only_the_flooders_events(monkeypatch):
    monkeypatch.setattr(event_window, "TOTAL_SEGMENTS_MAX", 100)
    monkeypatch.setattr(event_window, "SENDER_SEGMENTS_MAX", 100)
    cluster = EventCluster(3)
    event = cluster.fire(1)
    for _ in range(150):
        cluster.fire(0, FULL)
    cluster.run(2)
    assert len(cluster.events[2]) == 151
    assert cluster.engines[2].events.window.total.count == 100
    assert event in cluster.engines[2].replay_events(cluster.now)


def test_a_member_without_the_capability_is_sent_nothing():
    cluster = EventCluster(2)
    cluster.start(2, capabilities=0)
    cluster.fire(0)
    cluster.run(5)
    assert {target for _, target, _ in cluster.sent} == {0, 1}


def test_leaving_sends_the_queued_events_first():
    cluster = EventCluster(2)
    fired = [cluster.fire(0) for _ in range(50)]
    cluster.perform(0, cluster.engines[0].leave(cluster.now))
    cluster.run(0.002)
    assert cluster.events[1] == fired
    with pytest.raises(InvalidRequest):
        cluster.fire(0)


@pytest.mark.parametrize(
    "arguments",
    [
        ("", b""),
        ("n" * 256, b""),
        ("a\nb", b""),
        ("\ud800", b""),
        ("n", bytes(8_193)),
        ("n", "text"),
        ("n", b"", EventFilter(nodes=("n",) * 257)),
        ("n", b"", EventFilter(node="n" * 3_000, service="s" * 3_000)),
        ("n", b"", EventFilter(node="\ud800")),
    ],
    ids=range(9),
)
def test_an_invalid_event_takes_no_number(arguments):
    cluster = EventCluster(2)
    with pytest.raises(InvalidRequest):
        cluster.engines[0].fire_event(0.0, *arguments)
    assert cluster.fire(0).number == 1


def test_a_restarted_sender_reads_its_earlier_run_without_acknowledging_to_itself():
    cluster = EventCluster(2)
    fired = [cluster.fire(0, FULL) for _ in range(40)]
    cluster.run(1)
    del cluster.cursors[0], cluster.events[0]  # it crashed before storing them
    cluster.start(0)
    cluster.run(5)
    assert cluster.events[0] == fired
    assert all(source != target for source, target, _ in cluster.sent)


@pytest.mark.parametrize("unsaved", [0, 2])
def test_a_restarted_senders_cursor_is_not_mistaken_for_an_eviction(unsaved):
    cluster = EventCluster(3)
    cluster.isolate(2)
    fired = [cluster.fire(0, FULL)]
    cluster.run(1)
    saved = dict(cluster.cursors[0])
    fired += [cluster.fire(0, FULL) for _ in range(unsaved)]
    cluster.run(1)
    (log,) = cluster.engines[0].events.window.logs.values()

    # The head of the sender's next process can arrive before the record that announces the restart.
    (cursor,) = saved.values()
    head = log.head(cluster.now)._replace(floor=cursor.segment, floor_number=cursor.number, floor_age_ms=0)
    cluster.perform(2, cluster.engines[2].handle_packet(cluster.now, log.sender, Packet((LogHeads((head,)),))))
    cluster.cursors[0] = saved
    cluster.start(0)
    cluster.heal()
    cluster.run(5)
    assert (cluster.events[2], cluster.lost[2]) == (fired, 0)


@pytest.mark.parametrize(("limit", "value"), [("SENDER_SEGMENTS_MAX", 16), ("SENDER_SIZE_MAX", 20_000)])
def test_an_eviction_by_the_sender_needs_no_other_denial(monkeypatch, limit, value):
    monkeypatch.setattr(event_window, limit, value)
    cluster = EventCluster(3)
    cluster.isolate(2)
    fired = [cluster.fire(0, bytes(8_000)) for _ in range(4)]
    cluster.run(2 * HOLD_S + 2)
    cluster.isolate(1)
    cluster.run(5)
    assert cluster.lost[2] > 0
    assert cluster.events[2] == fired[cluster.lost[2] :]


def prune_sender_of_missed_events():
    """Return a cluster in which member 2 has missed three events of member 0, which the others have then removed."""
    cluster = EventCluster(4)
    cluster.isolate(2)
    for _ in range(3):
        cluster.fire(0)
    cluster.run(1)
    sender = cluster.engines[0].context.own_id
    cluster.crash(0)
    cluster.run(30)
    cluster.perform(1, cluster.engines[1].force_leave(cluster.now, sender, prune=True))
    cluster.run(5)
    assert all(engine.membership.get(sender) is None for engine in cluster.engines.values())
    return cluster


def test_missed_events_of_a_removed_sender_are_reported():
    cluster = prune_sender_of_missed_events()
    cluster.heal()
    cluster.run(10)
    assert [len(cluster.events[number]) for number in (1, 2, 3)] == [3, 0, 3]
    assert [cluster.lost[number] for number in (1, 2, 3)] == [0, 3, 0]


def test_events_of_a_removed_sender_are_not_reported_to_a_newcomer():
    cluster = prune_sender_of_missed_events()
    cluster.heal()
    cluster.start(4)
    cluster.run(10)
    assert (cluster.events[4], cluster.lost[4]) == ([], 0)
    assert len({engine.events.window.hash for engine in cluster.engines.values()}) == 1


def test_a_removed_senders_run_is_no_longer_advertised_after_the_window(monkeypatch):
    monkeypatch.setattr(event_window, "WINDOW_S", 50.0)
    cluster = prune_sender_of_missed_events()
    cluster.heal()
    cluster.run(2 * event_window.WINDOW_S)
    cluster.sent.clear()
    cluster.run(5)
    assert not cluster.sent
