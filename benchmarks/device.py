"""`python -m benchmarks device [--seconds N] [--tiny] [--json]`.

A process's own I/O counters miss the commits of the file system's journal, which are most of what an idle agent costs a
disk. So the measured agent has a file system to itself, and the counters are those of its block device.
"""

import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import click

from shoal.benchmarks.arguments import DAY_S, Seconds, json_option, tiny_option
from shoal.benchmarks.compare.network import SwitchedNetwork
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.launched_agent import LaunchedAgent, Program
from shoal.benchmarks.process_cost import read_memory_mib, read_received, read_sent
from shoal.node.storage.key_file import write_key_file
from shoal.protocol.address import Address
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.network import why_not

TREE = Path(__file__).resolve().parents[1]
SERVER_COUNT = 3
SETTLE_S = 120.0
"""Until the writes and the gossip of the join have ended."""
DISK_SIZE = "512M"
"""The smallest size at which mkfs.ext4 uses its ordinary blocks of 4 KiB."""
SECTOR_SIZE = 512


class Counters(NamedTuple):
    """What one agent has used so far."""

    at: float
    network_bytes: int
    disk_bytes: int
    flushes: int


@dataclass(frozen=True, slots=True)
class Subject:
    """The measured member of one cluster."""

    name: str
    agent: LaunchedAgent
    disk: Path
    """Its block device's directory in /sys."""

    def read(self) -> Counters:
        """Read the kernel's counters. The fields are in Linux's Documentation/block/stat.rst."""
        pid = self.agent.process.pid
        fields = [int(field) for field in (self.disk / "stat").read_text().split()]
        network_bytes = read_sent(pid).byte_count + read_received(pid).byte_count
        return Counters(time.monotonic(), network_bytes, fields[6] * SECTOR_SIZE, fields[15])

    def figures_since(self, before: Counters) -> list[Figure]:
        """Return the memory now, and the rates since an earlier reading."""
        after = self.read()
        elapsed_s = after.at - before.at
        rss_mib, _ = read_memory_mib(self.agent.process.pid)
        rows = (
            ("memory", "MiB", rss_mib),
            ("traffic", "B/s", (after.network_bytes - before.network_bytes) / elapsed_s),
            ("disk writes", "MB/day", (after.disk_bytes - before.disk_bytes) / elapsed_s * DAY_S / 1e6),
            ("disk flushes", "per minute", (after.flushes - before.flushes) / elapsed_s * 60),
        )
        return [figure(f"{self.name}: {name}", unit, [value]) for name, unit, value in rows]


@click.command("device")
@click.option("--seconds", type=Seconds(), default=300.0, show_default=True, help="How long to count.")
@tiny_option
@json_option
def command(seconds: float, is_tiny: bool, as_json: bool) -> int:
    """Measure an idle dial-only member and an ordinary one, with `wan` and `lan`. Takes about eight minutes."""
    if reason := why_not():
        raise click.ClickException(reason)
    cases = [(profile, is_dial_only) for profile in ("wan", "lan") for is_dial_only in (True, False)]
    server_count, settle_s = SERVER_COUNT, SETTLE_S
    if is_tiny:
        cases, server_count, settle_s, seconds = [("lan", True)], 1, 0.0, 2.0
    machine = this_machine()
    program = Program.from_tree(TREE)
    with signals_interrupt(), ExitStack() as stack:
        subjects = [stack.enter_context(_cluster(program, server_count, *case)) for case in cases]
        time.sleep(settle_s)
        readings = [(subject, subject.read()) for subject in subjects]
        time.sleep(seconds)
        figures = [one for subject, before in readings for one in subject.figures_since(before)]
    if as_json:
        print(json.dumps({"machine": machine.as_json(), "figures": [one.as_json() for one in figures]}, indent=2))
    else:
        print(f"{machine.as_line()}\n\n{format_figures(figures)}")
    return 0


@contextmanager
def _cluster(program: Program, server_count: int, profile: str, is_dial_only: bool) -> Iterator[Subject]:
    """Run the servers and the measured member, each in a network namespace."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="shoal-")))
        network = stack.enter_context(closing(SwitchedNetwork(server_count + 1)))
        disk = stack.enter_context(_file_system(directory / "disk"))
        write_key_file(key_file := directory / "cluster.key")

        def address(number: int) -> Address:
            return Address(network.host(number), network.ports(number)[0])

        def start(number: int, parent: Path, *flags: str) -> LaunchedAgent:
            common = (f"--key-file={key_file}", f"--profile={profile}", f"--join={address(1)}")
            agent = LaunchedAgent(program, parent, f"n{number}", *common, *flags)
            agent.gossip = address(number)
            with network.inside(number):
                agent.start()
                stack.callback(agent.close)
                agent.wait_until_ready()
            return agent

        for number in range(1, server_count + 1):
            start(number, directory)
        agent = start(server_count + 1, directory / "disk", *(["--dial-only"] if is_dial_only else []))
        yield Subject(f"{profile}, {'dial-only' if is_dial_only else 'ordinary'}", agent, disk)


@contextmanager
def _file_system(directory: Path) -> Iterator[Path]:
    """Mount a new ext4 file system on a loop device, and yield the device's directory in /sys."""
    directory.mkdir()
    image = directory.with_suffix(".img")
    # Lazy initialization would write in the background during the measurement.
    _run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image, DISK_SIZE)
    _run("mount", "-o", "loop", image, directory)
    try:
        device = directory.stat().st_dev
        yield Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")
    finally:
        _run("umount", directory)


def _run(*words: str | Path) -> None:
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise click.ClickException(f"{words[0]} failed: {done.stderr.strip()}")
