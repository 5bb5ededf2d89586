"""Direct messages and queries between engines, over a link that loses, duplicates and reorders datagrams."""

from collections import defaultdict
from dataclasses import replace
from heapq import heappop, heappush
from itertools import count
from math import inf
from random import Random

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.messaging import queries, transfer_receiver, transfer_sender
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.values.delivery import (
    DeliveryError,
    MessageEnded,
    MessageReceived,
    QueryAcked,
    QueryEnded,
    QueryReceived,
    QueryResponded,
)
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import CAPABILITIES, decode_statement
from shoal.protocol.wire.transfer import Fragment, FragmentAck, Lane
from tests.protocol.swim.bench import ME, advance, only, profile_of, started
from tests.protocol.wire.sample import author

A, B, C, D = IDS = [author(number).id for number in range(1, 5)]
LARGEST = Random(0).randbytes(65_536)


class Link:
    """Engines that know each other. Loss and duplication apply only to transfers, so nobody is suspected."""

    def __init__(self, size=2, *, loss=0.0, seed=0, room=1_334, credit=None):
        self.now, self.loss, self.room, self.credit = 0.0, loss, room, credit
        self.rng, self.order = Random(seed), count()
        self.engines, self.seen, self.answers = {}, defaultdict(list), {}
        self.in_flight, self.transfers = [], []
        self.drops = lambda message: False
        self.jitter_s = loss / 10
        for id in IDS[:size]:
            self.boot(id)
        for id in IDS[:size]:
            self.announce(id)

    def boot(self, id, start=1, capabilities=CAPABILITIES):
        who = author(IDS.index(id) + 1)
        profile = replace(profile_of(who, start=start << 56 | start), capabilities=capabilities)
        engine = self.engines[id] = Engine(
            profile, Settings.lan(), incarnation=100 * start, sign=who.sign, rng=Random(id),
            room=lambda *_: self.room, credit=self.credit,
        )  # fmt: skip
        engine.start(self.now)
        for other in self.engines.values():
            if other is not engine:
                self.tell(id, other)

    def tell(self, id, about):
        packet = Packet((), (Claim(about.local.record),))
        self.perform(id, self.engines[id].handle_packet(self.now, about.context.own_id, packet))

    def announce(self, id):
        for other in self.engines:
            if other != id:
                self.tell(other, self.engines[id])

    def perform(self, id, effects):
        self.seen[id] += [effect for effect in effects if not isinstance(effect, Send)]
        for send in only(Send, effects):
            payload, copies = encode_packet(send.packet), 1
            if send.packet.messages and isinstance(message := send.packet.messages[0], Fragment | FragmentAck):
                assert len(payload) <= self.room
                self.transfers.append((id, send.to, message))
                is_lost = self.drops(message) or self.rng.random() < self.loss
                copies = 0 if is_lost else 1 + (self.rng.random() < self.loss)
            for _ in range(copies):
                at = self.now + 0.001 + self.rng.random() * self.jitter_s
                heappush(self.in_flight, (at, next(self.order), id, send.to, payload))
        for query in only(QueryReceived, effects):
            if id in self.answers:
                self.perform(id, self.engines[id].respond(self.now, query.asker, query.id, self.answers[id]))

    def run(self, seconds):
        until = self.now + seconds
        while True:
            due, id = min((inf if (at := one.next_deadline()) is None else at, id) for id, one in self.engines.items())
            arrival = self.in_flight[0][0] if self.in_flight else until + 1
            if min(due, arrival) > until:
                self.now = until
                return
            self.now = max(self.now, min(due, arrival))
            if due <= arrival:
                self.perform(id, self.engines[id].handle_timer(self.now))
                continue
            _, _, sender, to, payload = heappop(self.in_flight)
            if to in self.engines:
                packet = decode_packet(payload, decode_statement)
                self.perform(to, self.engines[to].handle_packet(self.now, sender, packet))

    def send(self, payload, to=B, timeout_s=30.0, sender=A):
        id, effects = self.engines[sender].send_message(self.now, to, payload, timeout_s)
        self.perform(sender, effects)
        return id

    def ask(self, members, payload=b"?", timeout_s=30.0, asker=A):
        id, effects = self.engines[asker].start_query(self.now, members, "load", payload, timeout_s)
        self.perform(asker, effects)
        return id

    def received(self, id=B):
        return [message.payload for message in only(MessageReceived, self.seen[id])]

    def outcomes(self, id=A):
        return [ended.error for ended in sorted(only(MessageEnded, self.seen[id]), key=lambda ended: ended.id)]

    def is_drained(self):
        parts = [engine.unicast for engine in self.engines.values()]
        return not any(one.sender.queued or one.sender.queued_size or one.receiver.buffered_size for one in parts)


@pytest.mark.parametrize("room", [674, 1_334])
@pytest.mark.parametrize("seed", range(3))
def test_messages_arrive_once_and_in_order_despite_loss(seed, room):
    link = Link(loss=0.3, seed=seed, room=room)
    payloads = [LARGEST, b"", *(LARGEST[size : 2 * size] for size in (1, 599, 600, 601, 1_200, 5_000) * 7), b""]
    for payload in payloads:
        link.send(payload)
    link.run(30)
    assert link.received() == payloads
    assert link.outcomes() == [None] * len(payloads)
    assert link.is_drained()


def test_slight_reordering_causes_no_retransmission():
    link = Link()
    link.jitter_s = 0.0005
    link.send(LARGEST)
    link.run(1)
    assert sum(len(one.data) for _, _, one in link.transfers if isinstance(one, Fragment)) == len(LARGEST)


def test_late_duplicates_are_not_delivered_again():
    link = Link()
    for payload in (b"one", b"two"):
        link.send(payload)
        link.run(5)
    for sender, to, message in list(link.transfers):
        link.perform(to, link.engines[to].handle_packet(link.now, sender, Packet((message,))))
    assert link.received() == [b"one", b"two"]


def test_message_to_oneself():
    link = Link(1)
    link.send(LARGEST, to=A)
    assert (link.received(A), link.outcomes()) == ([LARGEST], [None])


def test_rejection_reaches_the_sender_and_blocks_nothing():
    link = Link(loss=0.3)
    link.engines[B].inbox_space.size = 2
    for payload in (b"1", b"333", b"22"):
        link.send(payload)
    link.run(10)
    assert (link.received(), link.outcomes()) == ([b"1", b"22"], [None, DeliveryError.RECEIVER_FULL, None])


def test_timed_out_message_does_not_block_later_ones():
    link = Link()
    link.drops = lambda message: isinstance(message, Fragment) and message.block > 3
    link.send(LARGEST[:4_000], timeout_s=1)
    link.send(b"next")
    link.run(3)
    assert (link.received(), link.outcomes()) == ([b"next"], [DeliveryError.TIMEOUT, None])
    assert link.is_drained()


def test_abandoned_transfer_is_freed():
    link = Link()
    link.drops = lambda message: isinstance(message, Fragment) and message.block > 3
    link.send(LARGEST, timeout_s=1)
    link.run(0.5)
    assert link.engines[B].unicast.receiver.buffered_size == len(LARGEST)
    link.run(2)
    assert link.is_drained()


def test_members_that_cannot_receive():
    link = Link(3)
    link.boot(B, start=2, capabilities=0)
    link.announce(B)
    link.perform(C, link.engines[C].leave(0.0))
    link.announce(C)
    for to in (B, C, D):
        link.send(b"x", to)
    assert link.outcomes() == [DeliveryError.UNSUPPORTED, DeliveryError.LEFT, DeliveryError.UNKNOWN_MEMBER]
    assert not link.transfers


def test_failure_ends_a_message_before_its_timeout():
    link = Link(3)
    del link.engines[B]
    link.send(b"x", timeout_s=600)
    link.run(40)
    assert link.outcomes() == [DeliveryError.FAILED]


def test_restarted_receiver_does_not_get_a_message_again():
    link = Link()
    link.drops = lambda message: isinstance(message, FragmentAck)
    link.send(b"once")
    link.run(0.01)
    link.boot(B, start=2)
    link.drops = lambda message: False
    link.run(1)
    link.send(b"new")
    link.run(1)
    assert (link.received(), link.outcomes()) == ([b"once", b"new"], [DeliveryError.RESTARTED, None])


def test_restarted_sender_is_not_taken_for_a_duplicate():
    link = Link()
    link.send(b"before")
    link.run(1)
    link.boot(A, start=2)
    link.send(b"after")
    link.run(2)
    assert (link.received(), link.outcomes()) == ([b"before", b"after"], [None, None])


def test_unproven_address_gets_one_fragment_until_it_responds():
    link = Link(credit=lambda id: 1_000)
    link.send(LARGEST)
    assert len(link.transfers) == 1
    link.run(0.05)
    assert link.received() == [LARGEST]


def test_transfer_waits_for_datagrams_with_enough_capacity():
    link = Link(room=64)
    link.send(LARGEST[:2_000])
    link.run(0.01)
    link.room = 1_334
    link.run(0.1)
    assert link.received() == [LARGEST[:2_000]]


def test_backlog_is_bounded_and_delays_neither_other_members_nor_queries():
    link = Link(3)
    link.answers[B] = b"!"
    for _ in range(transfer_sender.CHANNEL_BYTES_MAX // len(LARGEST) + 1):
        link.send(LARGEST)
    assert link.outcomes() == [DeliveryError.QUEUE_FULL]
    link.run(0.05)
    link.send(b"x", to=C)
    link.ask([B])
    link.run(0.03)
    assert link.received(C) == [b"x"]
    assert only(QueryResponded, link.seen[A])
    assert link.engines[A].unicast.sender.queued > 50


def test_senders_take_turns_when_reassembly_memory_is_full(monkeypatch):
    monkeypatch.setattr(transfer_receiver, "REASSEMBLY_BYTES_MAX", 10_000)
    link = Link(4)
    for sender in (A, C, D):
        link.send(LARGEST[:10_000], sender=sender)
    link.run(0.0015)
    assert link.engines[B].unicast.receiver.buffered_size == 10_000
    link.run(2)
    assert link.received() == [LARGEST[:10_000]] * 3


@pytest.mark.parametrize("seed", range(3))
def test_query_ends_when_every_member_has_finished(seed):
    link = Link(4, loss=0.3, seed=seed)
    link.answers = {A: b"own", B: LARGEST, C: b"", D: None}
    id = link.ask(IDS, LARGEST[:8_192], timeout_s=600)
    link.run(10)
    seen = link.seen[A]
    assert sorted(ack.member for ack in only(QueryAcked, seen)) == sorted(IDS)
    assert {one.member: one.payload for one in only(QueryResponded, seen)} == {A: b"own", B: LARGEST, C: b""}
    assert all(seen.index(QueryAcked(id, one.member)) < seen.index(one) for one in only(QueryResponded, seen))
    assert only(QueryEnded, seen) == [QueryEnded(id, (D,), (), {})]
    assert all([one.payload for one in only(QueryReceived, link.seen[member])] == [LARGEST[:8_192]] for member in IDS)
    assert link.is_drained()


def test_query_names_the_members_that_did_not_finish():
    link = Link(3)
    link.ask([B, C, D], timeout_s=2)
    link.run(0.1)
    link.boot(C, start=2)
    link.announce(C)
    link.run(2)
    [ended] = only(QueryEnded, link.seen[A])
    assert ended.errors == {B: DeliveryError.TIMEOUT, C: DeliveryError.RESTARTED, D: DeliveryError.UNKNOWN_MEMBER}
    assert set(ended.unfinished) == {B, C, D}


def test_query_stops_waiting_for_a_member_that_fails_after_its_ack():
    link = Link(3)
    link.ask([B], timeout_s=600)
    link.run(0.1)
    del link.engines[B]
    link.run(40)
    assert [ended.errors for ended in only(QueryEnded, link.seen[A])] == [{B: DeliveryError.FAILED}]


@pytest.mark.parametrize(("size", "is_slowed"), [(10, False), (150, True), (250, True)])
def test_query_to_many_members_slows_down_while_the_asker_is_behind(size, is_slowed):
    members = [author(number) for number in range(2, size + 2)]
    engine = started(ME, None, *(who.record(capabilities=CAPABILITIES) for who in members))

    def count_asked(effects):
        return sum(
            isinstance(send.packet.messages[0], Fragment) for send in only(Send, effects) if send.packet.messages
        )

    engine.handle_backlog(0.0)
    _, effects = engine.start_query(0.0, [who.id for who in members], "load", b"", 30.0)
    assert count_asked(effects) == (transfer_sender.PACE_DATAGRAMS_BEHIND if is_slowed else size)
    later = []
    while (due := engine.next_deadline()) < transfer_sender.BEHIND_S + transfer_sender.PACE_S:
        later.append(count_asked(engine.handle_timer(due)))
    assert max(later) == min(size, transfer_sender.PACE_DATAGRAMS), "the full pace returns"


@pytest.mark.parametrize("size", [150, 250])
def test_reading_a_batch_of_acks_does_not_send_more_of_a_large_query(size):
    """On a slow host, sending outlasts the pace. Each ack would then send another burst, before any timer could run."""
    members = [author(number) for number in range(2, size + 2)]
    engine = started(ME, None, *(who.record(capabilities=CAPABILITIES) for who in members))
    engine.start_query(0.0, [who.id for who in members], "load", b"", 30.0)
    ack = FragmentAck(engine.local.profile.start, Lane.QUERY, 0, b"", 0, 0, 0)
    for index, who in enumerate(members[:2], 1):
        assert not only(Send, engine.handle_packet(index * transfer_sender.PACE_S, who.id, Packet((ack,))))
    assert len(only(Send, engine.handle_timer(2 * transfer_sender.PACE_S))) >= transfer_sender.PACE_DATAGRAMS


@pytest.mark.parametrize("size", [150, 250])
def test_message_does_not_wait_for_a_large_query(size):
    members = [author(number) for number in range(2, size + 2)]
    engine = started(ME, None, *(who.record(capabilities=CAPABILITIES) for who in members))
    engine.handle_backlog(0.0)
    engine.start_query(0.0, [who.id for who in members], "load", b"", 30.0)
    engine.send_message(0.0, members[0].id, b"hello", 30.0)
    sends = only(Send, advance(engine, transfer_sender.PACE_S))
    lanes = [message.lane for send in sends for message in send.packet.messages if isinstance(message, Fragment)]
    assert Lane.MESSAGE in lanes


def test_stall_during_a_large_query_postpones_the_timers_once():
    members = [author(number) for number in range(2, 152)]
    engine = started(ME, None, *(who.record(capabilities=CAPABILITIES) for who in members))
    engine.start_query(0.0, [who.id for who in members], "load", b"", 30.0)
    for number, who in enumerate(members[:5]):
        ack = FragmentAck(engine.local.profile.start, Lane.QUERY, number, bytes(1), number, 0, 0)
        engine.handle_packet(0.2, who.id, Packet((ack,)))
    assert engine.counters.stalls == 1


def test_canceled_and_empty_queries_end_once():
    link = Link()
    link.answers[B] = b"late"
    empty, id = link.ask([]), link.ask([B])
    for _ in range(2):
        link.perform(A, link.engines[A].cancel_query(link.now, id))
    link.run(1)
    assert [ended.id for ended in only(QueryEnded, link.seen[A])] == [empty, id]
    assert not only(QueryResponded, link.seen[A])


def test_lamport_time_follows_received_queries():
    link = Link()
    for asker in (A, A, B):
        link.ask([A, B], asker=asker)
        link.run(0.1)
    assert [query.ltime for query in only(QueryReceived, link.seen[A])] == [1, 2, 3]


def test_open_queries_are_bounded_and_expire(monkeypatch):
    monkeypatch.setattr(queries, "OPEN_EACH_MAX", 1)
    link = Link()
    for wait_s in (0.1, 2, 0.1):
        link.ask([B], timeout_s=1)
        link.run(wait_s)
    assert only(QueryEnded, link.seen[A])[0].errors == {B: DeliveryError.RECEIVER_FULL}
    assert len(only(QueryReceived, link.seen[B])) == 2


@pytest.mark.parametrize(
    "call",
    [
        lambda engine: engine.send_message(0.0, B, LARGEST + b"x", 1.0),
        lambda engine: engine.send_message(0.0, B, b"", 0.0),
        lambda engine: engine.send_message(0.0, B, b"", float("nan")),
        lambda engine: engine.start_query(0.0, [B], "q", b"", 3_601),
        lambda engine: engine.start_query(0.0, [B], "q", bytes(8_193), 1.0),
        lambda engine: engine.start_query(0.0, [B], "", b"", 1.0),
        lambda engine: engine.start_query(0.0, [B], "a\nb", b"", 1.0),
        lambda engine: engine.start_query(0.0, [B], "é" * 128, b"", 1.0),
        lambda engine: engine.respond(0.0, B, 1, LARGEST + b"x"),
    ],
)
def test_invalid_request_changes_nothing(call):
    link = Link()
    with pytest.raises(InvalidRequest):
        call(link.engines[A])
    assert link.is_drained()
    assert not link.engines[A].context.drain()
