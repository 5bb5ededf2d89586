"""A program of the benchmarks that serves HTTP in another process."""

import select
import subprocess
import sys
from typing import Self

from shoal.client.http import Client
from shoal.simulations.processes.child import start_child

START_MAX_S = 60.0
"""Its imports take a second of the processor, of which it may get a twentieth beside other tests."""
END_MAX_S = 10.0
"""The kernel's time to end what was killed."""


class ServerProcess:
    """`python -m MODULE ARGUMENTS`, which prints `ports NAME=PORT ...` once it listens; killed when the block ends."""

    def __init__(self, module: str, *arguments: str) -> None:
        """Start it, and wait until it listens.

        Raises:
            TimeoutError: it does not, or it ended; standard error has its reason.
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
        """Return a client of one of its ports."""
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
