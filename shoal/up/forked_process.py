"""The client side of `fork_server`."""

import atexit
import json
import os
import resource
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from functools import cache
from pathlib import Path
from typing import IO, Any

from shoal.node.process.interpreter import PYTHON
from shoal.up.fork_server import NETWORK, StartRequest

CAN_FORK = sys.platform == "linux"
"""On other platforms, system libraries may not survive a fork."""
PADDING_SIZE = 4096
"""Space for a child's command line, which overwrites the server's."""


class ForkedProcess:
    """A child of the fork server, with a subset of the interface of `subprocess.Popen`."""

    def __init__(self, report: int) -> None:
        """Read the child's PID from the status pipe `report`. Raises OSError if the server has exited."""
        self._report = os.fdopen(report, "rb", buffering=0)
        self._lock = threading.Lock()
        line = self._report.readline()
        if not line:
            self._report.close()
            raise OSError("the fork server has exited")
        self.pid = int(line)
        self.returncode: int | None = None

    def poll(self) -> int | None:
        return self._read_exit_code(0)

    def wait(self, timeout: float | None = None) -> int:
        code = self._read_exit_code(timeout)
        if code is None:
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0.0)
        return code

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):  # the server has reaped it, but has yet to report that
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)

    def _read_exit_code(self, timeout_s: float | None) -> int | None:
        if self.returncode is None:
            waiting = select.poll()
            waiting.register(self._report, select.POLLIN)
            ready = waiting.poll(None if timeout_s is None else timeout_s * 1000)
            with self._lock:  # another thread may have read it meanwhile
                if ready and self.returncode is None:
                    line = self._report.readline()
                    self.returncode = int(line) if line else -signal.SIGKILL  # children die with the server
                    self._report.close()
        return self.returncode


class ForkServer:
    """A running fork server. It exits when this process does, or on `close`."""

    def __init__(self) -> None:
        """Start the server. The first call to `start` blocks until it has finished importing."""
        self._control, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other:
            self._process = subprocess.Popen(
                [*PYTHON, "-m", "shoal.cli.preload", "-" * PADDING_SIZE],
                stdin=other.fileno(), stdout=subprocess.DEVNULL, process_group=0,
            )  # fmt: skip
        atexit.register(self.close)

    def start(
        self, arguments: Sequence[str], *, stdout: IO[Any], stderr: IO[Any], env: Mapping[str, str]
    ) -> ForkedProcess:
        """Run `shoal` in the current directory and this thread's network namespace.

        Raises:
            OSError: the server has exited, or `env` is too large.
        """
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        request = json.dumps(asdict(StartRequest(list(arguments), dict(env), str(Path.cwd()), files_max))).encode()
        reading, writing = os.pipe()
        passed = [writing]
        try:
            with suppress(FileNotFoundError, PermissionError):  # /proc is not mounted, or is restricted
                passed.append(os.open(NETWORK, os.O_RDONLY))
            socket.send_fds(self._control, [request], [stdout.fileno(), stderr.fileno(), *passed])
        except OSError:
            os.close(reading)
            raise
        finally:
            for descriptor in passed:
                os.close(descriptor)
        return ForkedProcess(reading)

    def close(self) -> None:
        """Stop the server, and the children that are tied to it."""
        self._control.close()
        self._process.wait()


_start_once = cache(ForkServer)
_starting = threading.Lock()
os.register_at_fork(after_in_child=_start_once.cache_clear)


def fork_server() -> ForkServer:
    """Return this process's fork server, starting it on first use."""
    with _starting:
        return _start_once()
