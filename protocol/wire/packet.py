"""The codec for datagram payloads.

A packet is one msgpack array. Each item is either a message, `[kind, field, ...]`, or a claim (see `claim`).
docs/protocol.md has the tables and examples.

The decoder raises only MalformedMessage and whatever `open_statement` and `open_segment` raise.
"""

from collections.abc import Callable
from functools import partial
from struct import Struct
from typing import Any

from shoal.protocol.address import PORT_MAX, Address
from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire import kinds
from shoal.protocol.wire.claim import OpenStatement, encode_claim, read_claim
from shoal.protocol.wire.field import (
    U32_MAX,
    U64_MAX,
    expect_blob,
    expect_bool,
    expect_chunks,
    expect_fields,
    expect_host,
    expect_id,
    expect_incarnation,
    expect_int,
    expect_number,
    pack,
    unpack,
)
from shoal.protocol.wire.key_change import KEY_COUNT_MAX, KEY_ID_SIZE
from shoal.protocol.wire.layout import Layouts
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Heartbeat,
    IncompleteBatch,
    KeysShown,
    Message,
    Nack,
    NoSeat,
    Packet,
    Padding,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    TwinPing,
    Unknown,
)
from shoal.protocol.wire.relay import PIECE_SIZE, PIECES_MAX, FactAck, FactBatch, FactPiece, FactRequest
from shoal.protocol.wire.segment import (
    SEGMENT_KINDS,
    LogHash,
    LogHeads,
    OpenSegment,
    SegmentPush,
    SegmentRequest,
    encode_segment_message,
    read_segment_message,
)
from shoal.protocol.wire.statement import (
    Process,
)
from shoal.protocol.wire.transfer import (
    FRAGMENT,
    FRAGMENT_ACK,
    Fragment,
    FragmentAck,
    encode_transfer_message,
    read_fragment,
    read_fragment_ack,
)

PACKET_SIZE_MAX = 1_400
"""The size of a datagram on the wire. It fits an Ethernet frame with space for tunnels (memberlist's value)."""
PACKET_ITEM_MAX = 64
"""Messages and claims per packet. No legitimate packet of 1,400 bytes has more."""
BUDGET_MS_MAX = 600_000
"""No probe lasts ten minutes, even on a slow profile at the highest awareness score."""


def encode_message(message: Message) -> tuple[object, ...]:  # one return per kind
    """Return a message as an item of a packet's array."""
    match message:
        case Ping(number, suspects):
            return (kinds.PING, number, suspects) if suspects else (kinds.PING, number)
        case Ack(number, view_hash):
            return (kinds.ACK, number) if view_hash is None else (kinds.ACK, number, view_hash)
        case KeysShown(key_ids, view_hash):
            return (kinds.KEYS_SHOWN, b"".join(key_ids), view_hash)
        case TwinPing(number, twin, address):
            return (kinds.TWIN_PING, number, *twin, address.packed_host(), address.port)
        case Padding(size):
            return (kinds.PADDING, bytes(size))
        case SegmentPush() | SegmentRequest() | LogHash() | LogHeads():
            return encode_segment_message(message)
        case Fragment() | FragmentAck():
            return encode_transfer_message(message)
        case Unknown(kind):
            return (kind,)
    return _LAYOUTS.encode(message)


_LONE_PING, _LONE_ACK = Struct(">4sI"), Struct(">4sIBQ")
"""A packet with a single ping or ack. These and heartbeats are nearly all of an idle node's traffic."""
_LONE_HEARTBEAT = pack([(kinds.HEARTBEAT,)])
_PING_HEAD, _ACK_HEAD = b"\x91\x92\x01\xce", b"\x91\x93\x02\xce"
"""The msgpack prefix of `[[kind, uint32, ...]]`."""
_U16_MAX = (1 << 16) - 1
_IS_U64 = 0xCF
"""msgpack's type byte for a uint64."""


def _encode_lone(message: Message) -> bytes | None:
    """Encode a lone ping, ack or heartbeat without msgpack. Return None for other messages and shorter encodings."""
    if type(message) is Ping and message.number > _U16_MAX and not message.suspects:
        return _LONE_PING.pack(_PING_HEAD, message.number)
    if type(message) is Ack and message.number > _U16_MAX and (message.view_hash or 0) > U32_MAX:
        return _LONE_ACK.pack(_ACK_HEAD, message.number, _IS_U64, message.view_hash)
    return _LONE_HEARTBEAT if type(message) is Heartbeat else None


def _decode_lone(payload: bytes) -> Message | None:
    """Decode a lone ping, ack or heartbeat without msgpack. Return None for any other packet."""
    if len(payload) == _LONE_PING.size and payload.startswith(_PING_HEAD):
        return Ping(_LONE_PING.unpack(payload)[1])
    if len(payload) == _LONE_ACK.size and payload.startswith(_ACK_HEAD) and payload[8] == _IS_U64:
        _, number, _, view_hash = _LONE_ACK.unpack(payload)
        return Ack(number, view_hash)
    return Heartbeat() if payload == _LONE_HEARTBEAT else None


def encode_packet(packet: Packet) -> bytes:
    """Encode a datagram's payload, with the claims last."""
    if len(packet.messages) == 1 and not packet.claims and (lone := _encode_lone(packet.messages[0])) is not None:
        return lone
    items: list[object] = [encode_message(message) for message in packet.messages]
    items += [encode_claim(claim) for claim in packet.claims]
    return pack(items)


def decode_packet(payload: bytes, open_statement: OpenStatement, open_segment: OpenSegment | None = None) -> Packet:
    """Decode a datagram's payload. Without `open_segment`, segments of user events are skipped.

    Raises:
        MalformedMessage: a field has the wrong type or is out of range. Discard the whole packet.
    """
    if len(payload) <= _LONE_ACK.size and (lone := _decode_lone(payload)) is not None:
        return Packet((lone,))
    items = unpack(payload, PACKET_ITEM_MAX)
    if type(items) is not tuple:
        raise MalformedMessage("a packet must be an array")
    messages: list[Message] = []
    claims: list[Claim] = []
    for item in items:
        if type(item) is tuple and item and type(item[0]) is int:
            message = read_segment_message(item, open_segment) if item[0] in SEGMENT_KINDS else _read_message(item)
            if message is not None:
                messages.append(message)
        else:
            claim = read_claim(item, open_statement)
            if claim is not None:
                claims.append(claim)
    if len(messages) + len(claims) < len(items):
        return without_skipped_claims(tuple(messages), tuple(claims))
    return Packet(tuple(messages), tuple(claims))


def without_skipped_claims(messages: tuple[Message, ...], claims: tuple[Claim, ...]) -> Packet:
    """Return what remains of a packet of which some claims could not be verified."""
    is_batch = bool(messages) and type(messages[0]) is FactBatch
    return IncompleteBatch(messages, claims) if is_batch else Packet(messages, claims)


def _read_message(item: tuple[Any, ...]) -> Message:
    kind = item[0]
    if kind == kinds.PING:  # fast path for the two most common kinds
        _, number = expect_fields(item, "ping", 2)
        has_suspects = len(item) > 2 and type(item[2]) is bytes  # like any added field, it is ignored if invalid
        return Ping(expect_int(number, "number", U32_MAX), item[2] if has_suspects else b"")
    if kind == kinds.ACK:
        _, number, *hashes = expect_fields(item, "ack", 2 if len(item) < 3 else 3)
        return Ack(
            expect_int(number, "number", U32_MAX),
            None if not hashes or hashes[0] is None else expect_int(hashes[0], "hash", U64_MAX),
        )
    read = _PACKET_READERS.get(kind)
    return _LAYOUTS.read(item) if read is None else read(item)


def _read_twin_ping(item: tuple[Any, ...]) -> Message:
    _, number, begun, start, host, port = expect_fields(item, "twin ping", 6)
    address = Address(expect_host(host), expect_int(port, "port", PORT_MAX, 1))
    twin = Process(expect_incarnation(begun), expect_int(start, "hash", U64_MAX))
    return TwinPing(expect_number(number), twin, address)


def _read_padding(item: tuple[Any, ...]) -> Message:
    _, filler = expect_fields(item, "padding", 2)
    return Padding(len(expect_blob(filler, "padding", PACKET_SIZE_MAX)))


def _read_keys_shown(item: tuple[Any, ...]) -> Message:
    _, ids, view_hash = expect_fields(item, "keys shown", 3)
    return KeysShown(expect_chunks(ids, "key ids", KEY_ID_SIZE, KEY_COUNT_MAX), expect_int(view_hash, "hash", U64_MAX))


_expect_u64 = partial(expect_int, what="number", largest=U64_MAX)
_LAYOUTS: Layouts[Message] = Layouts(
    {
        kinds.PING_REQ: (
            PingReq,
            [expect_number, expect_id, partial(expect_int, what="budget", largest=BUDGET_MS_MAX)],
        ),
        kinds.RECORD_REQ: (RecordReq, [expect_id, expect_incarnation]),
        kinds.NACK: (Nack, [expect_number]),
        kinds.FORGOTTEN: (Forgotten, [expect_id, expect_incarnation]),
        kinds.HEARTBEAT: (Heartbeat, []),
        kinds.SHOW_KEYS: (ShowKeys, []),
        kinds.NO_SEAT: (NoSeat, [expect_id]),
        kinds.FACT_BATCH: (FactBatch, [_expect_u64, _expect_u64, _expect_u64, partial(expect_bool, what="wants ack")]),
        kinds.FACT_ACK: (FactAck, [_expect_u64, _expect_u64]),
        kinds.FACT_PIECE: (
            FactPiece,
            [
                _expect_u64,
                partial(expect_int, what="piece index", largest=PIECES_MAX - 1),
                partial(expect_int, what="piece count", largest=PIECES_MAX),
                lambda data: expect_blob(data, "piece", PIECE_SIZE),
            ],
        ),
        kinds.FACT_REQUEST: (FactRequest, [_expect_u64]),
    }
)
_PACKET_READERS: dict[int, Callable[[tuple[Any, ...]], Message]] = {
    kinds.TWIN_PING: _read_twin_ping,
    kinds.KEYS_SHOWN: _read_keys_shown,
    kinds.PADDING: _read_padding,
    FRAGMENT: read_fragment,
    FRAGMENT_ACK: read_fragment_ack,
}
