"""User events as the driver sees them: the values, and the effects that deliver them."""

from dataclasses import dataclass

import msgspec

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.user_event import NO_FILTER, EventFilter

__all__ = ["NO_FILTER", "Cursor", "CursorDropped", "EventFilter", "EventsDelivered", "EventsLost", "UserEvent"]


@dataclass(frozen=True, slots=True)
class UserEvent:
    """An event that a member fired. `sender`, `run` and `number` identify it."""

    sender: MemberId
    run: int
    """Identifies one start of the sender's process: 63 random bits."""
    number: int
    """Counts the events of the run, from 1."""
    ltime: int
    """The Lamport time: above that of every event that the sender had seen."""
    name: str
    payload: bytes
    filter: EventFilter = NO_FILTER
    coalesce: bool = False


@dataclass(frozen=True, slots=True)
class Cursor:
    """How far this node has read one run. It replaces the stored cursor with the same `sender` and `run`."""

    sender: MemberId
    run: int
    segment: int
    """The index of the segment at which reading resumes."""
    number: int
    """The last event that was delivered, skipped or reported as lost."""
    ltime: int
    """This node's Lamport time, so that it does not go backward after a restart."""


class EventsDelivered(msgspec.Struct, frozen=True):
    """Store the cursor, then hand the events to readers. They are consecutive events of one run.

    `events` is empty if the cursor only moved past events that were fired before this node joined.
    """

    events: tuple[UserEvent, ...]
    cursor: Cursor


@dataclass(frozen=True, slots=True)
class EventsLost:
    """Store the cursor, then tell readers that no member can supply the `count` events up to `cursor.number`."""

    sender: MemberId
    run: int
    count: int
    cursor: Cursor


class CursorDropped(msgspec.Struct, frozen=True):
    """Delete a stored cursor. Its run ended so long ago that no member offers its events."""

    sender: MemberId
    run: int
