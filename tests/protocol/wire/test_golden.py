"""Golden bytes: the wire format of version 1, one example of each kind. Document any change in docs/protocol.md."""

from hashlib import blake2b
from typing import get_args

import pytest

from shoal.protocol.wire.link import LinkKind, LinkMessage, decode_link_message, encode_link_message
from shoal.protocol.wire.message import (
    Message,
    Packet,
    StreamMessage,
    Unknown,
)
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.segment import SegmentMessage
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from shoal.protocol.wire.transfer import Fragment, FragmentAck
from tests.protocol.wire.golden import LINK, PACKETS, RECORD, STATEMENTS, STREAM, A
from tests.protocol.wire.sample import open_any


@pytest.mark.parametrize(("body", "expected"), STATEMENTS.values(), ids=STATEMENTS)
def test_golden_statement(body: bytes, expected: str) -> None:
    """The kind and body of each statement, which are signed, have the golden bytes."""
    assert body.hex() == expected


@pytest.mark.parametrize(("packet", "expected"), PACKETS.values(), ids=PACKETS)
def test_golden_packet(packet: Packet, expected: str) -> None:
    """Each packet is encoded as the golden bytes, and decoded from them."""
    assert encode_packet(packet).hex() == expected
    assert decode_packet(bytes.fromhex(expected), open_any) == packet


@pytest.mark.parametrize(("message", "expected"), STREAM.values(), ids=STREAM)
def test_golden_stream_message(message: StreamMessage, expected: str) -> None:
    """Each stream message is encoded as the golden bytes, and decoded from them."""
    assert encode_stream_message(message).hex() == expected
    assert decode_stream_message(bytes.fromhex(expected), open_any) == message


@pytest.mark.parametrize(("message", "expected"), LINK.values(), ids=LINK)
def test_golden_link_message(message: LinkMessage, expected: str) -> None:
    assert encode_link_message(message).hex() == expected
    assert decode_link_message(bytes.fromhex(expected)) == message


def test_golden_bytes_cover_every_link_message() -> None:
    assert {message.kind for message, _ in LINK.values()} == set(LinkKind)


def test_golden_bytes_cover_every_datagram_message() -> None:
    assert {type(one) for packet, _ in PACKETS.values() for one in packet.messages} == set(get_args(Message)) - {
        Unknown,
        Fragment,  # the bytes of these are checked against docs/protocol.md
        FragmentAck,
        *get_args(SegmentMessage),
    }


def test_golden_sample_does_not_hide_the_signature() -> None:
    """The 64 bytes before the kind are the signature over kind and body."""
    assert RECORD.raw[:64] == blake2b(A.key + RECORD.raw[64:], digest_size=64).digest()
