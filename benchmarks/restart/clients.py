"""The programs on a host that look up services: `getent hosts`, and a client of Consul's HTTP API."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from threading import Event

from shoal.benchmarks.discovery.agents import REQUEST_MAX_S, Agent, Api
from shoal.simulations.processes.agent_process import ExpectationFailed

PROGRAMS = ("unshare", "nsenter", "mount", "getent")
NAME_SERVER = ("127.0.0.1", 53)
"""resolv.conf cannot name another port. Each agent has its own network, so this one is free."""
MOUNTS = """
    mount --no-mtab --bind resolv.conf /etc/resolv.conf
    mount --no-mtab --bind nsswitch.conf /etc/nsswitch.conf
    if [ -d /var/run/nscd ]; then mount --no-mtab -t tmpfs none /var/run/nscd; fi
    echo mounted
    exec cat
"""
"""Hides the resolver settings and cache daemon of the machine. `cat` holds the namespace until its stdin closes."""

Lookup = Callable[[int], str]
"""Makes the lookup with this sequence number. Returns why it failed, or an empty string."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one lookup."""

    due_at: float
    """The monotonic time at which the lookup was scheduled to start."""
    wait_s: float
    failure: str
    """Empty if the response was complete."""


class Resolver:
    """glibc's resolver, with its default timeouts and the host's agent as its only name server."""

    def __init__(self, holder_pid: int) -> None:
        self._enter_mounts = ("nsenter", f"--mount=/proc/{holder_pid}/ns/mnt")

    def look_up(self, agent: Agent, service: str, address_count: int) -> str:
        """Run `getent hosts` on an agent's host. Return why it failed, or an empty string."""
        command = (*self._enter_mounts, "getent", "hosts", f"{service}.service.consul.")
        environ = {"PATH": os.environ["PATH"]}  # RES_OPTIONS would change the timeouts
        with agent.enter():
            done = subprocess.run(command, env=environ, capture_output=True, check=False, timeout=REQUEST_MAX_S)
        if done.returncode:
            return f"exit status {done.returncode}"
        return _check_count(len(done.stdout.splitlines()), address_count)


@contextmanager
def open_resolver(directory: Path) -> Iterator[Resolver]:
    """Create a private mount namespace with its own resolver settings, whose files are in a new directory."""
    directory.mkdir()
    (directory / "resolv.conf").write_text(f"nameserver {NAME_SERVER[0]}\n")
    (directory / "nsswitch.conf").write_text("hosts: dns\n")
    command = ("unshare", "--mount", "--propagation", "private", "sh", "-ec", MOUNTS)
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        if not holder.stdout.readline():
            raise ExpectationFailed("cannot give getent its own resolv.conf in a mount namespace")
        yield Resolver(holder.pid)


def read_health(agent: Agent, service: str, instance_count: int) -> str:
    """Read a service's passing instances over a new connection. Return why that failed, or an empty string."""
    with closing(Api(agent.port, agent.enter)) as api:
        reply = api.request("GET", f"/v1/health/service/{service}?passing")
    if reply.status != 200:
        return f"status {reply.status}" if reply.status else "no response"
    return _check_count(reply.body.count(b'"CheckID":"ttl-'), instance_count)


def _check_count(count: int, expected: int) -> str:
    if count == expected:
        return ""
    return "incomplete response" if count else "empty response"


@contextmanager
def looking_up(lookup: Lookup, rate_per_s: int) -> Iterator[Sequence[Outcome]]:
    """Start lookups at a steady rate throughout the block, however long the earlier ones take.

    Yields:
        The outcomes, which are filled in when the block has ended and the last lookup has returned.
    """
    outcomes: list[Outcome] = []
    started: list[Future[Outcome]] = []
    stopped = Event()

    def run(number: int, due_at: float) -> Outcome:
        failure = lookup(number)
        return Outcome(due_at, time.monotonic() - due_at, failure)

    def schedule() -> None:
        due_at = time.monotonic()
        while True:
            started.append(threads.submit(run, len(started), due_at))
            due_at += 1 / rate_per_s
            if stopped.wait(due_at - time.monotonic()):
                return

    # Threads are created on demand. The limit is high enough that no lookup waits for one.
    with ThreadPoolExecutor(1 + rate_per_s * round(REQUEST_MAX_S)) as threads:
        scheduler = threads.submit(schedule)
        try:
            yield outcomes
        finally:
            stopped.set()
            scheduler.result()
    outcomes += (one.result() for one in started)
