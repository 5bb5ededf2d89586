"""Hands the items of an async iterator in the node's thread to readers in other threads.

Items are pulled, one batch at a time. The backlog of a slow reader therefore stays in the node, whose buffers are
bounded and report what they drop. A pull belongs to the feed rather than to the read that began it, so a read that is
canceled or times out loses nothing: the next read gets the item.
"""

import threading
import weakref
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Generic, Self, TypeVar

from shoal.embedding.engine_thread import EngineThread
from shoal.node.node import Node, NodeEnded

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


@dataclass(frozen=True, slots=True)
class Source(Generic[T]):
    """What a feed reads. `pull` and `close` run in the node's thread."""

    pull: Callable[[], Awaitable[Sequence[T]]]
    """Waits for the next items, or raises `StopAsyncIteration`."""
    close: Callable[[], None] = lambda: None
    claim: Callable[[T], bool] = lambda _: True
    """Called in the reader's thread as it takes an item. If it returns False, the item is skipped."""


class _Link(Generic[T]):
    """The part of a feed that the node's thread refers to. It does not keep the feed from being garbage collected."""

    def __init__(self, engine: EngineThread, open_source: Callable[[], Source[T]]) -> None:
        self._open_source = open_source
        self._source: Source[T] | None = None
        self.is_closed = False
        self.wakers: set[Callable[[], None]] = set()
        self.pending: Future[Sequence[T]] | None = None
        self._engine = engine
        self.opened = self.submit()

    def submit(self) -> Future[Sequence[T]]:
        self.pending = future = self._engine.submit(self._step)
        future.add_done_callback(self.wake)
        return future

    def claim(self, item: T) -> bool:
        assert self._source is not None
        return self._source.claim(item)

    def wake(self, _: object = None) -> None:
        for wake in self.wakers.copy():
            wake()

    def close(self) -> None:
        """Take no lock, because the garbage collector may call this in any thread at any time."""
        self.is_closed = True
        self._engine.call_soon(self._release)

    async def _step(self, _: Node) -> Sequence[T]:
        if self.is_closed:
            return ()
        if self._source is None:
            self._source = self._open_source()
            return ()
        return await self._source.pull()

    def _release(self) -> None:
        if (pending := self.pending) is not None:
            pending.cancel()
        if self._source is not None:
            self._source.close()
        self.wake()


class Feed(Generic[T]):
    """A thread-safe queue that is filled on demand. It closes its source when it is closed or garbage collected."""

    def __init__(self, engine: EngineThread, open_source: Callable[[], Source[T]], *, is_finite: bool = False) -> None:
        """`open_source` runs in the node's thread. A feed that `is_finite` fails if the node stops before its end."""
        self._engine = engine
        self._is_finite = is_finite
        self._lock = threading.Lock()
        self._batch: deque[T] = deque()
        self._link = _Link(engine, open_source)
        self.close = weakref.finalize(self, self._link.close)
        self.close.atexit = False

    def wait_open(self) -> Self:
        """Block until the source is open, and raise what opening it raised."""
        self._link.opened.result()
        return self

    def wake(self) -> None:
        """Wake all waiting readers."""
        self._link.wake()

    @contextmanager
    def notifying(self, wake: Callable[[], None]) -> Iterator[None]:
        """Call `wake`, from any thread, whenever `take` should be tried again."""
        self._link.wakers.add(wake)
        try:
            yield
        finally:
            self._link.wakers.discard(wake)

    def take(self) -> T | None:
        """Pop the next item, or return None if it has not arrived yet.

        Raises:
            StopAsyncIteration: the source has ended, the feed is closed or the node has stopped.
            NodeEnded: this process is a fork, or the node stopped before the end of a finite feed.
        """
        self._engine.check_process()  # before the lock, which another thread may have held during the fork
        link = self._link
        with self._lock:
            try:
                while not link.is_closed:
                    while self._batch:
                        if link.claim(item := self._batch.popleft()):
                            return item
                    pending = link.pending or link.submit()
                    if not pending.done() or pending.cancelled():
                        return None
                    link.pending = None
                    self._batch.extend(pending.result())
            except Exception as error:
                self.close()
                if self._is_finite or not isinstance(error, NodeEnded):
                    raise
        raise StopAsyncIteration


class BaseStream(Generic[T_co]):
    """One reader of a feed. A feed that `is_shared` stays open when the reader closes."""

    def __init__(self, feed: Feed[T_co], *, is_shared: bool = False) -> None:
        self._feed = feed
        self._is_shared = is_shared
        self._is_closed = False

    def close(self) -> None:
        """End the iteration, also for a reader that is waiting. Calling this twice is safe."""
        self._is_closed = True
        if not self._is_shared:
            self._feed.close()
        self._feed.wake()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def _take(self) -> T_co | None:
        if self._is_closed:
            raise StopAsyncIteration
        return self._feed.take()
