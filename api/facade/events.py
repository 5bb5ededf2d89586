"""Member events."""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from shoal.node.events.bus import RING_MAX
from shoal.node.events.event import Event as LoggedChange
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.ulid import format_ulid


@dataclass(frozen=True, slots=True, eq=False)
class Event:
    """One change of the member list, numbered; one equals only itself, so that caches of it are quick."""

    index: int
    """Grows by at least 1 with each event of this process, and begins above those of earlier runs."""
    at: float
    event: str
    """`member-join`, `-suspect`, `-failed`, `-leave`, `-restart`, `-update`, `-conflict` or `-reap`."""
    member_id: str
    name: str
    address: Address
    incarnation: int
    status: Status | None
    """None: the member is off the list."""


@dataclass(frozen=True, slots=True)
class EventBatch:
    """Events after an index, oldest first."""

    events: tuple[Event, ...]
    gap: bool = False
    """Some events before these are lost: the ring has moved on, or the index is of another ring."""


@dataclass(frozen=True, slots=True)
class History:
    """The events since a time, oldest first."""

    events: Iterable[Event]
    """To be read once."""
    whole_since: float
    """Since when none is missing, unix seconds."""


@lru_cache(RING_MAX)
def read_event(entry: LoggedChange) -> Event:
    """Convert an entry of the log."""
    change = entry.change
    return Event(
        index=entry.index,
        at=entry.at,
        event=change.kind.value,
        member_id=format_ulid(change.id),
        name=change.name,
        address=change.address,
        incarnation=change.incarnation,
        status=None if change.kind is ChangeKind.REAP else change.status,
    )
