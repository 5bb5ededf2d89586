"""Run a benchmark's HTTP server in a child process."""

import select
import sys

from shoal.benchmarks.process import Process

START_MAX_S = 60.0
"""Its imports take a second of CPU time, and alongside other tests it may get only 5% of a core."""


class ServerProcess(Process):
    """`python -m MODULE ARGUMENTS`, which prints `ports NAME=PORT ...` once it listens; killed when the block ends."""

    def __init__(self, module: str, *arguments: str) -> None:
        """Start the server and wait until it is listening.

        Raises:
            TimeoutError: the server timed out or exited. See stderr for the reason.
        """
        super().__init__((sys.executable, "-m", module, *arguments))
        assert self.stdout is not None
        ready, _, _ = select.select([self.stdout], [], [], START_MAX_S)
        kind, *ports = self.stdout.readline().decode().split() if ready else [""]
        if kind != "ports":
            self.close()
            raise TimeoutError(f"{module} did not listen within {START_MAX_S:g} s")
        self.ports = {name: int(port) for name, port in (word.split("=") for word in ports)}
