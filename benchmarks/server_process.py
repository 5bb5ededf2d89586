"""Run a benchmark's HTTP server in a child process."""

import select
import subprocess
import sys
from typing import Self

from shoal.client.http import Client
from shoal.simulations.processes.child import start_child

START_MAX_S = 60.0
"""Its imports take a second of CPU time, and alongside other tests it may get only 5% of a core."""
END_MAX_S = 10.0
"""The kernel's time to end what was killed."""


class ServerProcess:
    """`python -m MODULE ARGUMENTS`, which prints `ports NAME=PORT ...` once it listens; killed when the block ends."""

    def __init__(self, module: str, *arguments: str) -> None:
        """Start the server and wait until it is listening.

        Raises:
            TimeoutError: the server timed out or exited. See stderr for the reason.
        """
        self._process = start_child((sys.executable, "-m", module, *arguments), subprocess.PIPE)
        assert self._process.stdout is not None
        ready, _, _ = select.select([self._process.stdout], [], [], START_MAX_S)
        kind, *ports = self._process.stdout.readline().decode().split() if ready else [""]
        if kind != "ports":
            self.close()
            raise TimeoutError(f"{module} did not listen within {START_MAX_S:g} s")
        self.ports = {name: int(port) for name, port in (word.split("=") for word in ports)}

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    def client(self, name: str) -> Client:
        """Return a client for the named port."""
        return Client(f"http://127.0.0.1:{self.ports[name]}")

    def close(self) -> None:
        """Kill and reap it."""
        self._process.kill()
        self._process.wait(END_MAX_S)
        if self._process.stdout is not None:
            self._process.stdout.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
