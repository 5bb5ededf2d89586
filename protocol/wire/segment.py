"""Segments, the signed units of a sender's event log, and the four messages that spread and repair them.

A segment is laid out like a statement, `signature || kind || body`, but travels only in a `SegmentPush`. Its data is an
array of small events, or one part of an array that holds a single large event. Every segment fits in one datagram.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, assert_never

import msgspec

from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import (
    U63_MAX,
    U64_MAX,
    expect_array,
    expect_blob,
    expect_bool,
    expect_fields,
    expect_id,
    expect_int,
    pack,
    unpack,
)
from shoal.protocol.wire.statement import KIND_SEGMENT, SIGNATURE_SIZE

SEGMENT_KINDS = tuple(range(26, 30))
SEGMENT_PUSH, SEGMENT_REQUEST, LOG_HASH, LOG_HEADS = SEGMENT_KINDS

SEGMENT_DATA_MAX = 1_100
SEGMENT_SIZE_MAX = 1_240
"""The encoded size including the signature. With its push, it fits in a payload of 1,300 bytes."""
SEGMENT_EVENTS_MAX = 128
PARTS_MAX = 16
"""The segments of one event. The largest name, payload and filter together take 13."""
POSITION_MAX = 1 << 48
"""The largest segment index or event number. A million events per second would take nine years to reach it."""
AGE_MS_MAX = (1 << 32) - 1
"""Older ages, above 49 days, are sent as this."""
REQUEST_SEGMENTS_MAX = 32
HEADS_MAX = 18
"""Heads per message. Each takes at most 65 bytes."""


@dataclass(frozen=True, slots=True)
class Segment:
    """A signed piece of the event log of one run."""

    raw: bytes
    sender: MemberId
    run: int
    index: int
    """Counts the segments of the run, from 0."""
    first: int
    """The number of the first event that it holds, in whole or in part."""
    count: int
    """The events that end in it. It is 0 in all but the last part of a large event."""
    part: int
    """How many earlier segments hold parts of its event."""
    data: bytes

    @property
    def last(self) -> int:
        """The number of the last event that is complete with this segment."""
        return self.first + self.count - 1


class SegmentPush(msgspec.Struct, frozen=True):
    """A verified segment, and how long ago it was signed according to the member that sends it."""

    segment: Segment
    age_ms: int = 0
    relay_until: MemberId | None = None
    """If set, the receiver relays the segment to the members between itself and this ID on the ring of IDs."""


class SegmentRequest(msgspec.Struct, frozen=True):
    """Asks for segments of a run. A receiver that lacks the first of them also responds with its head."""

    sender: MemberId
    run: int
    indexes: tuple[int, ...]


class LogHash(msgspec.Struct, frozen=True):
    """A hash of how far the sender has read each run. A receiver with another hash responds with its heads."""

    hash: int


class Head(NamedTuple):
    """What a member has of one run: it has read up to `end`, and stores the segments from `floor` up to there."""

    sender: MemberId
    run: int
    end: int
    age_ms: int
    """The age of the newest segment."""
    floor: int
    floor_number: int
    """The last event that is complete below the floor."""
    floor_age_ms: int
    """The age of the segment just below the floor."""


class LogHeads(msgspec.Struct, frozen=True):
    """Some of the sender's heads."""

    heads: tuple[Head, ...]
    wants_reply: bool = False


SegmentMessage = SegmentPush | SegmentRequest | LogHash | LogHeads
OpenSegment = Callable[[bytes], Segment | None]
"""Verifies a segment's raw bytes. Returns None if the signer is unknown; the decoder then skips the push."""


def encode_segment(sender: MemberId, run: int, index: int, first: int, count: int, part: int, data: bytes) -> bytes:
    """Return the kind and body of a segment, ready to be signed."""
    return bytes((KIND_SEGMENT,)) + pack((sender, run, index, first, count, part, data))


def decode_segment(raw: bytes) -> Segment:
    """Read a segment's bytes without checking its signature or decoding its events.

    Raises:
        MalformedMessage: the data is not a segment, or a field is invalid.
    """
    if not SIGNATURE_SIZE < len(raw) <= SEGMENT_SIZE_MAX or raw[SIGNATURE_SIZE] != KIND_SEGMENT:
        raise MalformedMessage(f"expected a segment of at most {SEGMENT_SIZE_MAX} bytes")
    sender, run, index, first, count, part, data = expect_fields(unpack(raw[SIGNATURE_SIZE + 1 :], 64), "segment", 7)
    return Segment(
        raw,
        expect_id(sender),
        expect_int(run, "run", U63_MAX),
        _position(index),
        expect_int(first, "event number", POSITION_MAX, 1),
        expect_int(count, "event count", 1 if part else SEGMENT_EVENTS_MAX),
        expect_int(part, "part", min(index, PARTS_MAX - 1)),
        expect_blob(data, "segment data", SEGMENT_DATA_MAX),
    )


def encode_segment_message(message: SegmentMessage) -> tuple[object, ...]:
    """Return a message as an item of a packet's array."""
    match message:
        case SegmentPush(segment, age_ms, relay_until):
            return (SEGMENT_PUSH, segment.raw, age_ms, relay_until)
        case SegmentRequest(sender, run, indexes):
            return (SEGMENT_REQUEST, sender, run, indexes)
        case LogHash(hash):
            return (LOG_HASH, hash)
        case LogHeads(heads, wants_reply):
            return (LOG_HEADS, heads, wants_reply)
    assert_never(message)


def read_segment_message(item: tuple[Any, ...], open_segment: OpenSegment | None) -> SegmentMessage | None:
    """Decode a message of one of the `SEGMENT_KINDS`. Return None for a push that cannot be verified."""
    if item[0] == SEGMENT_PUSH:
        _, raw, age_ms, until = expect_fields(item, "segment push", 4)
        raw, age_ms = expect_blob(raw, "segment", SEGMENT_SIZE_MAX), _age(age_ms)
        until = None if until is None else expect_id(until)
        segment = None if open_segment is None else open_segment(raw)
        return None if segment is None else SegmentPush(segment, age_ms, until)
    if item[0] == SEGMENT_REQUEST:
        _, sender, run, indexes = expect_fields(item, "segment request", 4)
        if type(indexes) is not tuple or not 1 <= len(indexes) <= REQUEST_SEGMENTS_MAX:
            raise MalformedMessage(f"a request must ask for 1 to {REQUEST_SEGMENTS_MAX} segments")
        return SegmentRequest(expect_id(sender), expect_int(run, "run", U63_MAX), tuple(map(_position, indexes)))
    if item[0] == LOG_HASH:
        return LogHash(expect_int(expect_fields(item, "log hash", 2)[1], "hash", U64_MAX))
    _, heads, wants_reply = expect_fields(item, "log heads", 3)
    expect_array(heads, "log heads", HEADS_MAX)
    return LogHeads(tuple(map(_read_head, heads)), expect_bool(wants_reply, "wants_reply"))


def _read_head(item: Any) -> Head:
    sender, run, end, age_ms, floor, floor_number, floor_age_ms = expect_fields(item, "head", 7)
    return Head(
        expect_id(sender),
        expect_int(run, "run", U63_MAX),
        _position(end),
        _age(age_ms),
        expect_int(floor, "floor", end),
        _position(floor_number),
        _age(floor_age_ms),
    )


def _position(value: Any) -> int:
    return expect_int(value, "log position", POSITION_MAX)


def _age(value: Any) -> int:
    return expect_int(value, "age", AGE_MS_MAX)
