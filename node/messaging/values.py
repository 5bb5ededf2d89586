"""The values and exceptions of messaging. Members are given by name, and by ID as a ULID string."""

from dataclasses import dataclass

from shoal.node.events.event import EventsLost, UserEvent
from shoal.protocol.error import Backpressure, InvalidRequest
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.user_event import EventFilter

__all__ = [
    "Backpressure", "EventFilter", "EventsLost", "Message", "QueryAck", "QueryClosed", "QueryResponse",
    "QueryResult", "QuerySummary", "SendFailed", "TooManyQueries", "UnknownMember", "UnsupportedMember", "UserEvent",
]  # fmt: skip


@dataclass(frozen=True, slots=True)
class QueryAck:
    """A member has received the query."""

    member: str
    member_id: str


@dataclass(frozen=True, slots=True)
class QueryResponse:
    """A member's response to the query."""

    member: str
    member_id: str
    payload: bytes


@dataclass(frozen=True, slots=True)
class QuerySummary:
    """The last result of a query. Each addressed member is named in exactly one field."""

    responded: tuple[str, ...] = ()
    declined: tuple[str, ...] = ()
    """Members that finished without a response: they have no responder, or all of their responders declined."""
    unfinished: tuple[str, ...] = ()
    """Members that did not finish in time, and names in `nodes` that belong to no live member."""
    unsupported: tuple[str, ...] = ()
    """Members that run a version without queries."""

    @property
    def no_response(self) -> tuple[str, ...]:
        """All addressed members that did not respond, sorted."""
        return tuple(sorted((*self.declined, *self.unfinished, *self.unsupported)))


QueryResult = QueryAck | QueryResponse | QuerySummary


@dataclass(frozen=True, slots=True)
class Message:
    """A direct message from a member."""

    sender: str
    sender_id: str
    payload: bytes


class SendFailed(Exception):
    """A direct message was not acknowledged. After a timeout, it may still have been delivered.

    `code` names the reason for programs, such as "timeout" or "receiver_full".
    """

    def __init__(self, message: str, code: str = "") -> None:
        super().__init__(message)
        self.code = code


class UnknownMember(SendFailed):
    """No live member has that name or ID."""


class UnsupportedMember(SendFailed):
    """The member runs a version without direct messages."""


class TooManyQueries(Exception):
    """This node has reached its limit of open queries or responders. Try again when one has ended."""


class QueryClosed(Exception):
    """The query accepts no response: this node has already finished it, or its deadline has passed."""


def identify(membership: Membership, id: MemberId) -> tuple[str, str]:
    """Return a member's name and formatted ID. The ID stands in for the name of a member that is no longer listed."""
    member = membership.get(id)
    text = format_ulid(id)
    return text if member is None else membership.shown_name(member), text


def as_payload(payload: object) -> bytes:
    """Return an immutable copy of a caller's payload. Raise InvalidRequest unless it is bytes-like."""
    if not isinstance(payload, bytes | bytearray | memoryview):
        raise InvalidRequest(f"a payload must be bytes, not {type(payload).__name__}")
    return bytes(payload)


def check_seconds(what: str, value: object, maximum: float) -> None:
    """Raise InvalidRequest unless a value is a positive number of seconds, at most `maximum`."""
    if not isinstance(value, int | float) or not 0 < value <= maximum:
        raise InvalidRequest(f"{what} must be more than 0 and at most {maximum:g} seconds, not {value!r}")
