"""Frees what canceled work was holding, without waiting for the garbage collector.

Canceling nested nurseries raises exception groups that refer to each other. Their tracebacks keep the local variables
of every canceled function alive until a full collection. The collector counts objects and not bytes, so hundreds of
large buffers can pile up before then.

The frames of other exceptions are left alone. Such an exception may have been caught by another task and handed over,
as the scheduler does with the error of a job. Its traceback then includes a frame of that task, and clearing a
suspended frame closes its coroutine, which crashes Trio.
"""

import traceback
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
                traceback.clear_frames(error.__traceback__)
            pending.append(error.__context__)
            if isinstance(error, BaseExceptionGroup):
                pending.extend(error.exceptions)
