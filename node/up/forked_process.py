"""Starting command lines of `shoal` by fork instead of exec: see `node.up.fork_server`."""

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
from dataclasses import asdict
from pathlib import Path
from typing import IO, Any

from shoal.node.up.fork_server import StartRequest

CAN_FORK = sys.platform == "linux"
"""Elsewhere a system's libraries may not outlive a fork."""
PADDING_SIZE = 4096
"""Room for a child's command line, which is written over the server's."""


class ForkedProcess:
    """A child of a `ForkServer`, with the part of `subprocess.Popen` that its users need."""

    def __init__(self, report: int) -> None:
        """Wait until the process exists; `report` is the descriptor for its id and then its exit code.

        Raises:
            OSError: the server has ended.
        """
        self._report = os.fdopen(report, "rb", buffering=0)
        self._lock = threading.Lock()
        line = self._report.readline()
        if not line:
            self._report.close()
            raise OSError("the process that forks others has ended")
        self.pid = int(line)
        self.returncode: int | None = None
        """None until it is known to have ended; negative for a signal."""

    def poll(self) -> int | None:
        """Return the exit code, or None while the process runs."""
        return self._look(0)

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the process's end, and return the exit code.

        Raises:
            subprocess.TimeoutExpired: it still runs.
        """
        code = self._look(timeout)
        if code is None:
            raise subprocess.TimeoutExpired(f"process {self.pid}", timeout or 0.0)
        return code

    def send_signal(self, number: int) -> None:
        """Send a signal, unless the process has ended."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        """Send SIGTERM."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL."""
        self.send_signal(signal.SIGKILL)

    def _look(self, timeout_s: float | None) -> int | None:
        if self.returncode is None:
            waiting = select.poll()
            waiting.register(self._report, select.POLLIN)
            ready = waiting.poll(None if timeout_s is None else timeout_s * 1000)
            with self._lock:  # another thread may have read it meanwhile
                if ready and self.returncode is None:
                    line = self._report.readline()
                    self.returncode = int(line) if line else -signal.SIGKILL  # the server's end ends its children
                    self._report.close()
        return self.returncode


class ForkServer:
    """The process that forks command lines; it ends with this one, or when it is closed."""

    def __init__(self) -> None:
        """Start the server; the first `start` waits until it has imported everything."""
        self._control, other = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with other:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "shoal.node.cli.preload", "-" * PADDING_SIZE],
                stdin=other.fileno(), stdout=subprocess.DEVNULL, process_group=0,
            )  # fmt: skip

    def start(
        self, arguments: Sequence[str], *, stdout: IO[Any], stderr: IO[Any], env: Mapping[str, str]
    ) -> ForkedProcess:
        """Run `shoal` with some arguments and an environment, in the current directory, without standard input.

        Raises:
            OSError: the server has ended, or the environment is too large for it.
        """
        files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        request = json.dumps(asdict(StartRequest(list(arguments), dict(env), str(Path.cwd()), files_max))).encode()
        reading, writing = os.pipe()
        try:
            socket.send_fds(self._control, [request], [stdout.fileno(), stderr.fileno(), writing])
        except OSError:
            os.close(reading)
            raise
        finally:
            os.close(writing)
        return ForkedProcess(reading)

    def close(self) -> None:
        """End the server, and with it the children that are tied to their parent."""
        self._control.close()
        self._process.wait()


_servers: list[ForkServer] = []
"""The server of this process, if it has one."""
_making = threading.Lock()


def fork_server() -> ForkServer:
    """Return the server of this process; the first call starts it."""
    with _making:
        if not _servers:
            _servers.append(ForkServer())
            atexit.register(_servers[0].close)
        return _servers[0]


os.register_at_fork(after_in_child=_servers.clear)
