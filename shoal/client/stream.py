"""The iterators that `subscribe`, `query`, `respond` and `messages` return, and the queries that a responder gets."""

import contextlib
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass, field
from typing import Self

from shoal.client.deadline import Deadline
from shoal.client.error import StreamBrokenError
from shoal.client.exchange import HttpClient, Params
from shoal.client.server_event import ServerEvent

QUERIES_PATH = "/v1/cluster/queries"


class Stream[T](Iterator[T]):
    """An open stream from the agent. Use it in a `with` block, or call `close`."""

    def __init__(self, items: Generator[T], disconnect: Callable[[], None]) -> None:
        self._items = items
        self._disconnect = disconnect

    def __next__(self) -> T:
        return next(self._items)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next item."""
        self._disconnect()
        with contextlib.suppress(ValueError):  # another thread waits in it, and will find it disconnected
            self._items.close()


def open_stream[T](
    client: HttpClient,
    path: str,
    read: Callable[[Iterator[ServerEvent]], Iterator[T]],
    params: Params = (),
    body: object = None,
) -> Stream[T]:
    """Open a stream that does not reconnect. `read` turns its events into items."""
    deadline = Deadline(client.timeout_s)
    events = client.events(path, params, deadline=deadline, body=body)
    next(events, None)  # sends the request

    def items() -> Generator[T]:
        try:
            yield from read(events)
        except StreamBrokenError:
            if not deadline.is_ended:
                raise

    return Stream(items(), deadline.end)


@dataclass(frozen=True, slots=True)
class ReceivedQuery:
    """The fields of a query that awaits this client's response."""

    id: int
    name: str
    payload: bytes
    sender: str
    sender_id: str
    ltime: int
    timeout_s: float
    """The time that was left to respond when the agent passed the query on."""
    _client: HttpClient = field(repr=False, compare=False)

    def _finish(self, verb: str, body: object = None) -> None:
        self._client.call("POST", f"{QUERIES_PATH}/{self.id}/{verb}", body=body)


class SyncQuery(ReceivedQuery):
    """A query from `Client.respond`. Its methods raise RefusedError (404) once it has been answered or timed out."""

    def respond(self, payload: bytes = b"") -> None:
        """Send a response of up to 64 KiB."""
        self._finish("response", payload_fields(payload))

    def decline(self) -> None:
        """Finish without a response, so that the sender need not wait for the timeout."""
        self._finish("decline")


def payload_fields(payload: bytes | str) -> dict[str, object]:
    """Return the request fields for a payload. A string sent as `payload` would be mistaken for base64."""
    return {"text" if isinstance(payload, str) else "payload": payload}


Query = SyncQuery
"""The public name, as in `shoal.client.Query`."""
