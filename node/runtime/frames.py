"""Frees what canceled work was holding, without waiting for the garbage collector.

Canceling nested nurseries raises exception groups that refer to each other. Their tracebacks keep the local variables
of every canceled function alive until a full collection. The collector counts objects and not bytes, so hundreds of
large buffers can pile up before then.

A traceback can also include frames that are only suspended, because the context of a cancellation is whatever the
canceling task was handling. Before Python 3.13, clearing such a frame closes its coroutine, which crashes Trio.
"""

import gc
from contextlib import suppress
from traceback import walk_tb
from types import TracebackType

import trio


class ClearedFrames:
    """A context manager that clears the finished frames of a cancellation that passes through it."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: TracebackType | None) -> None:
        pending = [error]
        seen: set[int] = set()
        while pending:
            error = pending.pop()
            if error is None or id(error) in seen:
                continue
            seen.add(id(error))
            if isinstance(error, trio.Cancelled | BaseExceptionGroup):
                _clear_finished(error.__traceback__)
            pending.append(error.__context__)
            if isinstance(error, BaseExceptionGroup):
                pending.extend(error.exceptions)


def _clear_finished(traceback: TracebackType | None) -> None:
    """CPython's collector tracks a frame object only once its function has ended and the object owns the variables."""
    for frame, _ in walk_tb(traceback):
        if gc.is_tracked(frame):
            with suppress(RuntimeError):  # later versions refuse to clear a frame that is still in use
                frame.clear()
