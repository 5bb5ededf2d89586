"""The codecs of user events round-trip, and raise only MalformedMessage on any other input."""

from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.security.identity import StatementSigner
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.wire.field import U63_MAX, pack
from shoal.protocol.wire.message import Packet, Ping
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.segment import (
    AGE_MS_MAX,
    HEADS_MAX,
    PARTS_MAX,
    POSITION_MAX,
    SEGMENT_DATA_MAX,
    SEGMENT_KINDS,
    Head,
    LogHash,
    LogHeads,
    SegmentPush,
    SegmentRequest,
    decode_segment,
    encode_segment,
)
from shoal.protocol.wire.statement import KIND_SEGMENT
from shoal.protocol.wire.user_event import EventBody, EventFilter, decode_events, encode_event, join_events
from tests.protocol.security.golden import cluster, identities
from tests.protocol.wire.protocol_page import shown
from tests.protocol.wire.sample import hashes, ids, open_any, texts
from tests.support.effort import examples

ALICE, BOB = identities()
SIGNATURE = bytes(64)

runs, positions, ages = st.integers(0, U63_MAX), st.integers(1, POSITION_MAX), st.integers(0, AGE_MS_MAX)
bodies = st.builds(encode_segment, ids, runs, positions, positions, st.integers(0, 128), st.just(0), st.binary())
heads = st.builds(Head, ids, runs, positions, ages, st.integers(0, 1), positions, ages)
messages = st.one_of(
    st.builds(SegmentPush, bodies.map(lambda body: decode_segment(SIGNATURE + body)), ages, st.none() | ids),
    st.builds(SegmentRequest, ids, runs, st.lists(positions, min_size=1, max_size=32).map(tuple)),
    st.builds(LogHash, hashes),
    st.builds(LogHeads, st.lists(heads, max_size=3).map(tuple), st.booleans()),
)
filters = st.builds(EventFilter, st.tuples(texts), st.tuples(st.tuples(texts, texts)), texts, texts, texts)
events = st.builds(EventBody, runs, texts.filter(bool), st.binary(), st.booleans(), st.just(EventFilter()) | filters)
WRONG = (None, True, -1, 0, 1 << 63, 1.5, "", "text", b"", bytes(16), bytes(9_000), (), ((),), (("a", 1),), (1,) * 65)


def mutations(value):
    """Yield the value with each of its parts, at any depth, in turn replaced or cut off."""
    yield from WRONG
    if isinstance(value, tuple):
        for at, item in enumerate(value):
            yield value[:at]
            yield from ((*value[:at], wrong, *value[at + 1 :]) for wrong in mutations(item))


def decode(payload):
    return decode_packet(payload, open_any, decode_segment)


@settings(max_examples=examples(30))
@given(messages, st.data())
def test_messages_round_trip_and_damage_is_only_malformed(message, data):
    payload = bytearray(encode_packet(Packet((message,))))
    assert decode(bytes(payload)) == Packet((message,))
    payload[data.draw(st.integers(0, len(payload) - 1))] = data.draw(st.integers(0, 255))
    with suppress(MalformedMessage):
        decode(bytes(payload))


@pytest.mark.slow
@settings(max_examples=examples(30))
@given(st.lists(events, min_size=1, max_size=20), st.binary())
def test_events_round_trip_and_other_bytes_are_only_malformed(batch, junk):
    data = join_events([encode_event(event) for event in batch])
    assert decode_events(data, len(batch)) == batch
    for damaged in (junk, data[: len(junk)] + junk):
        with suppress(MalformedMessage):
            decode_events(damaged, len(batch))


def test_a_wrong_value_in_any_field_is_only_malformed():
    fields = (ALICE.id, 1, 1, 1, 1, 1, b"data")
    prefix = SIGNATURE + bytes((KIND_SEGMENT,))
    items = ((prefix + pack(fields), 0, BOB.id), (ALICE.id, 1, (0, 1)), (8,), (((ALICE.id, 1, 2, 3, 1, 5, 6),), True))
    cases = [(decode, ((kind, *item),)) for kind, item in zip(SEGMENT_KINDS, items, strict=True)]
    cases.append((lambda body: decode_segment(prefix + body), fields))
    cases.append((lambda data: decode_events(data, 1), ((1, "n", b"", False, (("a",), (("k", "v"),), "", "", "")),)))
    for read, value in cases:
        read(pack(value))
        for wrong in mutations(value):
            with suppress(MalformedMessage):
                read(pack(wrong))


def test_the_largest_messages_fit_in_a_datagram():
    most = POSITION_MAX
    body = encode_segment(ALICE.id, U63_MAX, most, most, 1, PARTS_MAX - 1, bytes(SEGMENT_DATA_MAX))
    push = SegmentPush(decode_segment(SIGNATURE + body), AGE_MS_MAX, BOB.id)
    head = Head(ALICE.id, U63_MAX, most, AGE_MS_MAX, most, most, AGE_MS_MAX)
    assert all(len(encode_packet(Packet((one,)))) <= 1_300 for one in (push, LogHeads((head,) * HEADS_MAX)))


def signed(signer, sender=ALICE):
    data = join_events([encode_event(EventBody(1, "deploy", b"v2", False, EventFilter()))])
    body = encode_segment(sender.id, 1, 0, 1, 1, 0, data)
    return StatementSigner(signer, cluster().cluster_id).sign(body) + body


def test_the_protocol_page_shows_these_bytes():
    assert shown("segment") == signed(ALICE)


def test_only_the_senders_signature_is_accepted():
    verifier = Verifier(cluster().cluster_id, {ALICE.id: ALICE.public_key, BOB.id: BOB.public_key}.get)
    assert verifier.open_segment(signed(ALICE)).sender == ALICE.id
    with pytest.raises(BadSignature):
        verifier.open_segment(signed(BOB))
    assert verifier.open_statement(signed(ALICE)) is None


def test_a_segment_of_an_unknown_signer_is_skipped_without_blame():
    verifier = Verifier(cluster().cluster_id, {}.get)
    payload = encode_packet(Packet((SegmentPush(decode_segment(signed(ALICE))), Ping(7))))
    assert decode_packet(payload, verifier.open_statement, verifier.open_segment) == Packet((Ping(7),))
