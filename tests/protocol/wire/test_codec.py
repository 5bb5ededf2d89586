"""Packets and stream messages: round trips, bounds, and MalformedMessage as the only error."""

from typing import Any, get_args

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.gossip.gossiper import MESSAGE_SIZE_MAX
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire import kinds
from shoal.protocol.wire.claim import AGE_S_MAX, encoded_claim_size
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.link import LinkMessage, decode_link_message
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Join,
    Message,
    Packet,
    Ping,
    StreamMessage,
    Summary,
    SyncClaims,
    SyncSummaries,
    Topic,
    Unknown,
)
from shoal.protocol.wire.packet import PACKET_ITEM_MAX, decode_packet, encode_message, encode_packet
from shoal.protocol.wire.segment import SegmentMessage
from shoal.protocol.wire.stream import STREAM_MESSAGE_SIZE_MAX, decode_stream_message, encode_stream_message
from shoal.protocol.wire.sync import CLAIMS_SIZE_MAX, SUMMARIES_MAX, WANTED_MAX
from shoal.protocol.wire.transfer import Fragment, FragmentAck
from tests.protocol.wire.golden import LINK
from tests.protocol.wire.sample import (
    author,
    claims,
    open_any,
)
from tests.protocol.wire.strategies import (
    FIELDS,
    messages,
    stream_messages,
)

A, B = author(1), author(2)
MARK = bytes(16)

DEEP: list[Any] = []
for _ in range(17):
    DEEP = [DEEP]

packets = st.builds(Packet, st.lists(messages, max_size=5).map(tuple), st.lists(claims, max_size=5).map(tuple))


def test_property_tests_cover_every_datagram_message() -> None:
    elsewhere = {Fragment, FragmentAck, *get_args(SegmentMessage)}  # see test_transfer and test_segment
    assert set(FIELDS) == set(get_args(Message)) - {Unknown, *elsewhere}


@pytest.mark.slow
@given(packets)
def test_codec_packet_round_trips(packet: Packet) -> None:
    assert decode_packet(encode_packet(packet), open_any) == packet


@pytest.mark.slow
@given(stream_messages)
def test_codec_stream_message_round_trips(message: StreamMessage) -> None:
    assert decode_stream_message(encode_stream_message(message), open_any) == message


@pytest.mark.slow
@given(claims)
def test_codec_claim_is_never_larger_than_announced(claim: Claim) -> None:
    """An encoded claim is never larger than `encoded_claim_size`, by which datagrams are filled."""
    alone = len(encode_packet(Packet((), (claim,)))) - 1
    assert alone <= encoded_claim_size(claim)


@pytest.mark.slow
@given(messages)
def test_control_message_fits_its_reserved_space(message: Message) -> None:
    assert len(encode_packet(Packet((message,)))) - 1 <= MESSAGE_SIZE_MAX


def decode_link(data: bytes, _: object) -> LinkMessage | None:
    return decode_link_message(data)


DECODERS = (decode_packet, decode_stream_message, decode_link)


@given(st.binary(max_size=300))
def test_codec_decoders_raise_only_malformed_on_arbitrary_bytes(data: bytes) -> None:
    for decode in DECODERS:
        try:
            decode(data, open_any)
        except MalformedMessage:
            pass


def decode_mutants(data: bytes, draw: st.DataObject, decode: Any) -> None:
    """Decode a valid message with one changed byte, cut short, and with a byte added."""
    mutant = bytearray(data)
    mutant[draw.draw(st.integers(0, len(data) - 1))] = draw.draw(st.integers(0, 255))
    cut = draw.draw(st.integers(0, len(data) - 1))
    try:
        decode(bytes(mutant), open_any)
    except MalformedMessage:
        pass
    for wrong in (data[:cut], data + b"\xc0"):
        with pytest.raises(MalformedMessage):
            decode(wrong, open_any)


@pytest.mark.slow
@given(packets, st.data())
def test_codec_mutated_packet_raises_only_malformed(packet: Packet, data: st.DataObject) -> None:
    """A packet with a changed byte is decoded or malformed; cut short or with a byte more it is malformed."""
    decode_mutants(encode_packet(packet), data, decode_packet)


@pytest.mark.slow
@given(stream_messages, st.data())
def test_codec_mutated_stream_message_raises_only_malformed(message: StreamMessage, data: st.DataObject) -> None:
    """A stream message with a changed byte is decoded or malformed; cut short or with a byte more it is malformed."""
    decode_mutants(encode_stream_message(message), data, decode_stream_message)


@given(st.sampled_from([raw for _, raw in LINK.values()]), st.data())
def test_codec_mutated_link_message_raises_only_malformed(raw: str, data: st.DataObject) -> None:
    decode_mutants(bytes.fromhex(raw), data, decode_link)


trees: st.SearchStrategy[Any] = st.recursive(
    st.one_of(
        st.none(), st.booleans(), st.integers(-(1 << 63), (1 << 64) - 1), st.floats(), st.text(max_size=5),
        st.binary(max_size=20), st.just({}), st.just({1: 2}), st.just(msgpack.ExtType(5, b"x")),
        st.just(msgpack.Timestamp(1, 1)),
    ),
    lambda inner: st.lists(inner, max_size=6),
    max_leaves=30,
)  # fmt: skip


@pytest.mark.slow
@given(st.lists(trees, max_size=5), st.integers(0, 30))
def test_codec_decoders_raise_only_malformed_on_any_tree(items: list[Any], kind: int) -> None:
    """Valid msgpack of other types, under each kind, raises MalformedMessage or is decoded."""
    for value in (items, [kind, *items], [[kind, *items]]):
        for decode in DECODERS:
            try:
                decode(msgpack.packb(value), open_any)
            except MalformedMessage:
                pass


PACKET_WRONGS: dict[str, Any] = {
    "not an array": 1,
    "a map": {},
    "too many items": [[1, 1]] * (PACKET_ITEM_MAX + 1),
    "an empty item": [[]],
    "twin ping with fields missing": [[kinds.TWIN_PING, 1]],
    "kind above 255": [[256, 1]],
    "kind 0": [[0, 1]],
    "a stream's kind": [[kinds.STREAM_PING, 1]],
    "no-seat with a number": [[kinds.NO_SEAT, 1]],
    "negative number": [[kinds.PING, -1]],
    "number of 33 bits": [[kinds.PING, 1 << 32]],
    "bool as number": [[kinds.PING, True]],
    "float as number": [[kinds.PING, 1.0]],
    "one field less": [[kinds.NACK]],
    "bool as kind": [[True, 1]],
    "id of 15 bytes": [[kinds.PING_REQ, 1, bytes(15), 1]],
    "budget beyond ten minutes": [[kinds.PING_REQ, 1, bytes(16), 600_001]],
    "incarnation beyond the largest": [[kinds.FORGOTTEN, bytes(16), (1 << 63) - 1]],
    "keys shown beyond their bound": [[kinds.KEYS_SHOWN, bytes(36), 1]],
    "keys shown with a part of an id": [[kinds.KEYS_SHOWN, bytes(5), 1]],
    "claim of 641 bytes": [bytes(641)],
    "claim as text": ["x" * 100],
    "nil claim": [None],
    "claim with an age below 0": [[A.record().raw, -1]],
    "claim of over a hundred years": [[A.record().raw, AGE_S_MAX + 1]],
}


@pytest.mark.parametrize("wrong", PACKET_WRONGS.values(), ids=PACKET_WRONGS)
def test_codec_packet_out_of_bounds_is_malformed(wrong: Any) -> None:
    with pytest.raises(MalformedMessage):
        decode_packet(msgpack.packb(wrong), open_any)


STREAM_WRONGS: dict[str, Any] = {
    "not an array": 1,
    "empty": [],
    "kind above 255": [256],
    "a packet's kind": [kinds.PING, 1],
    "a map in an added field": [kinds.STREAM_PING, 1, {}],
    "an added field of 18 arrays": [kinds.STREAM_PING, 1, DEEP],
    "join without a record's bytes": [kinds.JOIN, None],
    "reach not a bool": [kinds.JOIN_ANSWER, A.record().raw, 1],
    "view digest of 8 bytes": [kinds.SYNC_ROOT, bytes(8), MARK],
    "keyring digest of 8 bytes": [kinds.SYNC_ROOT, MARK, bytes(8)],
    "4,095 bytes of digests": [kinds.SYNC_BUCKETS, bytes(4_095)],
    "257 buckets": [kinds.SYNC_SUMMARIES, bytes(257), b"", b"", []],
    "place of 19 bytes": [kinds.SYNC_SUMMARIES, b"", bytes(19), b"", []],
    "mark of 8 bytes": [kinds.SYNC_SUMMARIES, b"", b"", b"", [[1, bytes(16), 1, bytes(8)]]],
    "summary of three fields": [kinds.SYNC_SUMMARIES, b"", b"", b"", [[bytes(16), 1, 1]]],
    "summary of an unknown topic": [kinds.SYNC_SUMMARIES, b"", b"", b"", [[4, bytes(16), 1, MARK]]],
    "summary of a topic that is a bool": [kinds.SYNC_SUMMARIES, b"", b"", b"", [[True, bytes(16), 1, MARK]]],
    "summary of a version beyond the largest": [
        kinds.SYNC_SUMMARIES,
        b"",
        b"",
        b"",
        [[1, bytes(16), (1 << 63) - 1, MARK]],
    ],
    "1,201 summaries": [kinds.SYNC_SUMMARIES, b"", b"", b"", [[0, bytes(16), 1, MARK]] * 1_201],
    "513 claims": [kinds.SYNC_CLAIMS, [A.accuse(B.id).raw] * 513, [], [], True],
    "1,201 wanted": [kinds.SYNC_CLAIMS, [], [[0, bytes(16)]] * 1_201, [], True],
    "wanted without a topic": [kinds.SYNC_CLAIMS, [], [bytes(16)], [], True],
    "wanted of an unknown topic": [kinds.SYNC_CLAIMS, [], [[4, bytes(16)]], [], True],
    "wanted of a topic below 0": [kinds.SYNC_CLAIMS, [], [[-1, bytes(16)]], [], True],
    "wanted of 15 bytes": [kinds.SYNC_CLAIMS, [], [[1, bytes(15)]], [], True],
    "1,201 forgotten": [kinds.SYNC_CLAIMS, [], [], [[bytes(16), 1, 1]] * 1_201, True],
    "forgotten of over a hundred years": [kinds.SYNC_CLAIMS, [], [], [[bytes(16), 1, AGE_S_MAX + 1]], True],
    "last not a bool": [kinds.SYNC_CLAIMS, [], [], [], 1],
}


@pytest.mark.parametrize("wrong", STREAM_WRONGS.values(), ids=STREAM_WRONGS)
def test_codec_stream_message_out_of_bounds_is_malformed(wrong: Any) -> None:
    with pytest.raises(MalformedMessage):
        decode_stream_message(msgpack.packb(wrong), open_any)


def test_codec_stream_message_larger_than_a_frame_is_malformed() -> None:
    """A stream message of more than 60,000 bytes raises MalformedMessage."""
    with pytest.raises(MalformedMessage, match="the limit is 60000"):
        decode_stream_message(bytes(60_001), open_any)


def test_codec_leaves_out_unverifiable_claims() -> None:
    """A claim that cannot be verified, as by an unknown accuser, is left out; the rest of the packet counts."""
    known, unknown = Claim(A.record()), Claim(B.accuse(A.id))
    packet = Packet((Ping(1),), (unknown, known))
    read = decode_packet(encode_packet(packet), lambda raw: None if raw == unknown.statement.raw else open_any(raw))
    assert read == Packet((Ping(1),), (known,))


def test_codec_join_with_an_unverifiable_record_is_malformed() -> None:
    with pytest.raises(MalformedMessage):
        decode_stream_message(encode_stream_message(Join(Claim(A.record()))), lambda raw: None)


def test_codec_does_not_catch_errors_of_the_verifier() -> None:

    class Forged(Exception):
        pass

    def refuse(raw: bytes) -> None:
        raise Forged

    with pytest.raises(Forged):
        decode_packet(encode_packet(Packet((), (Claim(A.record()),))), refuse)


def test_codec_largest_listing_fits_a_frame() -> None:
    """The longest lists of summaries, requested ids and forgotten members each fit a stream message."""
    id = MemberId(b"\xff" * 16)
    line = Summary(Topic.REVOCATION, id, (1 << 63) - 2, b"\xff" * 16)
    for message in (
        SyncSummaries(bytes(256), bytes(18), bytes(18), (line,) * SUMMARIES_MAX),
        SyncClaims((), ((Topic.REVOCATION, id),) * WANTED_MAX, (), True),
        SyncClaims((), (), ((id, (1 << 63) - 2, AGE_S_MAX),) * WANTED_MAX, True),
    ):
        data = encode_stream_message(message)
        assert len(data) <= STREAM_MESSAGE_SIZE_MAX
        assert decode_stream_message(data, open_any) == message


def test_codec_claims_beyond_their_size_are_refused() -> None:
    """Claims beyond CLAIMS_SIZE_MAX in one message raise MalformedMessage: they are verified without a pause."""
    claim = Claim(A.record())
    count = CLAIMS_SIZE_MAX // len(claim.statement.raw)
    fits = SyncClaims((claim,) * count, (), (), True)
    assert decode_stream_message(encode_stream_message(fits), open_any) == fits
    with pytest.raises(MalformedMessage, match="16000 bytes"):
        decode_stream_message(encode_stream_message(SyncClaims((claim,) * (count + 1), (), (), True)), open_any)


@pytest.mark.slow
@given(messages)
def test_fast_path_encoding_matches_the_general_one(message: Message) -> None:
    """A lone message has the same bytes as in a packet that is composed piece by piece, and is read back."""
    payload = encode_packet(Packet((message,)))
    assert payload == pack([encode_message(message)])
    assert decode_packet(payload, open_any) == Packet((message,))


@pytest.mark.parametrize("number", [0, 1, 2**16 - 1, 2**16, 2**32 - 1])
@pytest.mark.parametrize("view_hash", [None, 0, 2**32 - 1, 2**32, 2**64 - 1])
def test_ping_and_ack_at_integer_size_boundaries(number: int, view_hash: int | None) -> None:
    """Numbers at the edges of msgpack's sizes take the shortest form, and come back."""
    for message in (Ping(number), Ack(number, view_hash)):
        payload = encode_packet(Packet((message,)))
        assert payload == pack([encode_message(message)])
        assert decode_packet(payload, open_any) == Packet((message,))
