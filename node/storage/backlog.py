"""Keeps a copy on disk of the items that wait in a queue, so that they survive a crash and still come at most once.

Most items are taken as soon as they arrive, and a write for each would be wasted. An item is therefore saved only when
it has waited for most of a second, or when the node stops. A saved item is erased before it is handed over:

    await backlog.release(key)    # returns at once unless the item is on disk
    backlog.remove(key)
    ...                           # start the script, or return the message

A crash thus loses the items of the last second and the one that is being handed over, and repeats none. A start only
reads the file, so a start that fails loses nothing.

A failing disk does not stop delivery. If an item cannot be erased, the whole file is deleted, and written again later.
If even that fails, or the disk stalls, the item is handed over anyway. It comes again if the process ends before the
disk has recovered.
"""

import contextvars
import threading
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from math import inf
from pathlib import Path

import msgspec
import trio

from shoal.node.runtime.host import current_host
from shoal.node.storage.backlog_file import BacklogFile, Format, Queues
from shoal.node.storage.stall import describe_stall, run_watched
from shoal.node.storage.writer import RETRY_S

WAIT_MIN_S = 0.5
"""An item that is taken within this time causes no write."""
WAIT_MAX_S = 0.75
"""When an item's write begins at the latest. The difference lets items share a write."""
RELEASES_MAX = 2
"""An item that is released and then not taken is saved again, unless it has been released this often. Otherwise a
reader that only polls now and then would find the item on disk each time, and never get it."""


class _Entry[T](msgspec.Struct):
    queue: str
    item: T
    is_saved: bool = False
    """True from the beginning of the write until the item may be handed over."""
    release_count: int = 0


class Backlog[K, T]:
    """The waiting items of one or more named queues, by key. Their owner limits their number and size."""

    def __init__(self, data_dir: Path, format: Format[K, T]) -> None:
        self._format = format
        self._file = BacklogFile(data_dir, format)
        self._entries: OrderedDict[K, _Entry[T]] = OrderedDict()
        self._unsaved: OrderedDict[K, float] = OrderedDict()
        """The items that have yet to be saved, and since when they have waited, oldest first."""
        self._lock = threading.Lock()
        """Guards the two fields above, because `claim` may run in another thread."""
        self._to_erase: set[K] = set()
        self._retry_at: float | None = None
        """After a failed write, the time of the next attempt."""
        self._is_stalled = False
        self._is_stopping = False
        self._has_work = trio.Event()
        self._progress = trio.lowlevel.ParkingLot()
        self._threads = trio.CapacityLimiter(1)
        """A private limiter, because Trio's default one may be exhausted."""

    async def load(self) -> Queues[K, T]:
        """Put the saved items before all others, and return them. Call this once, before `run`."""
        queues = await current_host().run_in_thread(self._file.load, self._threads)
        with self._lock:
            for queue, items in queues.items():
                for key, item in reversed(list(items.items())):
                    self._entries[key] = _Entry(queue, item, is_saved=True)
                    self._entries.move_to_end(key, last=False)
        return queues

    def add(self, key: K, item: T, queue: str = "", *, is_last: bool = True) -> None:
        """Add an item at the end of its queue, or at the front."""
        with self._lock:
            if not self._unsaved:  # otherwise the writer has an earlier deadline
                self._has_work.set()
            self._entries[key] = _Entry(queue, item)
            self._entries.move_to_end(key, is_last)
            self._unsaved[key] = trio.current_time()

    def put_back(self, key: K, item: T, queue: str) -> None:
        """Return an item to the front of its queue after a failed hand-over. It has waited, so it is saved at once."""
        self.add(key, item, queue, is_last=False)
        with self._lock:
            self._unsaved[key] = -inf
            self._unsaved.move_to_end(key, last=False)
        self._has_work.set()

    async def release(self, key: K) -> None:
        """Wait until an item may be handed over. If the caller does not remove it then, it is saved again."""
        entry = self._entries.get(key)
        if entry is None or not entry.is_saved:
            return
        if key not in self._to_erase:
            entry.release_count += 1
        while entry.is_saved and key in self._entries:
            self._to_erase.add(key)
            self._has_work.set()
            if self._is_stalled:
                self._mark_unsaved(key)
            else:
                await self._progress.park()

    def remove(self, key: K) -> None:
        """Remove an item if it is there. One that was not released is erased in the background."""
        if not self.claim(key):
            with self._lock:
                del self._entries[key]
            self._to_erase.add(key)
            self._has_work.set()

    def claim(self, key: K) -> bool:
        """Remove an item, unless it needs a `release` first, in which case return False. Thread-safe."""
        with self._lock:
            if (entry := self._entries.get(key)) is not None and entry.is_saved:
                return False
            self._entries.pop(key, None)
            self._unsaved.pop(key, None)
            return True

    async def run(self, on_stop: Callable[[], None] = lambda: None) -> None:
        """Keep the file up to date. When canceled, call `on_stop`, which must end all hand-overs, and save the rest."""
        errors: list[Exception] = []
        has_ended = False

        async def write() -> None:
            nonlocal has_ended
            try:
                await self._write_until_stopped()
            except Exception as error:  # raised below; in a system task it would end the event loop
                errors.append(error)
            finally:
                has_ended = True
                self._progress.unpark_all()

        # A system task, so that the node can stop while a write hangs.
        trio.lowlevel.spawn_system_task(write, context=contextvars.copy_context())
        try:
            while not has_ended:
                await self._progress.park()
        except trio.Cancelled:
            on_stop()
            self._is_stopping = True
            self._has_work.set()
            with trio.CancelScope(shield=True):
                while not (has_ended or self._is_stalled):
                    await self._progress.park()
            if not errors:
                raise
        if errors:
            raise errors[0]

    async def _write_until_stopped(self) -> None:
        while not self._is_stopping:
            if self._next_save_at() <= trio.current_time():
                await self._save()
            elif self._to_erase:
                await self._erase()
            else:
                self._has_work = trio.Event()
                with trio.move_on_at(self._next_save_at()):
                    await self._has_work.wait()
        if self._entries or self._to_erase or self._retry_at is not None:
            await self._save(is_last=True)

    def _next_save_at(self) -> float:
        if self._retry_at is not None:
            return self._retry_at
        with self._lock:
            return next(iter(self._unsaved.values()), inf) + WAIT_MAX_S

    async def _erase(self) -> None:
        keys = set(self._to_erase)
        if await self._run_on_disk(partial(self._file.erase, keys)):
            self._finish_erasing(keys)
        else:
            await self._save()

    async def _save(self, *, is_last: bool = False) -> None:
        erased = set(self._to_erase)
        queues = self._select(erased, is_last=is_last)
        count = sum(map(len, queues.values()))
        log, description = self._format.log, self._format.description
        try:
            await self._run_on_disk(partial(self._file.save, queues, is_last=is_last))
        except OSError as error:
            missing = [key for items in queues.values() for key in items if key not in self._file.keys]
            if is_last and missing:
                log.error("lost %d %s: cannot write %s: %s", len(missing), description, self._file.path, error)
            elif is_last or self._retry_at is None:
                log.warning("a crash can lose or repeat %s: cannot write %s: %s", description, self._file.path, error)
            for key in missing:
                self._mark_unsaved(key, since=-inf)
            self._retry_at = trio.current_time() + RETRY_S
        else:
            self._retry_at = None
            if is_last and count:
                log.info("%s saved for the next start: %d", description, count)
        self._finish_erasing(erased)

    def _select(self, erased: set[K], *, is_last: bool) -> Queues[K, T]:
        """Return the items that belong in the file, and mark them as saved."""
        arrived_by = trio.current_time() - WAIT_MIN_S
        queues: dict[str, dict[K, T]] = {}
        with self._lock:
            for key, entry in self._entries.items():
                is_due = self._unsaved.get(key, inf) <= arrived_by
                if is_last or ((entry.is_saved or is_due) and key not in erased):
                    entry.is_saved = True
                    self._unsaved.pop(key, None)
                    queues.setdefault(entry.queue, {})[key] = entry.item
        return queues

    def _finish_erasing(self, keys: set[K]) -> None:
        self._to_erase -= keys
        for key in keys:
            self._mark_unsaved(key)
        self._progress.unpark_all()

    def _mark_unsaved(self, key: K, since: float | None = None) -> None:
        with self._lock:
            if (entry := self._entries.get(key)) is None:
                return
            entry.is_saved = False
            self._unsaved.pop(key, None)
            if entry.release_count < RELEASES_MAX:
                self._unsaved[key] = trio.current_time() if since is None else since

    async def _run_on_disk[R](self, work: Callable[[], R]) -> R:
        try:
            return await run_watched(partial(current_host().run_abandonable, work, self._threads), self._declare_stall)
        finally:
            self._is_stalled = False

    def _declare_stall(self) -> None:
        self._is_stalled = True
        self._progress.unpark_all()
        self._format.log.warning(
            "%s; until it does, a restart can lose or repeat %s",
            describe_stall(self._file.path),
            self._format.description,
        )
