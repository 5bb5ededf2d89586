"""Frees what canceled work was holding, without waiting for the garbage collector.

Canceling nested nurseries raises exception groups that refer to each other. Their tracebacks keep the local variables
of every canceled function alive until a full collection. The collector counts objects and not bytes, so hundreds of
large buffers can pile up before then.
"""

import traceback
from types import TracebackType


class ClearedFrames:
    """A context manager that clears the finished frames of an exception that passes through it."""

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
            traceback.clear_frames(error.__traceback__)
            pending.append(error.__context__)
            if isinstance(error, BaseExceptionGroup):
                pending.extend(error.exceptions)
