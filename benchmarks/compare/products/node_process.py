"""A node process whose output is read line by line, without blocking."""

import os
import signal
import subprocess
import time
from collections import deque
from collections.abc import Mapping, Sequence

from shoal.benchmarks.process import Process

LAST_LINES_MAX = 60
LINE_SIZE_MAX = 64 * 1024
"""Unterminated output longer than this is discarded."""


class NodeProcess(Process):
    """A running node, and its last few lines of output."""

    def __init__(self, name: str, command: Sequence[str], environ: Mapping[str, str]) -> None:
        """Start the process in the caller's network namespace.

        Raises:
            OSError: the process cannot be started.
        """
        self.name = name
        self.is_ending = False
        self.last_lines: deque[str] = deque(maxlen=LAST_LINES_MAX)
        self._rest = b""
        self.started_at = time.monotonic()
        """On the monotonic clock, just before exec."""
        super().__init__(command, stderr=subprocess.STDOUT, environ=environ, is_foreign=True)
        os.set_blocking(self.fileno(), False)

    def fileno(self) -> int:
        """Return the descriptor of the output pipe, for use with a selector."""
        assert self.stdout is not None
        return self.stdout.fileno()

    def read_lines(self) -> list[str] | None:
        """Return the complete lines received so far, or None at end of file."""
        try:
            data = os.read(self.fileno(), LINE_SIZE_MAX)
        except BlockingIOError:
            return []
        if not data:
            return None
        *whole, self._rest = (self._rest + data).split(b"\n")
        if len(self._rest) > LINE_SIZE_MAX:
            self._rest = b""
        lines = [line.decode(errors="replace") for line in whole]
        self.last_lines.extend(line for line in lines if line.strip())
        return lines

    def end(self, number: signal.Signals) -> float:
        """Send a terminating signal, and return the time just before sending it."""
        self.is_ending = True
        now = time.monotonic()
        self.send_signal(number)
        return now

    def has_ended(self) -> bool:
        """Return whether the process has exited."""
        return self.poll() is not None

    def close(self) -> None:
        self.is_ending = True
        super().close()
