"""Packets and stream messages as bytes, and back.

A packet is one msgpack array. Each item is either a message `[kind, field, ...]`, or a claim: the raw
bytes of a statement, or `[raw bytes, age in seconds]` where the age is not 0. A stream message is one
array `[kind, field, ...]`. docs/protocol.md has the tables and examples.

Later versions add kinds of messages and statements, and fields at the end of any array: a decoder ignores the fields,
returns `Unknown` for the message, and leaves the statement out.

Decoders raise MalformedMessage, and otherwise only what the given `open_statement` raises: it turns raw
bytes into a verified statement, or into None where the author is unknown, and the claim is left out.
"""

from collections.abc import Callable
from struct import Struct
from typing import Any, assert_never

from shoal.protocol.address import PORT_MAX, Address
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import ULID_SIZE, MemberId
from shoal.protocol.wire.field import (
    U32_MAX,
    U64_MAX,
    pack,
    take_blob,
    take_bool,
    take_bytes,
    take_fields,
    take_host,
    take_int,
    unpack,
)
from shoal.protocol.wire.key_change import KEY_ID_SIZE, KeyChange
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Join,
    JoinAnswer,
    KeyringOffer,
    KeysShown,
    Message,
    Nack,
    NoSeat,
    Packet,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    StreamMessage,
    StreamPing,
    StreamPong,
    Summary,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncKey,
    SyncRoot,
    SyncSummaries,
    Topic,
    TwinPing,
    Unknown,
)
from shoal.protocol.wire.statement import (
    CLAIM_SIZE_MAX,
    INCARNATION_MAX,
    KIND_RECORD,
    SIGNATURE_SIZE,
    Process,
    Statement,
)

OpenStatement = Callable[[bytes], Statement | None]

PACKET_SIZE_MAX = 1_400
"""Bytes of a datagram on the wire: fits an Ethernet frame with room for tunnels (memberlist's value)."""
PACKET_ITEM_MAX = 64
"""Messages and claims in one packet: more do not fit 1,400 bytes in any honest mixture."""
STREAM_MESSAGE_SIZE_MAX = 60_000
"""Plaintext of one frame of at most 64 KiB."""
KEYS_SHOWN_MAX = 8
"""Keys held at a time."""
KEY_CHANGES_MAX = 32
"""In one offer: 8 keys added and used, and 16 retired."""
BUDGET_MS_MAX = 600_000
"""No probe lasts ten minutes, even on a slow profile at the highest awareness score."""
AGE_S_MAX = 100 * 365 * 86_400
SUMMARIES_MAX = 1_200
"""Lines in one SyncSummaries: at most 47 bytes each, below STREAM_MESSAGE_SIZE_MAX."""
CLAIMS_MAX = 512
"""Claims in one SyncClaims."""
CLAIMS_SIZE_MAX = 16_000
"""Bytes of the claims in one SyncClaims: some 60 records, verified in about 10 ms, in one go."""
WANTED_MAX = SUMMARIES_MAX
"""Lines wanted in the answer to one stretch of a listing, or gone: no more than it had."""
PLACE_SIZE = 18
"""A place in a listing: topic, last byte of the id, id."""
DIGEST_SIZE = 16
"""Of a view, a bucket, a mark, a keyring."""
BUCKETS_SIZE = 4_096
BUCKET_COUNT = 256

KIND_MAX = 255
"""A larger number is no kind of message, of whatever version."""
PING, ACK, PING_REQ, NACK, FORGOTTEN, SHOW_KEYS, NO_SEAT, TWIN_PING, KEYS_SHOWN = range(1, 10)
RECORD_REQ = 11
STREAM_PING, STREAM_PONG, JOIN, JOIN_ANSWER = range(16, 20)
SYNC_ROOT, SYNC_BUCKETS, SYNC_SUMMARIES, SYNC_CLAIMS, SYNC_END, KEYRING_OFFER = range(20, 26)


def encode_claim(claim: Claim) -> object:
    """Return a claim as the value that stands in a packet's array."""
    return (claim.statement.raw, claim.age_s) if claim.age_s else claim.statement.raw


def encoded_claim_size(claim: Claim) -> int:
    """Return at most how many bytes a claim takes in a packet."""
    return len(claim.statement.raw) + 3 + (6 if claim.age_s else 0)


def encode_message(message: Message) -> tuple[object, ...]:  # noqa: PLR0911  # one for each kind
    """Return a message as the array that stands in a packet's array."""
    match message:
        case Ping(number):
            return (PING, number)
        case Ack(number, view_hash):
            return (ACK, number) if view_hash is None else (ACK, number, view_hash)
        case PingReq(number, target, budget_ms):
            return (PING_REQ, number, target, budget_ms)
        case RecordReq(target, incarnation):
            return (RECORD_REQ, target, incarnation)
        case Nack(number):
            return (NACK, number)
        case Forgotten(subject, incarnation):
            return (FORGOTTEN, subject, incarnation)
        case ShowKeys():
            return (SHOW_KEYS,)
        case KeysShown(key_ids, view_hash):
            return (KEYS_SHOWN, b"".join(key_ids), view_hash)
        case NoSeat(winner):
            return (NO_SEAT, winner)
        case TwinPing(number, twin, address):
            return (TWIN_PING, number, *twin, address.packed_host(), address.port)
        case Unknown(kind):
            return (kind,)
    assert_never(message)


_LONE_PING, _LONE_ACK = Struct(">4sI"), Struct(">4sIBQ")
"""A packet of one ping or ack: nearly all that an idle node sends and gets."""
_PING_HEAD, _ACK_HEAD = b"\x91\x92\x01\xce", b"\x91\x93\x02\xce"
"""msgpack: an array of one array of the kind and a number of 32 bits."""
_U16_MAX = (1 << 16) - 1
_IS_U64 = 0xCF
"""msgpack: a number of 64 bits follows."""


def _encode_lone(message: Message) -> bytes | None:
    """Encode a packet of one message; None if it is no ping or ack, or has a number that takes fewer bytes."""
    if type(message) is Ping and message.number > _U16_MAX:
        return _LONE_PING.pack(_PING_HEAD, message.number)
    if type(message) is Ack and message.number > _U16_MAX and (message.view_hash or 0) > U32_MAX:
        return _LONE_ACK.pack(_ACK_HEAD, message.number, _IS_U64, message.view_hash)
    return None


def _decode_lone(payload: bytes) -> Message | None:
    """Return the ping or ack that is alone in a packet; None if it is any other packet."""
    if len(payload) == _LONE_PING.size and payload.startswith(_PING_HEAD):
        return Ping(_LONE_PING.unpack(payload)[1])
    if len(payload) == _LONE_ACK.size and payload.startswith(_ACK_HEAD) and payload[8] == _IS_U64:
        _, number, _, view_hash = _LONE_ACK.unpack(payload)
        return Ack(number, view_hash)
    return None


def encode_packet(packet: Packet) -> bytes:
    """Encode what one datagram carries, claims last."""
    if len(packet.messages) == 1 and not packet.claims and (lone := _encode_lone(packet.messages[0])) is not None:
        return lone
    items: list[object] = [encode_message(message) for message in packet.messages]
    items += [encode_claim(claim) for claim in packet.claims]
    return pack(items)


def decode_packet(payload: bytes, open_statement: OpenStatement) -> Packet:
    """Read what one datagram carries.

    Raises:
        MalformedMessage: anything out of type or bound; nothing of the packet is to be used.
    """
    if len(payload) <= _LONE_ACK.size and (lone := _decode_lone(payload)) is not None:
        return Packet((lone,))
    items = unpack(payload, PACKET_ITEM_MAX)
    if type(items) is not tuple:
        raise MalformedMessage("a packet is not an array")
    messages: list[Message] = []
    claims: list[Claim] = []
    for item in items:
        if type(item) is tuple and item and type(item[0]) is int:
            messages.append(_read_message(item))
        else:
            claim = _read_claim(item, open_statement)
            if claim is not None:
                claims.append(claim)
    return Packet(tuple(messages), tuple(claims))


def _read_claim(item: Any, open_statement: OpenStatement) -> Claim | None:
    age_s = 0
    if type(item) is tuple:
        item, age = take_fields(item, "claim", 2)
        age_s = take_int(age, "age", AGE_S_MAX)
    statement = open_statement(take_blob(item, "statement", CLAIM_SIZE_MAX))
    return None if statement is None else Claim(statement, age_s)


def _raw_size(item: Any) -> int:
    """Return how many bytes of a statement an item holds; what is none is refused when it is read."""
    raw = item[0] if type(item) is tuple and item else item
    return len(raw) if type(raw) is bytes else 0


def _is_record(item: Any) -> bool:
    raw = item[0] if type(item) is tuple and item else item
    return type(raw) is bytes and raw[SIGNATURE_SIZE : SIGNATURE_SIZE + 1] == bytes((KIND_RECORD,))


def _read_message(item: tuple[Any, ...]) -> Message:
    kind = item[0]
    if kind == PING:  # before the table, as these two are nearly all there are
        _, number = take_fields(item, "ping", 2)
        return Ping(_u32(number))
    if kind == ACK:
        _, number, *hashes = take_fields(item, "ack", 2 if len(item) < 3 else 3)
        return Ack(_u32(number), None if not hashes or hashes[0] is None else _u64(hashes[0]))
    read = _PACKET_READERS.get(kind)
    return _read_unknown(kind) if read is None else read(item)


def _read_ping_req(item: tuple[Any, ...]) -> Message:
    _, number, target, budget_ms = take_fields(item, "ping-req", 4)
    return PingReq(_u32(number), _id(target), take_int(budget_ms, "budget", BUDGET_MS_MAX))


def _read_record_req(item: tuple[Any, ...]) -> Message:
    _, target, incarnation = take_fields(item, "record-req", 3)
    return RecordReq(_id(target), _incarnation(incarnation))


def _read_nack(item: tuple[Any, ...]) -> Message:
    _, number = take_fields(item, "nack", 2)
    return Nack(_u32(number))


def _read_forgotten(item: tuple[Any, ...]) -> Message:
    _, subject, incarnation = take_fields(item, "forgotten", 3)
    return Forgotten(_id(subject), _incarnation(incarnation))


def _read_no_seat(item: tuple[Any, ...]) -> Message:
    _, winner = take_fields(item, "no seat", 2)
    return NoSeat(_id(winner))


def _read_twin_ping(item: tuple[Any, ...]) -> Message:
    _, number, begun, start, host, port = take_fields(item, "twin ping", 6)
    address = Address(take_host(host), take_int(port, "port", PORT_MAX, 1))
    return TwinPing(_u32(number), Process(_incarnation(begun), _u64(start)), address)


def _read_keys_shown(item: tuple[Any, ...]) -> Message:
    _, ids, view_hash = take_fields(item, "keys shown", 3)
    take_blob(ids, "key ids", KEYS_SHOWN_MAX * KEY_ID_SIZE)
    if len(ids) % KEY_ID_SIZE:
        raise MalformedMessage(f"key ids are not {KEY_ID_SIZE} bytes each")
    return KeysShown(tuple(ids[at : at + KEY_ID_SIZE] for at in range(0, len(ids), KEY_ID_SIZE)), _u64(view_hash))


_PACKET_READERS: dict[int, Callable[[tuple[Any, ...]], Message]] = {
    PING_REQ: _read_ping_req,
    RECORD_REQ: _read_record_req,
    NACK: _read_nack,
    FORGOTTEN: _read_forgotten,
    SHOW_KEYS: lambda _: ShowKeys(),
    NO_SEAT: _read_no_seat,
    TWIN_PING: _read_twin_ping,
    KEYS_SHOWN: _read_keys_shown,
}


def encode_stream_message(message: StreamMessage) -> bytes:
    """Encode one message of a stream."""
    return pack(_stream_fields(message))


def _stream_fields(message: StreamMessage) -> tuple[object, ...]:  # noqa: PLR0911  # one for each kind
    match message:
        case StreamPing(number):
            return (STREAM_PING, number)
        case StreamPong(number, view_hash):
            return (STREAM_PONG, number, view_hash)
        case Join(record):
            return (JOIN, encode_claim(record))
        case JoinAnswer(record, datagrams_reach):
            return (JOIN_ANSWER, encode_claim(record), datagrams_reach)
        case SyncRoot(view_digest, keyring_digest):
            return (SYNC_ROOT, view_digest, keyring_digest)
        case SyncBuckets(digests, keyring_digest):
            return (SYNC_BUCKETS, digests, keyring_digest)
        case SyncSummaries(buckets, after, until, summaries):
            flat = [(s.topic, s.id, s.version, s.mark) for s in summaries]
            return (SYNC_SUMMARIES, buckets, after, until, flat)
        case SyncClaims(claims, wanted, forgotten, last):
            return (SYNC_CLAIMS, [encode_claim(c) for c in claims], wanted, forgotten, last)
        case SyncEnd():
            return (SYNC_END,)
        case KeyringOffer(changes):
            return (KEYRING_OFFER, [change.raw for change in changes])
        case Unknown(kind):
            return (kind,)
    assert_never(message)


def decode_stream_message(data: bytes, open_statement: OpenStatement) -> StreamMessage:
    """Read one message of a stream.

    Raises:
        MalformedMessage: anything out of type or bound.
    """
    if len(data) > STREAM_MESSAGE_SIZE_MAX:
        raise MalformedMessage(f"a message of {len(data)} bytes, at most {STREAM_MESSAGE_SIZE_MAX}")
    item = unpack(data)
    if type(item) is not tuple or not item or type(item[0]) is not int:
        raise MalformedMessage("a stream message is not an array that begins with its kind")
    read = _STREAM_READERS.get(item[0])
    if read is None:
        return _read_unknown(item[0])
    return read(item, open_statement)


def _read_stream_ping(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, number = take_fields(item, "stream ping", 2)
    return StreamPing(_u32(number))


def _read_stream_pong(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, number, view_hash = take_fields(item, "stream pong", 3)
    return StreamPong(_u32(number), _u64(view_hash))


def _read_join(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, record = take_fields(item, "join", 2)
    return Join(_record_claim(record, open_statement))


def _read_join_answer(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, record, reach = take_fields(item, "join answer", 3)
    return JoinAnswer(_record_claim(record, open_statement), take_bool(reach, "reach"))


def _record_claim(item: Any, open_statement: OpenStatement) -> Claim:
    claim = _read_claim(item, open_statement)
    if claim is None:
        raise MalformedMessage("a join without a record")
    return claim


def _read_sync_root(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, view, keyring = take_fields(item, "sync root", 3)
    return SyncRoot(take_bytes(view, "view digest", DIGEST_SIZE), take_bytes(keyring, "keyring digest", DIGEST_SIZE))


def _read_sync_buckets(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, digests, keyring = take_fields(item, "sync buckets", 3)
    return SyncBuckets(
        take_bytes(digests, "bucket digests", BUCKETS_SIZE), take_bytes(keyring, "keyring digest", DIGEST_SIZE)
    )


def _read_sync_summaries(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    _, buckets, after, until, flat = take_fields(item, "sync summaries", 5)
    if type(flat) is not tuple or len(flat) > SUMMARIES_MAX:
        raise MalformedMessage(f"summaries are not an array of at most {SUMMARIES_MAX}")
    summaries = []
    for entry in flat:
        topic, id_, version, mark = take_fields(entry, "summary", 4)
        summaries.append(Summary(_topic(topic), _id(id_), _incarnation(version), take_bytes(mark, "mark", DIGEST_SIZE)))
    return SyncSummaries(
        take_blob(buckets, "buckets", BUCKET_COUNT),
        take_blob(after, "place", PLACE_SIZE),
        take_blob(until, "place", PLACE_SIZE),
        tuple(summaries),
    )


def _read_sync_claims(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, raw_claims, wanted, forgotten, last = take_fields(item, "sync claims", 5)
    if type(raw_claims) is not tuple or len(raw_claims) > CLAIMS_MAX:
        raise MalformedMessage(f"claims are not an array of at most {CLAIMS_MAX}")
    if sum(map(_raw_size, raw_claims)) > CLAIMS_SIZE_MAX:
        raise MalformedMessage(f"claims of over {CLAIMS_SIZE_MAX} bytes")
    for name, value in (("wanted", wanted), ("forgotten", forgotten)):
        if type(value) is not tuple or len(value) > WANTED_MAX:
            raise MalformedMessage(f"{name} is not an array of at most {WANTED_MAX}")
    # records first: accusations can be checked only with the keys of their authors
    order = sorted(range(len(raw_claims)), key=lambda place: not _is_record(raw_claims[place]))
    claims = {place: _read_claim(raw_claims[place], open_statement) for place in order}
    gone = []
    for entry in forgotten:
        id_, incarnation, age = take_fields(entry, "forgotten", 3)
        gone.append((_id(id_), _incarnation(incarnation), take_int(age, "age", AGE_S_MAX)))
    return SyncClaims(
        tuple(claim for _, claim in sorted(claims.items()) if claim is not None),
        tuple(_sync_key(value) for value in wanted),
        tuple(gone),
        take_bool(last, "last"),
    )


def _read_sync_end(item: tuple[Any, ...], _: OpenStatement) -> StreamMessage:
    take_fields(item, "sync end", 1)
    return SyncEnd()


def _read_keyring_offer(item: tuple[Any, ...], open_statement: OpenStatement) -> StreamMessage:
    _, raw_changes = take_fields(item, "keyring offer", 2)
    if type(raw_changes) is not tuple or len(raw_changes) > KEY_CHANGES_MAX:
        raise MalformedMessage(f"changes of keys are not an array of at most {KEY_CHANGES_MAX}")
    changes = [open_statement(take_blob(raw, "statement", CLAIM_SIZE_MAX)) for raw in raw_changes]
    if not all(change is None or isinstance(change, KeyChange) for change in changes):
        raise MalformedMessage("a keyring offer with a statement of another kind")
    return KeyringOffer(tuple(change for change in changes if isinstance(change, KeyChange)))


_STREAM_READERS: dict[int, Callable[[tuple[Any, ...], OpenStatement], StreamMessage]] = {
    STREAM_PING: _read_stream_ping,
    STREAM_PONG: _read_stream_pong,
    JOIN: _read_join,
    JOIN_ANSWER: _read_join_answer,
    SYNC_ROOT: _read_sync_root,
    SYNC_BUCKETS: _read_sync_buckets,
    SYNC_SUMMARIES: _read_sync_summaries,
    SYNC_CLAIMS: _read_sync_claims,
    SYNC_END: _read_sync_end,
    KEYRING_OFFER: _read_keyring_offer,
}


def _read_unknown(kind: int) -> Unknown:
    """Return a message of a later version; one that is known elsewhere is malformed here."""
    if kind in (PING, ACK) or kind in _PACKET_READERS or kind in _STREAM_READERS:
        raise MalformedMessage(f"message kind {kind} in the wrong place")
    return Unknown(take_int(kind, "message kind", KIND_MAX, 1))


def _topic(value: Any) -> Topic:
    return Topic(take_int(value, "topic", max(Topic)))


def _sync_key(value: Any) -> SyncKey:
    topic, id_ = take_fields(value, "wanted", 2)
    return _topic(topic), _id(id_)


def _u32(value: Any) -> int:
    return take_int(value, "number", U32_MAX)


def _u64(value: Any) -> int:
    return take_int(value, "hash", U64_MAX)


def _id(value: Any) -> MemberId:
    return MemberId(take_bytes(value, "member id", ULID_SIZE))


def _incarnation(value: Any) -> int:
    return take_int(value, "incarnation", INCARNATION_MAX)
