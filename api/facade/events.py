"""The event types for front ends, which read the node's bus through `Facade.events`."""

from shoal.node.events.bus import RING_MAX, EventBus
from shoal.node.events.event import (
    MEMBERS,
    USER,
    CheckChange,
    Event,
    EventKind,
    EventsLost,
    Kinds,
    ServiceChange,
    UserEvent,
    parse_kinds,
)
from shoal.protocol.swim.effects import ChangeKind

__all__ = [
    "MEMBERS",
    "RING_MAX",
    "USER",
    "ChangeKind",
    "CheckChange",
    "Event",
    "EventBus",
    "EventKind",
    "EventsLost",
    "Kinds",
    "ServiceChange",
    "UserEvent",
    "parse_kinds",
]  # fmt: skip
