"""The codec for messages on an open stream.

A stream message is one msgpack array, `[kind, field, ...]`. This module handles the simple ones and joins itself, and
delegates the lists of a sync to `sync`.

The decoder raises only MalformedMessage and whatever `open_statement` and `open_segment` raise.
"""

from functools import partial
from typing import Any

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire import kinds
from shoal.protocol.wire.claim import OpenStatement, encode_claim, read_claim
from shoal.protocol.wire.field import (
    U64_MAX,
    expect_blob,
    expect_bool,
    expect_bytes,
    expect_fields,
    expect_int,
    expect_number,
    pack,
    unpack,
)
from shoal.protocol.wire.layout import Layouts
from shoal.protocol.wire.message import (
    Claim,
    Join,
    JoinAnswer,
    KeyringOffer,
    StreamMessage,
    StreamPing,
    StreamPong,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
    TunnelPacket,
    Unknown,
)
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.segment import OpenSegment
from shoal.protocol.wire.sync import BUCKETS_SIZE, DIGEST_SIZE, SYNC_READERS, sync_fields

STREAM_MESSAGE_SIZE_MAX = 60_000
"""The plaintext of one frame, which is at most 64 KiB."""


def encode_stream_message(message: StreamMessage) -> bytes:
    """Encode a stream message."""
    return pack(_stream_fields(message))


def _stream_fields(message: StreamMessage) -> tuple[object, ...]:
    match message:
        case Join(record):
            return (kinds.JOIN, encode_claim(record))
        case JoinAnswer(record, datagrams_reach):
            return (kinds.JOIN_ANSWER, encode_claim(record), datagrams_reach)
        case TunnelPacket(packet):
            return (kinds.TUNNEL_PACKET, encode_packet(packet))
        case Unknown(kind):
            return (kind,)
        case SyncSummaries() | SyncClaims() | KeyringOffer():
            return sync_fields(message)
    return _LAYOUTS.encode(message)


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
    match item[0]:
        case kinds.TUNNEL_PACKET:
            payload = expect_blob(expect_fields(item, "tunnel packet", 2)[1], "packet", STREAM_MESSAGE_SIZE_MAX)
            return TunnelPacket(decode_packet(payload, open_statement, open_segment))
        case kinds.JOIN:
            _, record = expect_fields(item, "join", 2)
            return Join(_record_claim(record, open_statement))
        case kinds.JOIN_ANSWER:
            _, record, reach = expect_fields(item, "join response", 3)
            return JoinAnswer(_record_claim(record, open_statement), expect_bool(reach, "reach"))
    read = SYNC_READERS.get(item[0])
    return _LAYOUTS.read(item) if read is None else read(item, open_statement)


def _record_claim(item: Any, open_statement: OpenStatement) -> Claim:
    claim = read_claim(item, open_statement)
    if claim is None:
        raise MalformedMessage("join message has no record")
    return claim


_expect_digest = partial(expect_bytes, what="digest", size=DIGEST_SIZE)
_LAYOUTS: Layouts[StreamMessage] = Layouts(
    {
        kinds.STREAM_PING: (StreamPing, [expect_number]),
        kinds.STREAM_PONG: (StreamPong, [expect_number, partial(expect_int, what="hash", largest=U64_MAX)]),
        kinds.SYNC_ROOT: (SyncRoot, [_expect_digest, _expect_digest]),
        kinds.SYNC_BUCKETS: (SyncBuckets, [partial(expect_bytes, what="buckets", size=BUCKETS_SIZE), _expect_digest]),
        kinds.SYNC_END: (SyncEnd, []),
    }
)
