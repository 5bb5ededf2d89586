"""A node process whose output is read line by line, without blocking."""

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence

from shoal.node.process.parent_death import PR_SET_PDEATHSIG
from shoal.simulations.processes.child import child_environ

LAST_LINES_MAX = 5
LINE_SIZE_MAX = 64 * 1024
"""Unterminated output longer than this is discarded."""
END_MAX_S = 10.0
"""The kernel's time to end what was killed."""


class NodeProcess:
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
        self._process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={**child_environ(), **environ}, process_group=0, bufsize=0,
            preexec_fn=_dying_with_parent(),  # noqa: PLW1509 - there is one thread
        )  # fmt: skip
        assert self._process.stdout is not None
        os.set_blocking(self._process.stdout.fileno(), False)

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    def fileno(self) -> int:
        """Return the descriptor of the output pipe, for use with a selector."""
        assert self._process.stdout is not None
        return self._process.stdout.fileno()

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
        """Send a signal that ends it; return the time just before."""
        self.is_ending = True
        now = time.monotonic()
        self._process.send_signal(number)
        return now

    def has_ended(self) -> bool:
        """Return whether the process is over."""
        return self._process.poll() is not None

    def close(self) -> None:
        """Kill it if it runs, and reap it."""
        self.is_ending = True
        if self._process.poll() is None:
            self._process.kill()
        self._process.wait(END_MAX_S)
        if self._process.stdout is not None:
            self._process.stdout.close()


def _dying_with_parent() -> Callable[[], None] | None:
    """Return what a child does before exec to die with its parent, which only Shoal's agents do themselves."""
    if sys.platform != "linux":
        return None
    prctl = ctypes.CDLL(None, use_errno=True).prctl
    parent = os.getpid()

    def prepare() -> None:
        prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
        if os.getppid() != parent:  # it ended before the line above
            os._exit(1)

    return prepare
