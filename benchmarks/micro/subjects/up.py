"""The startup time, startup CPU and memory per node of `shoal up`.

The nodes are forked from one preloaded process. PSS divides each shared page among the processes that share it.
The target is 20 MiB of PSS per node.
"""

import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.scale import Scale
from shoal.benchmarks.process_cost import read_memory_mib, read_used
from shoal.benchmarks.progress import Progress
from shoal.node.storage.lock import LOCK_FILE_NAME
from shoal.simulations.processes.agent_process import wait_until
from shoal.simulations.processes.child import start_child

LISTEN_MAX_S = 60.0
END_MAX_S = 30.0


@dataclass(frozen=True, slots=True)
class Start:
    """The cost of one startup."""

    took_s: float
    """From exec until all nodes are listening."""
    cpu_s: list[float]
    """Each node's CPU time up to that point."""
    memory_mib: list[tuple[float, float]]
    """The RSS and PSS of each node after settling."""


def measure(scale: Scale) -> Iterator[Figure]:
    """Start a cluster of each size, let it settle, and stop it."""
    progress = Progress("up")
    for count in scale.up_nodes:
        progress.report(f"shoal up --nodes {count}")
        start = start_cluster(count, scale.idle_settle_s)
        yield figure(f"{count} nodes: exec until all are listening", "s", [start.took_s])
        yield figure(f"{count} nodes: CPU of a node until then", "s", start.cpu_s)
        yield figure(f"{count} nodes: RSS, HTTP on", "MiB", [rss for rss, _ in start.memory_mib])
        yield figure(f"{count} nodes: PSS, HTTP on", "MiB", [pss for _, pss in start.memory_mib])


def start_cluster(count: int, settle_s: float = 0.0) -> Start:
    """Start a cluster in its own directory, measure it, and stop it.

    Raises:
        ExpectationFailed: a node did not start listening in time.
    """
    with TemporaryDirectory(prefix="shoal-") as directory:
        return _start_in(Path(directory), count, settle_s)


def _start_in(directory: Path, count: int, settle_s: float) -> Start:
    command = [sys.executable, "-m", "shoal", "up", "--profile", "lan", "--nodes", str(count)]
    nodes = [directory / f"n{number}" for number in range(1, count + 1)]
    program = start_child([*command, "--base-dir", str(directory)], subprocess.DEVNULL, subprocess.DEVNULL)
    try:
        took_s = wait_until(f"{count} nodes listen", lambda: all(map(_listens, nodes)), LISTEN_MAX_S)
        pids = [int((node / LOCK_FILE_NAME).read_text()) for node in nodes]
        start_cpu_s = [read_used(pid).cpu_s for pid in pids]
        time.sleep(settle_s)
        memory = [read_memory_mib(pid) for pid in pids]
    finally:
        program.send_signal(signal.SIGINT)
        program.wait(END_MAX_S)
    return Start(took_s, start_cpu_s, memory)


def _listens(node: Path) -> bool:
    log = node / "agent.log"
    return log.exists() and b'"event": "listening"' in log.read_bytes()
