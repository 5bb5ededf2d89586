"""The events of the event stream and the history."""

from collections.abc import Sequence
from typing import Literal, NotRequired, TypedDict

from shoal.api.answers.members import InMaintenanceAnswer
from shoal.api.answers.times import Moment
from shoal.api.event_types import CheckFields, ServiceFields
from shoal.protocol.status import Status


class EventHeader(TypedDict):
    """The fields that all events have."""

    index: int
    time: Moment


class EventAnswer(EventHeader):
    """One membership change."""

    event: str
    """`member-join`, `-suspect`, `-failed`, `-alive`, `-leave`, `-restart`, `-update`, `-conflict` or `-reap`."""
    id: str
    name: str
    address: str
    incarnation: int
    status: Status | None
    """Null if the member was removed from the list."""


class ServiceEventAnswer(EventHeader, ServiceFields):
    """One change to a service instance, anywhere in the cluster."""

    event: str
    """`service-register`, `service-update` or `service-deregister`."""


class CheckEventAnswer(EventHeader, CheckFields):
    """One change to the status of a check, anywhere in the cluster."""

    event: str
    """`check-status`."""
    maintenance: NotRequired[InMaintenanceAnswer | None]
    """Present if the check marks maintenance, which has ended if `status` is null."""


class FiredAnswer(TypedDict):
    """A user event that has been fired."""

    id: str
    """A UUID, which is the same on every member."""
    name: str
    ltime: int
    """The Lamport time, which is above that of every event that the sender had seen."""
    sender: str
    """The name of the member that fired the event."""
    sender_id: str


class UserEventAnswer(EventHeader, FiredAnswer):
    """A user event. `time` is when this node delivered it."""

    event: Literal["user-event"]
    payload: bytes
    coalesce: bool


class EventsLostAnswer(EventHeader):
    """A report of user events that this node can no longer get."""

    event: Literal["user-lost"]
    sender: str
    sender_id: str
    count: int


AnyEventAnswer = EventAnswer | ServiceEventAnswer | CheckEventAnswer | UserEventAnswer | EventsLostAnswer


class HistoryAnswer(TypedDict):
    """The changes since a time, oldest first."""

    whole_since: Moment
    """The history is complete from this time on. Earlier changes predate the node's start or were discarded."""
    index: int
    """Start an event stream at this index to receive every later change."""
    events: Sequence[EventAnswer]
