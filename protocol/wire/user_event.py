"""The encoding of user events inside the segments that carry them. See `segment`."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import (
    U63_MAX,
    expect_any_text,
    expect_blob,
    expect_bool,
    expect_fields,
    expect_int,
    expect_text,
    expect_tuple,
    pack,
    unpack,
)

EVENT_NAME_LENGTH_MAX = 255
EVENT_PAYLOAD_SIZE_MAX = 8_192
EVENT_FILTER_SIZE_MAX = 4_096
"""The encoded size of a filter, in bytes."""
FILTER_ITEMS_MAX = 256
"""The names, or the tags, in one filter."""


@dataclass(frozen=True, slots=True)
class EventFilter:
    """Selects the members that show an event to their readers. Every condition that is not empty must match.

    Each receiver's node layer evaluates it. The engine only carries it.
    """

    nodes: tuple[str, ...] = ()
    """Member names."""
    tags: tuple[tuple[str, str], ...] = ()
    """Pairs of a tag's key and a regular expression for its value."""
    node: str = ""
    """A regular expression for the member's name."""
    service: str = ""
    """A regular expression for the name of one of the member's services."""
    service_tag: str = ""
    """A regular expression for a tag of that service."""


NO_FILTER = EventFilter()


class EventBody(NamedTuple):
    """The fields of an event that its segment does not already give."""

    ltime: int
    name: str
    payload: bytes
    coalesce: bool
    filter: EventFilter


def encode_event(event: EventBody) -> bytes:
    """Encode an event as `[ltime, name, payload, coalesce, filter]`, where an empty filter is nil.

    Raises:
        MalformedMessage: receivers would reject the event. The text says which limit it exceeds.
    """
    try:
        fields = (*event[:-1], None if event.filter == NO_FILTER else _filter_fields(event.filter))
        _read_event(fields)
        return pack(fields)
    except UnicodeEncodeError:
        raise MalformedMessage("an event's name and filter must be valid Unicode") from None


def _filter_fields(filter: EventFilter) -> tuple[object, ...]:
    """Unlike `astuple`, this copies nothing, because the sizes have not been checked yet."""
    return filter.nodes, filter.tags, filter.node, filter.service, filter.service_tag


def join_events(encoded: Sequence[bytes]) -> bytes:
    """Return the msgpack array of events that are already encoded."""
    return pack([None] * len(encoded))[: -len(encoded)] + b"".join(encoded)


def decode_events(data: bytes, count: int) -> list[EventBody]:
    """Decode an array of exactly `count` events.

    Raises:
        MalformedMessage: the data is anything else.
    """
    return [_read_event(item) for item in expect_tuple(unpack(data, FILTER_ITEMS_MAX), "events", count)]


def _read_event(item: Any) -> EventBody:
    ltime, name, payload, coalesce, filter = expect_fields(item, "event", 5)
    if type(payload) is bytes and len(payload) > EVENT_PAYLOAD_SIZE_MAX:
        raise MalformedMessage(
            f"event payload is too large: {len(payload):,} bytes (the limit is {EVENT_PAYLOAD_SIZE_MAX:,})"
        )
    if not expect_text(name, "the event name", EVENT_NAME_LENGTH_MAX):
        raise MalformedMessage("the event name is empty")
    return EventBody(
        expect_int(ltime, "Lamport time", U63_MAX),
        name,
        expect_blob(payload, "the event payload", EVENT_PAYLOAD_SIZE_MAX),
        expect_bool(coalesce, "coalesce"),
        NO_FILTER if filter is None else _read_filter(filter),
    )


def _read_filter(item: Any) -> EventFilter:
    nodes, tags, node, service, service_tag = fields = expect_fields(item, "the event filter", 5)
    if any(type(items) is not tuple or len(items) > FILTER_ITEMS_MAX for items in (nodes, tags)):
        raise MalformedMessage(f"an event filter is limited to {FILTER_ITEMS_MAX} nodes and {FILTER_ITEMS_MAX} tags")
    pairs = [part for pair in tags for part in expect_tuple(pair, "a tag filter", 2)]
    for text in (*nodes, *pairs, node, service, service_tag):
        expect_any_text(text, "a part of the event filter", EVENT_FILTER_SIZE_MAX)
    if (size := len(pack(fields))) > EVENT_FILTER_SIZE_MAX:
        raise MalformedMessage(f"event filter is too large: {size:,} bytes (the limit is {EVENT_FILTER_SIZE_MAX:,})")
    return EventFilter(*fields)
