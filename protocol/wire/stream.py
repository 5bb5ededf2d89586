"""The codec for messages on an open stream.

A stream message is one msgpack array, `[kind, field, ...]`. This module handles pings and joins itself, and delegates
each larger family of messages to a module of its own (see `sync`).

The decoder raises only MalformedMessage and whatever `open_statement` and `open_segment` raise.
"""

from collections.abc import Callable
from typing import Any

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.claim import OpenStatement, encode_claim, read_claim
from shoal.protocol.wire.field import (
    U32_MAX,
    U64_MAX,
    expect_blob,
    expect_bool,
    expect_fields,
    expect_int,
    pack,
    unpack,
)
from shoal.protocol.wire.kinds import (
    JOIN,
    JOIN_ANSWER,
    STREAM_PING,
    STREAM_PONG,
    TUNNEL_PACKET,
    read_unknown,
)
from shoal.protocol.wire.message import (
    Claim,
    Join,
    JoinAnswer,
    StreamMessage,
    StreamPing,
    StreamPong,
    TunnelPacket,
    Unknown,
)
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.segment import OpenSegment
from shoal.protocol.wire.sync import SYNC_READERS, sync_fields

STREAM_MESSAGE_SIZE_MAX = 60_000
"""The plaintext of one frame, which is at most 64 KiB."""


def encode_stream_message(message: StreamMessage) -> bytes:
    """Encode a stream message."""
    return pack(_stream_fields(message))


def _stream_fields(message: StreamMessage) -> tuple[object, ...]:
    match message:
        case StreamPing(number):
            return (STREAM_PING, number)
        case StreamPong(number, view_hash):
            return (STREAM_PONG, number, view_hash)
        case Join(record):
            return (JOIN, encode_claim(record))
        case JoinAnswer(record, datagrams_reach):
            return (JOIN_ANSWER, encode_claim(record), datagrams_reach)
        case TunnelPacket(packet):
            return (TUNNEL_PACKET, encode_packet(packet))
        case Unknown(kind):
            return (kind,)
    return sync_fields(message)


def decode_stream_message(
    data: bytes, open_statement: OpenStatement, open_segment: OpenSegment | None = None
) -> StreamMessage:
    """Decode a stream message. Without `open_segment`, segments of user events are skipped.

    Raises:
        MalformedMessage: a field has the wrong type or is out of range.
    """
    if len(data) > STREAM_MESSAGE_SIZE_MAX:
        raise MalformedMessage(f"message is too large: {len(data)} bytes (the limit is {STREAM_MESSAGE_SIZE_MAX})")
    item = unpack(data)
    if type(item) is not tuple or not item or type(item[0]) is not int:
        raise MalformedMessage("a stream message must be an array that begins with its kind")
    if item[0] == TUNNEL_PACKET:
        payload = expect_blob(expect_fields(item, "tunnel packet", 2)[1], "packet", STREAM_MESSAGE_SIZE_MAX)
        return TunnelPacket(decode_packet(payload, open_statement, open_segment))
    read = _STREAM_READERS.get(item[0])
    if read is None:
        return read_unknown(item[0])
    return read(item, open_statement)


def _read_stream_ping(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, number = expect_fields(item, "stream ping", 2)
    return StreamPing(expect_int(number, "number", U32_MAX))


def _read_stream_pong(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, number, view_hash = expect_fields(item, "stream pong", 3)
    return StreamPong(expect_int(number, "number", U32_MAX), expect_int(view_hash, "hash", U64_MAX))


def _read_join(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, record = expect_fields(item, "join", 2)
    return Join(_record_claim(record, open_statement))


def _read_join_answer(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, record, reach = expect_fields(item, "join response", 3)
    return JoinAnswer(_record_claim(record, open_statement), expect_bool(reach, "reach"))


def _record_claim(item: Any, open_statement: OpenStatement) -> Claim:
    claim = read_claim(item, open_statement)
    if claim is None:
        raise MalformedMessage("join message has no record")
    return claim


_STREAM_READERS: dict[int, Callable[[tuple[Any, ...], OpenStatement], StreamMessage]] = {
    STREAM_PING: _read_stream_ping,
    STREAM_PONG: _read_stream_pong,
    JOIN: _read_join,
    JOIN_ANSWER: _read_join_answer,
    **SYNC_READERS,
}
