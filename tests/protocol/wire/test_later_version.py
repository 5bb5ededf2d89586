"""What a later version adds is ignored or carried: fields, kinds of messages, kinds of statements."""

from dataclasses import replace
from random import Random
from typing import Any

import msgpack
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.swim.effects import Send
from shoal.protocol.ulid import ClusterId
from shoal.protocol.wire import kinds
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Message,
    Nack,
    NoSeat,
    Packet,
    Ping,
    StreamMessage,
    Unknown,
)
from shoal.protocol.wire.packet import decode_packet, encode_message, encode_packet
from shoal.protocol.wire.statement import CAPABILITIES, SIGNATURE_SIZE, Record, Statement, decode_statement
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from tests.protocol.swim.bench import ME, PEER, SUBJECT, started
from tests.protocol.wire.sample import Author, open_any
from tests.protocol.wire.strategies import messages, stream_messages
from tests.support.effort import examples

LATER_KINDS = tuple(range(200, kinds.KIND_MAX + 1))
values = st.recursive(
    st.one_of(
        st.none(), st.booleans(), st.integers(-(2**63), 2**64 - 1), st.floats(allow_nan=False), st.text(max_size=8),
        st.binary(max_size=8),
    ),
    lambda inner: st.lists(inner, max_size=3),
    max_leaves=6,
)  # fmt: skip
more_fields = st.lists(values, max_size=8)
# The records have capabilities, because a record's first optional field is decoded as its capability set.
statements = st.sampled_from(
    [
        ME.record(7, tags={"role": "web"}, capabilities=CAPABILITIES),
        ME.record(7, has_left=True, capabilities=CAPABILITIES),
        ME.accuse(SUBJECT.id, 3),
        ME.evict(SUBJECT.id, 3, prune=True),
        ME.revoke(SUBJECT.id, 9),
        ME.add_key(bytes(32)),
    ]
)


def extend(who: Author, statement: Statement, more: list[Any]) -> bytes:
    """Return the statement as a later version would sign it, with extra fields at the end of its body."""
    kind, body = statement.raw[SIGNATURE_SIZE : SIGNATURE_SIZE + 1], statement.raw[SIGNATURE_SIZE + 1 :]
    fields = msgpack.unpackb(body)
    if isinstance(statement, Record):  # later fields follow the optional ones
        fields[15:] = [statement.capabilities, statement.stop_grace_s, max(0, statement.fact_version - statement.begun)]
    text = kind + pack([*fields, *more])
    return who.sign(text) + text


@pytest.mark.parametrize(("sent", "read"), [(10, 10), (2**40, 600), (-1, 0), (True, 0), ("soon", 0)])
def test_stop_grace_is_capped_or_ignored(sent: Any, read: int) -> None:
    raw = extend(ME, replace(ME.record(7), stop_grace_s=sent), [])
    assert decode_statement(raw).stop_grace_s == read


@pytest.mark.slow
@given(messages, more_fields)
def test_extra_message_fields_are_ignored(message: Message, more: list[Any]) -> None:
    assert decode_packet(pack([[*encode_message(message), *more]]), open_any) == Packet((message,))


@pytest.mark.slow
@given(stream_messages, more_fields)
def test_extra_stream_message_fields_are_ignored(message: StreamMessage, more: list[Any]) -> None:
    data = pack([*msgpack.unpackb(encode_stream_message(message)), *more])
    assert decode_stream_message(data, open_any) == message


@pytest.mark.slow
@given(statements, more_fields)
@example(ME.record(7, capabilities=CAPABILITIES), [1])
def test_extra_statement_fields_are_preserved(statement: Statement, more: list[Any]) -> None:
    """A statement with extra fields has the values of the one without them, and keeps its bytes."""
    raw = extend(ME, statement, more)
    read = decode_statement(raw)
    assert read.raw == raw
    known = [name for name in statement.__slots__ if name != "raw"]
    assert [getattr(read, name) for name in known] == [getattr(statement, name) for name in known]


@pytest.mark.slow
@given(st.sampled_from(LATER_KINDS), more_fields, st.integers(0, 2))
def test_unknown_message_leaves_the_rest_of_its_packet(kind: int, fields: list[Any], place: int) -> None:
    """A message of an unknown kind is reported as such; the messages and claims beside it count."""
    record = ME.record()
    items: list[Any] = [[kinds.PING, 7], record.raw]
    items.insert(place, [kind, *fields])
    packet = decode_packet(pack(items), open_any)
    assert set(packet.messages) == {Ping(7), Unknown(kind)}
    assert packet.claims == (Claim(record),)
    assert decode_stream_message(pack([kind, *fields]), open_any) == Unknown(kind)


def test_unknown_statement_leaves_the_rest_of_its_packet() -> None:
    """A statement of an unknown kind is left out and counted; an empty or too long one is malformed."""
    verifier = Verifier(ClusterId(bytes(16)), lambda _: ME.key, check=lambda *_: True)
    later = bytes(SIGNATURE_SIZE) + b"\x40" + pack([1, 2])
    record = ME.record()
    verifier.remember(record)
    packet = decode_packet(pack([later, [later, 5], [kinds.PING, 7], record.raw]), verifier.open_statement)
    assert packet == Packet((Ping(7),), (Claim(record),))
    assert verifier.unknown_count == 2
    with pytest.raises(MalformedMessage):
        verifier.open_statement(later + bytes(640))


def test_engine_counts_an_unknown_message_and_answers_the_ping_beside_it() -> None:
    """A node answers what it knows of a packet, and counts the rest by kind."""
    engine = started(ME, None, PEER.record())
    effects = engine.handle_packet(1.0, PEER.id, Packet((Unknown(200), Ping(7), Unknown(200))))
    answers = [message for sent in effects if isinstance(sent, Send) for message in sent.packet.messages]
    assert [answer.number for answer in answers if isinstance(answer, Ack)] == [7]
    assert engine.context.counters.unknown_messages == {200: 2}


@pytest.mark.slow
@given(more_fields)
def test_record_with_extra_fields_is_relayed_and_hashed_by_its_bytes(more: list[Any]) -> None:
    """A node gossips an extended record unchanged, and two that hold it have equal views, in whatever order it came."""
    later = decode_statement(extend(PEER, PEER.record(9, capabilities=CAPABILITIES), more))
    nodes = [started(ME, None, PEER.record(8)), started(ME, None)]
    for node in nodes:
        node.handle_packet(1.0, SUBJECT.id, Packet((), (Claim(later),)))
    assert nodes[0].membership.hash.digest == nodes[1].membership.hash.digest
    assert later.raw in [claim.statement.raw for claim in nodes[0].gossip.queue.take(1_300, 8)]


@pytest.mark.slow
def test_packets_of_any_version_are_read_or_malformed() -> None:
    """Known, extended, unknown, repeated and truncated items never raise anything but MalformedMessage."""
    rng = Random(19)
    verifier = Verifier(ClusterId(bytes(16)), lambda _: ME.key, check=lambda *_: True)
    texts: list[Statement] = [
        ME.record(7, tags={"role": "web"}),
        ME.accuse(SUBJECT.id, 3),
        ME.revoke(SUBJECT.id, 9),
        ME.add_key(bytes(32)),
    ]
    known = [
        encode_message(message) for message in (Ping(7), Ack(7, 8), Nack(7), Forgotten(SUBJECT.id, 3), NoSeat(ME.id))
    ]
    fields: list[Any] = [None, True, -1, 2**64 - 1, 0.5, "text", b"bytes", [], [1, [2]]]

    def draw() -> Any:
        more = rng.choices(fields, k=rng.randrange(9))
        match rng.randrange(4):
            case 0:
                return [*rng.choice(known), *more]
            case 1:
                return [rng.randrange(300), *more]
            case 2:
                return extend(ME, rng.choice(texts), more)
            case _:
                return rng.choice(fields)

    read = 0
    for _ in range(examples(10_000)):
        items = [draw() for _ in range(rng.randrange(1, 5))]
        data = pack(items + items[: rng.randrange(2)])
        try:
            packet = decode_packet(data[: len(data) - (rng.random() < 0.1)], verifier.open_statement)
        except MalformedMessage:
            continue
        encode_packet(packet)
        read += 1
    assert read > examples(1_000)
