"""Keep log handlers from blocking the event loop.

A write to a full pipe, a paused terminal or a hung disk can block indefinitely, and so can any handler of an embedding
program. A node that is stuck in one stops answering probes and is declared failed. So each handler gets its own bounded
queue and thread, and one blocked handler does not hold up the others:

    logger -> Handoff -+-> queue -> thread -> handler
                       +-> queue -> thread -> handler
                       +--------------------> handler that cannot block

`Handoff` is a filter on Shoal's own loggers, so the program's handlers, levels and propagation stay as it set them.

While a handler keeps up, the caller waits for it briefly, so a record is normally written by the time the logging call
returns, and survives a crash. When a queue is full, new records are dropped and counted, and the handler gets a warning
with the count at the position of the gap.

Waking the thread and waiting for it costs more than the rest of a record. The agent's own handler therefore writes
directly while its queue is empty, if the output is a pipe or the journal and the kernel can promise not to block.
That needs `os.RWF_NOWAIT`, which the Python in the Debian package lacks.

While no thread can be started, callers write the records themselves, as long as the output is a descriptor that is
ready. The records of other handlers stay queued.
"""

import atexit
import errno
import logging
import os
import select
import stat
import sys
import threading
import time
import weakref
from contextlib import suppress
from contextvars import Context, copy_context
from copy import copy
from io import BytesIO, StringIO
from queue import SimpleQueue
from typing import Final, TextIO

from shoal.node.process.systemd import add_priority, is_journal
from shoal.node.runtime.host import current_host

RECORDS_MAX: Final = 4096
"""Records waiting for one handler, besides the batch that its thread is writing."""
WAIT_MAX_S: Final = 0.05
"""The longest that callers wait for one handler in a burst of records."""
WAIT_SHARE: Final = 0.05
"""The fraction of their time that callers spend waiting for one handler in the long run."""
FLUSH_S: Final = 1.0
"""How long `flush` waits for all handlers together."""

DROPPED: Final = "dropped %d log records: the log output was blocked, too slow or failing"

_Entry = tuple[logging.LogRecord, Context]
"""A record and the caller's context variables, which the program's filters and formatters may read."""


class StandardStreamHandler(logging.StreamHandler[TextIO]):
    """The agent's handler for standard output or error.

    It writes to the file descriptor and holds no lock. Otherwise a blocked write would hang the interpreter's shutdown,
    which takes the locks of both the handler and the stream's buffer.
    """

    never_blocks = True

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._is_journal = is_journal(stream)
        self._may_write_directly = hasattr(os, "RWF_NOWAIT") and (self._is_journal or _is_pipe(self))
        """Both take a line of up to PIPE_BUF bytes whole or not at all."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record, with its priority if the stream is the journal."""
        text = super().format(record)
        return add_priority(text, record.levelno) if self._is_journal else text

    def handle(self, record: logging.LogRecord) -> bool:
        """Write a record if that cannot block, and otherwise queue it."""
        if _writes_to_memory(self):
            self.emit(record)
            return True
        queue = _queues.of(self)
        if not (self._may_write_directly and queue.is_empty and self._write_directly(record)):
            queue.put(self, record)
        return True

    def _write_directly(self, record: logging.LogRecord) -> bool:
        """Write a record without blocking. Return False to leave it to the thread, which also reports any error."""
        if sys.platform != "linux":
            return False
        try:
            line = self._encode(record)
            if len(line) > select.PIPE_BUF:
                return False
            return os.pwritev(self.stream.fileno(), [line], -1, os.RWF_NOWAIT) == len(line)
        except OSError as error:
            if error.errno != errno.EAGAIN:  # pipes support the flag since Linux 6.4
                self._may_write_directly = False
            return False
        except Exception:  # the arguments do not fit the message, or the stream is closed
            return False

    def _encode(self, record: logging.LogRecord) -> bytes:
        return f"{self.format(record)}\n".encode(self.stream.encoding, "backslashreplace")

    def flush(self) -> None:
        """Do nothing: no output is buffered here."""

    def write_all(self, records: list[logging.LogRecord]) -> int:
        """Write records, blocking as long as it takes; return how many could not be written."""
        descriptor = _descriptor_of(self)
        if descriptor is None:
            for record in records:
                self.emit(record)
            return 0
        chunks = [bytearray()]
        for record in records:
            try:
                line = self._encode(record)
            except Exception:  # the arguments do not fit the message
                self.handleError(record)
                continue
            if len(chunks[-1]) + len(line) > select.PIPE_BUF:  # larger writes may interleave with other processes'
                chunks.append(bytearray())
            chunks[-1] += line
        for chunk in chunks:
            while chunk:
                try:
                    del chunk[: os.write(descriptor, chunk)]
                except BlockingIOError:  # another process made the descriptor non-blocking
                    _wait_writable(descriptor)
                except OSError:
                    return min(len(records), sum(rest.count(b"\n") for rest in chunks))
        return 0


class _Queue:
    """The records that wait for one handler, and the thread that delivers them."""

    def __init__(self) -> None:
        self.busy_handler: logging.Handler | None = None
        """Set only while there are records, so that a handler that was removed can be garbage-collected."""
        self._changed = threading.Condition()
        self._waiting: list[_Entry] = []
        self._unreported_count = 0
        self._wakeups: SimpleQueue[bool] = SimpleQueue()
        self._has_thread = False
        self._wait_budget_s = WAIT_MAX_S
        self._refilled_at = time.monotonic()

    @property
    def is_empty(self) -> bool:
        """Whether every earlier record has been written, or reported as dropped."""
        return self.busy_handler is None and not self._unreported_count

    def put(self, handler: logging.Handler, record: logging.LogRecord) -> None:
        """Queue or drop a record; if the handler was idle, give it a moment to write it."""
        with self._changed:
            if len(self._waiting) >= RECORDS_MAX:
                self._count_dropped(1)
                return
            self._waiting.append((copy(record), copy_context()))  # formatters modify the record
            was_idle, self.busy_handler = self.busy_handler is None, handler
            if not self._has_thread:
                self._start_thread()
            elif was_idle:
                self._wakeups.put(True)
                self._wait_within_budget()

    def wait_idle(self, timeout_s: float) -> None:
        """Wait until every record is written, or the timeout."""
        with self._changed:
            if self.busy_handler is not None and not self._has_thread:
                self._start_thread()
            if self._has_thread:
                self._changed.wait_for(lambda: self.busy_handler is None, timeout_s)

    def close(self) -> None:
        """End the thread. Takes no lock, because the garbage collector calls it."""
        self._wakeups.put(False)

    def _start_thread(self) -> None:
        """Hand the waiting records to a new thread, or else write those that the output is ready for."""
        try:
            threading.Thread(target=self._run, name="shoal-log", daemon=True).start()
        except RuntimeError:  # the process is at its thread limit: the next record tries again
            while self.busy_handler is not None and (not self._waiting or _is_ready(self.busy_handler)):
                self._write_batch(count_max=1)
        else:
            self._has_thread = True
            self._wakeups.put(True)
            self._wait_within_budget()

    def _wait_within_budget(self) -> None:
        now = time.monotonic()
        budget_s = min(WAIT_MAX_S, self._wait_budget_s + (now - self._refilled_at) * WAIT_SHARE)
        if budget_s > 0:
            self.wait_idle(budget_s)
        self._wait_budget_s = budget_s - (time.monotonic() - now)
        self._refilled_at = now

    def _count_dropped(self, count: int) -> None:
        self._unreported_count += count
        with _queues.lock:
            _queues.dropped_count += count

    def _run(self) -> None:
        while self._wakeups.get():
            while self._write_batch():
                pass

    def _write_batch(self, count_max: int = RECORDS_MAX) -> bool:
        """Write the waiting records, then report those dropped after them; return False if none were waiting."""
        with self._changed:
            handler = self.busy_handler
            batch = self._waiting[:count_max]
            if handler is None or not batch:
                self.busy_handler = None
                self._changed.notify_all()
                return False
            del self._waiting[:count_max]
            gap_count = 0 if self._waiting else self._unreported_count
            self._unreported_count -= gap_count
        failed_count = _write(handler, batch)
        if gap_count:
            level = max(logging.WARNING, handler.level)
            report = logging.LogRecord("shoal", level, __file__, 0, DROPPED, (gap_count,), None)
            if not _write(handler, [(report, batch[-1][1])]):
                gap_count = 0
        with self._changed:
            self._unreported_count += gap_count
            self._count_dropped(failed_count)
        return True


class _Queues:
    """The queues of this process, one for each handler that has received a record."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Start empty. A forked child has none of the threads, and must not repeat its parent's records."""
        self.lock = threading.Lock()
        self.by_handler_id: dict[int, _Queue] = {}
        self.dropped_count = 0

    def of(self, handler: logging.Handler) -> _Queue:
        """Return a handler's queue, which lasts as long as the handler."""
        with self.lock:
            if id(handler) not in self.by_handler_id:
                self.by_handler_id[id(handler)] = _Queue()
                weakref.finalize(handler, self._remove, id(handler)).atexit = False
            return self.by_handler_id[id(handler)]

    def _remove(self, handler_id: int) -> None:
        if (queue := self.by_handler_id.pop(handler_id, None)) is not None:
            queue.close()


class Handoff(logging.Handler):
    """A logger's filter that takes over the delivery of its records, as the only handler of a relay logger."""

    def __init__(self, logger: logging.Logger) -> None:
        super().__init__()
        self._logger = logger
        self._relay = logging.Logger(logger.name)  # noqa: LOG001
        """Outside the hierarchy. It runs the remaining filters and `callHandlers`, which error trackers hook."""
        self._relay.addHandler(self)

    def filter(self, record: logging.LogRecord) -> bool:
        """Deliver a record, and return False so that the logger does not deliver it again."""
        filters = self._logger.filters
        self._relay.filters = filters[filters.index(self) + 1 :]
        self._relay.handle(record)
        return False

    def handle(self, record: logging.LogRecord) -> bool:
        """Pass a record to each of the logger's handlers, through a queue if it can block. Holds no lock."""
        handlers: list[logging.Handler] = []
        logger: logging.Logger | None = self._logger
        while logger is not None:
            handlers += logger.handlers
            logger = logger.parent if logger.propagate else None
        for handler in handlers or filter(None, [logging.lastResort]):
            if record.levelno < handler.level:
                continue
            if _never_blocks(handler) or current_host().is_simulated:
                handler.handle(record)
            else:
                _queues.of(handler).put(handler, record)
        return True


def dropped_count() -> int:
    """Return how many records this process has dropped, counting each once for every handler that missed it."""
    return _queues.dropped_count


def is_flushed() -> bool:
    """Return whether every queued record has been written."""
    return all(queue.busy_handler is None for queue in _queues.by_handler_id.copy().values())


def flush(timeout_s: float = FLUSH_S) -> None:
    """Wait until every queued record has been written, or the timeout."""
    deadline = time.monotonic() + timeout_s
    for queue in _queues.by_handler_id.copy().values():
        queue.wait_idle(deadline - time.monotonic())


def _flush_at_exit() -> None:
    flush()
    for queue in _queues.by_handler_id.copy().values():
        if (stuck := queue.busy_handler) is not None:
            stuck.createLock()  # `logging.shutdown` runs next, and would hang on the lock that our thread holds


def _write(handler: logging.Handler, batch: list[_Entry]) -> int:
    """Pass records to a handler; return how many of them failed."""
    if isinstance(handler, StandardStreamHandler):
        return handler.write_all([record for record, _ in batch])
    failed_count = 0
    for record, context in batch:
        if (descriptor := _descriptor_of(handler)) is not None:
            _wait_writable(descriptor)  # outside the stream's lock, which the program needs in order to exit
        try:
            context.run(handler.handle, record)
        except Exception:  # a faulty handler must not end the thread
            failed_count += 1
    return failed_count


def _never_blocks(handler: logging.Handler) -> bool:
    """Return whether a handler can be called directly. Shoal's own declare it with a `never_blocks` attribute."""
    return type(handler) is logging.NullHandler or hasattr(handler, "never_blocks") or _writes_to_memory(handler)


def _writes_to_memory(handler: logging.Handler) -> bool:
    stream = getattr(handler, "stream", None)
    return type(getattr(stream, "buffer", stream)) in (StringIO, BytesIO)


def _descriptor_of(handler: logging.Handler) -> int | None:
    with suppress(AttributeError, OSError, ValueError):
        if isinstance(handler, logging.StreamHandler) and (descriptor := handler.stream.fileno()) >= 0:
            return int(descriptor)
    return None


def _is_pipe(handler: logging.Handler) -> bool:
    with suppress(OSError):
        descriptor = _descriptor_of(handler)
        return descriptor is not None and stat.S_ISFIFO(os.fstat(descriptor).st_mode)
    return False


def _is_ready(handler: logging.Handler) -> bool:
    """Return whether a handler writes to a descriptor that has room for a record of ordinary size."""
    descriptor = _descriptor_of(handler)
    return descriptor is not None and _wait_writable(descriptor, timeout_s=0)


def _wait_writable(descriptor: int, timeout_s: float | None = None) -> bool:
    """Return whether a write would succeed or fail without waiting."""
    if sys.platform == "linux" and hasattr(select, "poll"):
        poll = select.poll()
        poll.register(descriptor, select.POLLOUT)
        with suppress(OSError):  # the limit of open files is zero
            return bool(poll.poll(None if timeout_s is None else 1000 * timeout_s))
    else:  # poll() on macOS does not support terminals
        with suppress(OSError, ValueError):  # the descriptor is closed, or too high for select()
            return bool(select.select([], [descriptor], [], timeout_s)[1])
    return False


_queues: Final = _Queues()
os.register_at_fork(after_in_child=_queues.reset)
atexit.register(_flush_at_exit)
