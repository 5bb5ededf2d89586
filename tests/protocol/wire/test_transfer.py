"""The codec of fragments, their acks, queries and responses."""

from contextlib import suppress
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.datagram import DATAGRAM_SIZE_MAX, INTRODUCTION_OVERHEAD, PAYLOAD_MAX
from shoal.protocol.wire import transfer
from shoal.protocol.wire.field import U32_MAX, U63_MAX, U64_MAX, pack
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.packet import decode_packet, encode_message, encode_packet
from shoal.protocol.wire.statement import RECORD_SIZE_MAX, decode_statement
from shoal.protocol.wire.transfer import BLOCK_SIZE, BLOCKS_MAX, TRANSFER_WINDOW, Fragment, FragmentAck
from tests.protocol.wire.protocol_page import PAGE, shown
from tests.support.effort import examples

FRAGMENT = Fragment(5, 8, 0, 7, 6, 5_000, 2, 0, b"hi")
ACK = FragmentAck(5, 0, 6, b"\x00", 7, 0b101)

starts, numbers, nonces = st.integers(0, U64_MAX), st.integers(0, U63_MAX), st.integers(0, U32_MAX)
lanes = st.integers(0, transfer.LANE_MAX)
values = st.recursive(
    st.none() | st.booleans() | st.integers(-1, U64_MAX) | st.floats() | st.text() | st.binary(), st.lists, max_leaves=4
)
acks = st.builds(
    FragmentAck, starts, lanes, numbers, st.binary(max_size=TRANSFER_WINDOW), numbers,
    st.integers(0, 2**BLOCKS_MAX - 1), nonces,
)  # fmt: skip


@st.composite
def fragments(draw):
    number, size = draw(numbers), draw(st.integers(0, BLOCKS_MAX * BLOCK_SIZE))
    floor = number - draw(st.integers(0, min(number, TRANSFER_WINDOW - 1)))
    block = draw(st.integers(0, transfer.block_count(size) - 1))
    data = bytes(min(size - block * BLOCK_SIZE, draw(st.integers(0, 2)) * BLOCK_SIZE))
    timeout_ms = draw(st.integers(0, transfer.TIMEOUT_S_MAX * 1000))
    return Fragment(draw(starts), draw(starts), draw(lanes), number, floor, timeout_ms, size, block, data, draw(nonces))


def decode(payload):
    return decode_packet(payload, decode_statement).messages[0]


@given(fragments() | acks)
@settings(max_examples=examples(40), deadline=None)
def test_round_trip(message):
    assert decode(encode_packet(Packet((message,)))) == message


@pytest.mark.slow
@given(st.sampled_from([FRAGMENT, ACK]), st.integers(1, 11), values, st.booleans())
@settings(max_examples=examples(60), deadline=None)
def test_damaged_message_raises_only_malformed_message(message, index, value, is_cut):
    item = encode_message(message)
    with suppress(MalformedMessage):
        decode(pack([[*item[:index], value, *(() if is_cut else item[index + 1 :])]]))


@given(st.binary(max_size=20), st.integers(0, 4), values)
@settings(max_examples=examples(40), deadline=None)
def test_damaged_body_raises_only_malformed_message(noise, index, value):
    for decoder, valid in ((transfer.decode_query, (9, 3, "load", b"")), (transfer.decode_response, (9, b""))):
        for body in (noise, pack([*valid[:index], value, *valid[index + 1 :]])):
            with suppress(MalformedMessage):
                decoder(body)


@pytest.mark.parametrize(
    "changes",
    [{"size": 1}, {"size": 3}, {"block": 1}, {"floor": 8}, {"number": 38}, {"size": 66_001, "data": b""}],
    ids=str,
)
def test_inconsistent_fragment_is_rejected(changes):
    with pytest.raises(MalformedMessage):
        decode(encode_packet(Packet((replace(FRAGMENT, **changes),))))


def test_largest_messages_fit():
    data = bytes(2 * BLOCK_SIZE)
    fragment = Fragment(U64_MAX, U64_MAX, 127, U63_MAX, U63_MAX - 31, 3_600_000, 66_000, 108, data, U32_MAX)
    ack = FragmentAck(U64_MAX, 127, U63_MAX, b"", U63_MAX, 2**BLOCKS_MAX - 1, U32_MAX)
    assert len(encode_packet(Packet((fragment,)))) <= len(data) + transfer.FRAGMENT_OVERHEAD <= PAYLOAD_MAX
    assert BLOCK_SIZE + transfer.FRAGMENT_OVERHEAD <= DATAGRAM_SIZE_MAX - INTRODUCTION_OVERHEAD - RECORD_SIZE_MAX
    assert len(encode_packet(Packet((ack,)))) <= transfer.ACK_OVERHEAD
    assert len(transfer.encode_response(U63_MAX, bytes(transfer.RESPONSE_PAYLOAD_MAX))) <= BLOCKS_MAX * BLOCK_SIZE


def test_protocol_page_shows_the_bytes():
    for message in (FRAGMENT, ACK):
        assert f"`{encode_packet(Packet((message,))).hex()}`" in PAGE.read_text()
    assert shown("query") == transfer.encode_query(9, 3, "load", b"?")
    assert shown("response") == transfer.encode_response(9, b"ok")
