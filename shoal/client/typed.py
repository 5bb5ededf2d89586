"""Validates responses and streamed events against the declared types."""

from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

import msgspec

from shoal.api.native import answers
from shoal.client.error import ClientError, StreamBrokenError
from shoal.client.event_feed import EventFeed
from shoal.client.server_event import ServerEvent

_EVENT_TYPES: dict[str, Any] = {"service": answers.ServiceEventAnswer, "check": answers.CheckEventAnswer}
"""By the first word of the event's name."""
_MESSAGING_TYPES: dict[str, Any] = {
    "user-event": answers.UserEventAnswer,
    "user-lost": answers.EventsLostAnswer,
    "gap": answers.GapAnswer,
    "ack": answers.QueryAckAnswer,
    "response": answers.QueryResponseAnswer,
    "done": answers.QueryDoneAnswer,
    "query": answers.QueryAnswer,
    "message": answers.MessageAnswer,
}

Delivery = answers.UserEventAnswer | answers.EventsLostAnswer | answers.GapAnswer
"""What `subscribe` yields. The `event` field tells them apart."""


@dataclass(frozen=True, slots=True)
class ClusterEvent:
    """One item of an agent's event stream."""

    index: int
    """Pass this to `watch` to resume after this event."""
    change: answers.AnyEventAnswer | None
    """None marks a gap: the agent no longer had the events up to `index`, so read the current state again."""


@dataclass(frozen=True, slots=True)
class MemberEvent(ClusterEvent):
    """One change to the member list."""

    change: answers.EventAnswer | None


class ClusterEvents[E: ClusterEvent](Iterator[E]):
    """Iterates over an agent's events until `close` is called, reconnecting when the connection breaks.

    Raises:
        ClientError: if the first connection fails, or the agent rejects a later one.
    """

    def __init__(self, feed: EventFeed, item: type[E]) -> None:
        self._feed = feed
        self._item = item

    def __next__(self) -> E:
        for event in self._feed:
            if event.kind == "gap":
                return self._item(convert(event.data, dict[str, int])["until"] - 1, None)
            if event.kind != "end":  # the agent repeats the reason when it rejects the next connection
                kind = _MESSAGING_TYPES.get(event.kind) or _EVENT_TYPES.get(event.kind.partition("-")[0])
                change: Any = convert(event.data, kind or answers.EventAnswer)
                return self._item(change["index"], change)
        raise StopIteration

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next event."""
        self._feed.close()


class MemberEvents(ClusterEvents[MemberEvent]):
    """Iterates over changes to the member list."""

    def __init__(self, feed: EventFeed) -> None:
        super().__init__(feed, MemberEvent)


def typed_events(events: Iterable[ServerEvent]) -> Generator[Any]:
    """Validate the events of the messaging streams, and skip those of other kinds."""
    for event in events:
        if event.data is not None and event.kind in _MESSAGING_TYPES:
            yield convert({"event": event.kind} | convert(event.data, dict), _MESSAGING_TYPES[event.kind])


def log_records(events: Iterable[ServerEvent]) -> Iterator[answers.LogAnswer]:
    """Validate the records of the log stream."""
    return (convert(event.data, answers.LogAnswer) for event in events if event.kind == "log")


def query_progress(url: str, events: Iterable[ServerEvent]) -> Iterator[answers.QueryProgressAnswer]:
    """Validate the events of a query, which must end with "done"."""
    for item in typed_events(events):
        yield item
        if item["event"] == "done":
            return
    raise StreamBrokenError(f"{url} closed the stream before the query finished")


def decode_json[T](body: bytes, kind: type[T]) -> T:
    """Decode a body as `kind`, or raise `ClientError`."""
    try:
        return msgspec.json.decode(body, type=kind)
    except msgspec.DecodeError as error:
        raise unexpected(error) from None


def convert[T](value: object, kind: type[T], field: str = "") -> T:
    """Check that decoded JSON is a `kind`, or raise `ClientError`."""
    try:
        return msgspec.convert(value, kind)
    except msgspec.ValidationError as error:
        raise unexpected(error, field) from None
    except SystemError:  # msgspec before 0.22, for an integer that is too large for a float
        raise unexpected("Number out of range", field) from None


def unexpected(problem: object, field: str = "") -> ClientError:
    """Return the error for a response, or one of its fields, that does not have the declared type."""
    where = f" - at `{field}`" if field else ""
    message = f"unexpected response, possibly from another version of Shoal: {problem}{where}"
    return ClientError(f"{message} (is this a Shoal agent?)")
