"""Describes the machine on which a measurement was taken."""

import os
import platform
import subprocess
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
"""The repository root, when running from a checkout."""


@dataclass(frozen=True, slots=True)
class Machine:
    """Processor, Python and commit."""

    cpu: str
    core_count: int
    system: str
    python: str
    commit: str

    @property
    def hardware(self) -> str:
        """The processor, core count and operating system."""
        return f"{self.cpu}, {self.core_count} cores, {self.system}"

    def as_line(self) -> str:
        """Return a one-line description."""
        return f"{self.hardware}; {self.python}; commit {self.commit}"

    def as_json(self) -> dict[str, object]:
        """Return a machine-readable description."""
        return asdict(self)


def this_machine(ignoring: Iterable[str] = ()) -> Machine:
    """Describe where this process runs. Changes to the files in `ignoring` do not mark the commit as modified."""
    return Machine(
        cpu=_cpu_model(),
        core_count=core_count(),
        system=f"{platform.system()} {platform.release()}",
        python=f"{platform.python_implementation()} {platform.python_version()}",
        commit=_commit(ignoring),
    )


def core_count() -> int:
    """Return how many processes can run at once, at least 1."""
    try:
        return len(os.sched_getaffinity(0))  # only the cores that this process may use
    except AttributeError:  # not on macOS
        return os.cpu_count() or 1


def _cpu_model() -> str:
    try:
        with Path("/proc/cpuinfo").open(encoding="utf-8") as file:
            for line in file:
                if line.startswith("model name"):
                    return line.partition(":")[2].strip()
    except OSError:
        pass  # no /proc here
    return platform.processor() or platform.machine()


def _commit(ignoring: Iterable[str]) -> str:
    """Return the commit, with a plus sign if the tree is modified, or `unknown` outside a repository."""
    try:
        name = _git("rev-parse", "--short", "HEAD")
        changes = _git("status", "--porcelain", "--", *(f":(exclude){file}" for file in ignoring))
        return name + ("+" if changes else "")
    except OSError, subprocess.SubprocessError:
        return "unknown"


def _git(*words: str) -> str:
    done = subprocess.run(["git", "-C", str(ROOT), *words], capture_output=True, text=True, check=True, timeout=10)
    return done.stdout.strip()
