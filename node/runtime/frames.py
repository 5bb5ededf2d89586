"""Frees what canceled work was holding, without waiting for the garbage collector.

Canceling nested nurseries raises exception groups that refer to each other. Their tracebacks keep the local variables
of every canceled function alive until a full collection. The collector counts objects and not bytes, so hundreds of
large buffers can pile up before then.

A traceback can also include frames that are only suspended, because the context of a cancellation is whatever the
canceling task was handling. `clear_frames` leaves those alone.
"""

from traceback import clear_frames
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
                clear_frames(error.__traceback__)
            pending.append(error.__context__)
            if isinstance(error, BaseExceptionGroup):
                pending.extend(error.exceptions)
