"""The event family. An `Event` adds an index and a time to a user event, or to a change in the cluster.

Every change has a `kind` whose value is the event's name in logs and streams, such as `service-register`.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum, StrEnum
from typing import ClassVar

from shoal.node.arguments import (
    as_texts,
)
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Change
from shoal.protocol.wire.user_event import NO_FILTER, EventFilter


class EventKind(StrEnum):
    """What an event is about. Readers select events by kind."""

    MEMBER = "member"
    SERVICE = "service"
    CHECK = "check"
    USER = "user"


Kinds = frozenset[EventKind]
MEMBERS: Kinds = frozenset({EventKind.MEMBER})
"""What a reader gets by default."""
CATALOG: Kinds = frozenset({EventKind.SERVICE, EventKind.CHECK})
USER: Kinds = frozenset({EventKind.USER})


def parse_kinds(names: str | Iterable[str]) -> Kinds:
    """Parse event kinds. Each string is one name, or several separated by commas.

    Raises:
        InvalidRequest: a name is unknown, or none was given.
    """
    text = ",".join(as_texts("kinds", names))
    try:
        return frozenset(EventKind(name.strip()) for name in text.split(","))
    except ValueError:
        raise InvalidRequest(f"unknown event kind in {text[:80]!r}: choose from {', '.join(EventKind)}") from None


class ServiceChangeKind(str, Enum):  # noqa: UP042  # StrEnum would change what programs print
    """What happened to a service instance."""

    REGISTERED = "service-register"
    UPDATED = "service-update"
    DEREGISTERED = "service-deregister"


class CheckChangeKind(str, Enum):  # noqa: UP042  # StrEnum would change what programs print
    """What happened to a check."""

    STATUS = "check-status"


@dataclass(frozen=True, slots=True)
class ServiceChange:
    """A service instance appeared in the catalog, changed, or disappeared. `node` is the name of its node."""

    kind: ServiceChangeKind
    node_id: str
    node: str
    service: Service
    """After a deregistration, its last version."""
    datacenter: str = ""
    """The lowercase datacenter of an external node, whose name is unique only there. Empty for a member."""


@dataclass(frozen=True, slots=True)
class CheckChange:
    """A check appeared in the catalog, changed its status, or disappeared. New output alone is not an event."""

    kind: ClassVar[CheckChangeKind] = CheckChangeKind.STATUS
    node_id: str
    node: str
    service: Service | None
    """None for a node check, or if the service is not listed."""
    check: Check
    """After a removal, its last version."""
    previous: CheckStatus | None
    """None if the check is new."""
    status: CheckStatus | None
    """None if the check was removed."""
    datacenter: str = ""
    """The lowercase datacenter of an external node, whose name is unique only there. Empty for a member."""


class UserChangeKind(Enum):
    """What an entry of the kind "user" holds."""

    EVENT = "user-event"
    LOST = "user-lost"


@dataclass(frozen=True, slots=True)
class UserEvent:
    """An event that a member fired. `sender` is that member's name, and `sender_id` its authenticated ID."""

    kind: ClassVar[UserChangeKind] = UserChangeKind.EVENT
    id: str
    """Has the form of a UUID, and is the same on all members."""
    name: str
    payload: bytes
    sender: str
    sender_id: str
    ltime: int
    """The Lamport time: higher than that of every event that the sender had seen."""
    coalesce: bool = False
    filter: EventFilter = NO_FILTER


@dataclass(frozen=True, slots=True)
class EventsLost:
    """Stands in for `count` user events that cannot be delivered. `sender` is empty if the reader was too slow."""

    kind: ClassVar[UserChangeKind] = UserChangeKind.LOST
    count: int
    sender: str = ""
    sender_id: str = ""
    reason: str = ""


AnyChange = Change | ServiceChange | CheckChange | UserEvent | EventsLost
KIND_OF: dict[type[AnyChange], EventKind] = {
    Change: EventKind.MEMBER,
    ServiceChange: EventKind.SERVICE,
    CheckChange: EventKind.CHECK,
    UserEvent: EventKind.USER,
    EventsLost: EventKind.USER,
}


@dataclass(frozen=True, slots=True, eq=False)
class Event:
    """One change in the history. Events compare by identity, which makes them cheap cache keys."""

    index: int
    """Increases with each event of any kind."""
    at: float
    """Unix time in seconds."""
    change: AnyChange


@dataclass(frozen=True, slots=True)
class ChangeBatch:
    """Consecutive events, oldest first."""

    entries: tuple[Event, ...]
    gap: bool
    """Whether the reader missed events that are no longer in the history. It should read the current state again."""
