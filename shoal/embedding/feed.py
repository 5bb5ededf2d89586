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
from typing import Any, Self

from shoal.embedding.bridge import Bridge
from shoal.node.node import Node, NodeEnded
from shoal.node.process.lifetime import is_crash


@dataclass(frozen=True, slots=True)
class Source[T]:
    """What a feed reads. `pull` and `close` run in the node's thread."""

    pull: Callable[[], Awaitable[Sequence[T]]]
    """Waits for the next items, or raises `StopAsyncIteration`."""
    close: Callable[[], None] = lambda: None
    claim: Callable[[T], bool] = lambda _: True
    """Called in the reader's thread as it takes an item. If it returns False, the item is skipped."""


class Feed[T]:
    """A thread-safe queue that is filled on demand."""

    def __init__(self, bridge: Bridge, open_source: Callable[[], Source[T]], *, is_finite: bool = False) -> None:
        """`open_source` runs in the node's thread. A feed that `is_finite` fails if the node stops before its end."""
        self._bridge = bridge
        self._open_source = open_source
        self._source: Source[T] | None = None
        self._is_finite = is_finite
        self._is_closed = False
        self._lock = threading.Lock()
        self._batch: deque[T] = deque()
        self._wakers: dict[Callable[[], None], None] = {}
        self._pending: Future[Sequence[T]] | None = None
        self._opened = self._expect(bridge.submit_sync(self._open))

    def wait_open(self) -> Self:
        """Block until the source is open, and raise what opening it raised."""
        try:
            self._opened.result()
        except BaseException:  # after a KeyboardInterrupt, the source would open without a stream to close it
            self.close()
            raise
        return self

    def on_opened(self, callback: Callable[[], object]) -> None:
        """Call a function, from any thread, when the source has opened or never will."""
        self._opened.add_done_callback(lambda _: callback())

    def open_now(self) -> None:
        """Open the source, unless it is open or the feed is closed. Call this in the node's thread."""
        if self._source is None and not self._is_closed:
            self._source = self._open_source()

    def wake(self, _: object = None) -> None:
        """Wake all waiting readers."""
        for wake in self._wakers.copy():
            wake()

    def close(self) -> None:
        """Close the source. This takes no lock, because the garbage collector may call it in any thread at any time."""
        if not self._is_closed:
            self._is_closed = True
            self._bridge.call_soon(self._release)

    @contextmanager
    def notifying(self, wake: Callable[[], None]) -> Iterator[None]:
        """Call `wake`, from any thread, whenever `take` should be tried again."""
        self._wakers[wake] = None
        try:
            yield
        finally:
            self._wakers.pop(wake, None)

    def take(self) -> T | None:
        """Pop the next item, or return None if it has not arrived yet.

        Raises:
            StopAsyncIteration: the source has ended, the feed is closed or the node has stopped.
            NodeEnded: this process is a fork, the node has crashed, or it stopped before the end of a finite feed.
        """
        self._bridge.check_process()  # before the lock, which another thread may have held during the fork
        with self._lock:
            try:
                while not self._is_closed:
                    while self._source and self._batch:
                        if self._source.claim(item := self._batch.popleft()):
                            return item
                    pending = self._pending or self._expect(self._bridge.submit(self._pull))
                    if not pending.done() or pending.cancelled():
                        return None
                    self._pending = None
                    self._batch.extend(pending.result())
            except Exception as error:
                if is_crash(error):  # the feed stays open, so that later reads and other readers fail too
                    raise
                self.close()
                if self._is_finite or not isinstance(error, NodeEnded):
                    raise
        raise StopAsyncIteration

    def _expect(self, batch: Future[Sequence[T]]) -> Future[Sequence[T]]:
        self._pending = batch
        batch.add_done_callback(self.wake)
        return batch

    def _open(self, _: Node) -> Sequence[T]:
        self.open_now()
        return ()

    async def _pull(self, _: Node) -> Sequence[T]:
        if self._is_closed or self._source is None:
            return ()
        return await self._source.pull()

    def _release(self) -> None:
        if (pending := self._pending) is not None:
            pending.cancel()
        if self._source is not None:
            self._source.close()
        self.wake()


class BaseStream[T]:
    """One reader of a feed. Unless the feed `is_shared`, it closes when the reader is closed or garbage collected."""

    def __init__(self, feed: Feed[T], *, is_shared: bool = False) -> None:
        # With T in the types of these attributes, a stream would not be covariant.
        self._feed: Feed[Any] = feed
        self._release: weakref.finalize[[], Any] = weakref.finalize(self, (lambda: None) if is_shared else feed.close)
        self._release.atexit = False

    def close(self) -> None:
        """End the iteration, also for a reader that is waiting. Calling this twice is safe."""
        self._release()
        self._feed.wake()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        self.close()

    def _take(self) -> T | None:
        if not self._release.alive:
            raise StopAsyncIteration
        return self._feed.take()
