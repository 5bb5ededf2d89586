"""Responses about user events, queries and direct messages."""

from collections.abc import Sequence
from typing import Literal, NotRequired, TypedDict

from shoal.api.answers.events import UserEventAnswer


class UserEventsAnswer(TypedDict):
    """Recent user events, oldest first."""

    index: int
    """Start an event stream at this index to receive every later event."""
    events: Sequence[UserEventAnswer]


class GapAnswer(TypedDict):
    """The reader fell behind the agent's history, or the agent restarted, so events may be missing."""

    event: Literal["gap"]
    since: int
    until: int


class QueryAckAnswer(TypedDict):
    """A member has received the query."""

    event: Literal["ack"]
    member: str
    member_id: str


class QueryResponseAnswer(TypedDict):
    """A member's response to the query."""

    event: Literal["response"]
    member: str
    member_id: str
    payload: bytes


class QueryDoneAnswer(TypedDict):
    """The end of a query. The name of each addressed member is in one of the lists."""

    event: Literal["done"]
    responded: Sequence[str]
    declined: Sequence[str]
    """They have no responder for the query, or their responders declined it."""
    unfinished: Sequence[str]
    """They did not finish before the timeout."""
    unsupported: Sequence[str]
    """They lack the capability for queries."""


QueryProgressAnswer = QueryAckAnswer | QueryResponseAnswer | QueryDoneAnswer
"""msgspec has no schema for a union of dicts, so the API reference shows `QueryStreamAnswer`."""


class QueryStreamAnswer(TypedDict):
    """One event of a running query: an `ack`, a `response`, or the final `done`."""

    event: Literal["ack", "response", "done"]
    member: NotRequired[str]
    """In `ack` and `response`, as is `member_id`."""
    member_id: NotRequired[str]
    payload: NotRequired[bytes]
    """In `response`."""
    responded: NotRequired[Sequence[str]]
    """In `done`, which names each addressed member in this list or one of the next three."""
    declined: NotRequired[Sequence[str]]
    """Members without a responder for the query, or whose responders declined it."""
    unfinished: NotRequired[Sequence[str]]
    """Members that did not finish before the timeout."""
    unsupported: NotRequired[Sequence[str]]
    """Members that lack the capability for queries."""


class QueryAnswer(TypedDict):
    """A query that awaits a response from this node."""

    event: Literal["query"]
    id: int
    name: str
    payload: bytes
    sender: str
    sender_id: str
    ltime: int
    timeout_s: float
    """The time that is left to respond."""


class MessageAnswer(TypedDict):
    """A direct message."""

    event: Literal["message"]
    sender: str
    sender_id: str
    payload: bytes
    id: NotRequired[int]
    """With `peek`: the ID with which to acknowledge the message."""


class AcceptedAnswer(TypedDict):
    """A success that has nothing more to report."""

    ok: bool
