"""Lets a synchronous program wait for a termination signal."""

import contextlib
import os
import select
import signal
from types import FrameType
from typing import Self

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
EXIT_INTERRUPTED = 128 + signal.SIGINT
"""The exit code that shells report for Ctrl-C."""


class StopSignal:
    """A context manager in which SIGINT, SIGTERM and SIGHUP only increment `count` and wake `wait`.

    It uses a self-pipe, because a handler can run at any instruction and so must not take the lock inside an Event.
    """

    def __init__(self) -> None:
        self.count = 0

    def __enter__(self) -> Self:
        self._reading, self._writing = os.pipe()
        os.set_blocking(self._reading, False)
        os.set_blocking(self._writing, False)
        self._before = {number: signal.signal(number, self._handle) for number in STOP_SIGNALS}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._before.items():
            signal.signal(number, handler)
        os.close(self._reading)
        os.close(self._writing)

    def wait(self, timeout_s: float) -> bool:
        """Sleep until a signal or the timeout, and return whether a signal has arrived since the last call."""
        ready, _, _ = select.select([self._reading], [], [], max(0.0, timeout_s))
        if ready:
            os.read(self._reading, 64)
        return bool(ready)

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        self.count += 1
        with contextlib.suppress(BlockingIOError):
            os.write(self._writing, b"!")
