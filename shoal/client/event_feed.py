"""Follows an agent's event stream across reconnects."""

import contextlib
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from threading import Event
from typing import Self

from shoal.client.deadline import Deadline
from shoal.client.error import StreamBrokenError, UnreachableError
from shoal.client.exchange import HttpClient
from shoal.client.server_event import ServerEvent
from shoal.protocol.bounded import back_off

EVENTS_PATH = "/v1/cluster/events"
RETRY_PAUSE_S = 1.0
RETRY_PAUSE_MAX_S = 10.0
"""The upper limit of the exponential backoff between connection attempts."""


class EventFeed(Iterator[ServerEvent]):
    """Iterates over server-sent events. When the stream breaks, it reconnects and resumes from the last index.

    It starts after the event `index`. Pass 0 for all retained events, or None for new events only. `path` selects
    another stream than the cluster's events, and `params` are added to every request.

    Raises:
        ClientError: if the first connection fails, or the agent rejects a later one.
    """

    def __init__(
        self,
        client: HttpClient,
        index: int | None = None,
        kinds: str | Iterable[str] = "member",
        *,
        path: str = EVENTS_PATH,
        params: Mapping[str, str] | None = None,
    ) -> None:
        self.index = index
        self.when_open: Callable[[], None] | None = None
        """Called after each successful connection."""
        self.when_broken: Callable[[str, float], None] | None = None
        """Called with the reason for a disconnect and the seconds until the next attempt."""
        self._kinds = kinds if isinstance(kinds, str) else ",".join(kinds)
        self._client = client
        self._path = path
        self._params = dict(params or {})
        self._closed = Event()
        self._deadline: Deadline | None = None
        self._events = self._follow()

    def __next__(self) -> ServerEvent:
        return next(filter(None, self._events))

    def open(self) -> Self:
        """Connect now instead of at the first `next`, so that nothing that happens after this call is missed."""
        next(self._events, None)
        return self

    def close(self) -> None:
        """End the iteration, even if another thread is waiting for the next event. Thread-safe."""
        self._closed.set()
        if self._deadline is not None:
            self._deadline.end()
        with contextlib.suppress(ValueError):  # another thread waits in it, and will find it closed
            self._events.close()

    def _follow(self) -> Generator[ServerEvent | None]:
        """Yield the events, and None whenever a connection has been made."""
        met = False
        pause_s = RETRY_PAUSE_S
        while not self._closed.is_set():
            is_connected = False
            try:
                for event in self._connect():
                    if not is_connected:
                        if self.when_open is not None:
                            self.when_open()
                        yield None
                    is_connected = True
                    met = True
                    pause_s = RETRY_PAUSE_S
                    self.index = event.index if event.index is not None else self.index
                    if event.data is not None:
                        yield event
                met = True
                reason = f"{self._client.url} closed the stream"
            except UnreachableError as error:
                if self._closed.is_set():
                    return
                met = met or isinstance(error, StreamBrokenError)
                if not met:
                    raise
                is_down = isinstance(error.__cause__, ConnectionRefusedError)  # no advice: it may only be restarting
                reason = f"nothing is listening at {self._client.url}" if is_down else str(error)
            if not self._closed.is_set():
                if self.when_broken is not None:
                    self.when_broken(reason, pause_s)
                self._pause(pause_s)
                pause_s = back_off(pause_s, RETRY_PAUSE_MAX_S)

    def _connect(self) -> Iterator[ServerEvent]:
        self._deadline = Deadline(self._client.timeout_s)
        if self._closed.is_set():  # meanwhile, by another thread
            self._deadline.end()
        params = {} if self.index is None else {"index": str(self.index)}
        if self._kinds != "member":
            params["kind"] = self._kinds
        return self._client.events(self._path, params | self._params, deadline=self._deadline)

    def _pause(self, duration_s: float) -> None:
        self._closed.wait(duration_s)
