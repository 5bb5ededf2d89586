"""An agent that is launched as users launch it, by exec instead of a fork, from any release or installation."""

import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import click

from shoal.benchmarks.compare.products.node_process import NodeProcess
from shoal.benchmarks.release import SHOAL
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.protocol.address import Address
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.port_block import free_port

PACKAGES = ("shoal", "api", "node", "protocol")
"""The directories of a tree that an agent imports."""
TIMEOUT_S = 60.0
POLL_S = 0.005
READY_POLL_S = 0.02
"""Each poll costs the agents some of the one core that they may share."""


@dataclass(frozen=True, slots=True)
class Program:
    """The `shoal` command of a source tree or of an installation."""

    command: tuple[str, ...]
    environ: Mapping[str, str]

    @classmethod
    def from_tree(cls, tree: Path) -> Self:
        """Write a tree's bytecode, which an import does not do under PYTHONDONTWRITEBYTECODE. Return its command."""
        compileall = [sys.executable, "-m", "compileall", "-q", *PACKAGES]
        subprocess.run(compileall, cwd=tree, stdout=subprocess.PIPE, check=True, timeout=TIMEOUT_S)
        return cls(SHOAL, {"PYTHONPATH": str(tree)})

    def run(self, *arguments: str) -> str:
        """Run a subcommand, and return its output. Raises ClickException if it fails."""
        environ = {**child_environ(), **self.environ}
        words = [*self.command, *arguments]
        done = subprocess.run(words, env=environ, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
        if done.returncode != 0:
            raise click.ClickException(f"`shoal {arguments[0]}` exited with {done.returncode}: {done.stderr.strip()}")
        return done.stdout


class LaunchedAgent:
    """An agent on loopback with both HTTP listeners, which keeps its ports and its data directory across restarts."""

    process: NodeProcess

    def __init__(self, program: Program, directory: Path, name: str, *flags: str) -> None:
        self.program = program
        self.directory = directory
        self.data_dir = directory / name
        self.gossip, self.http, self.consul = (Address("127.0.0.1", free_port()) for _ in range(3))
        self.client = Client(f"http://{self.http}", timeout=TIMEOUT_S)
        self.consul_client = Client(f"http://{self.consul}", timeout=TIMEOUT_S)
        self._name = name
        self._flags = flags

    def start(self) -> None:
        """Start a process, without waiting for it."""
        settings = {
            "name": self._name,
            "data-dir": self.data_dir,
            "bind": self.gossip,
            "http": self.http,
            "consul-http": self.consul,
        }
        flags = [f"--{flag}={value}" for flag, value in settings.items()]
        words = [*self.program.command, "agent", *flags, *self._flags]
        self.process = NodeProcess(self._name, words, self.program.environ)

    def close(self) -> None:
        """Kill the process."""
        self.process.close()

    def wait_for(self, condition: Callable[[], object], poll_s: float = POLL_S) -> float:
        """Poll until `condition` is true and raises no `ClientError`. Return the seconds since the agent's exec."""
        while True:
            try:
                if condition():
                    return time.monotonic() - self.process.started_at
            except ClientError:
                pass
            if self.process.has_ended() or time.monotonic() > self.process.started_at + TIMEOUT_S:
                self.process.read_lines()
                raise click.ClickException(f"{self._name} did not start: {' '.join(self.process.last_lines)}")
            time.sleep(poll_s)

    def wait_until_ready(self) -> float:
        """Return the seconds from the agent's exec until `/readyz` succeeds."""
        return self.wait_for(lambda: self.client.call("GET", "/readyz"), READY_POLL_S)
