"""Count the instructions per call of a kernel, which are unaffected by other load on the machine.

This uses valgrind's callgrind rather than perf. Virtual machines rarely expose hardware counters (`perf stat -e
instructions:u` says `<not supported>`), and valgrind needs neither counters nor privileges. Two runs usually agree
within 1%, and occasionally 3%. One process makes N calls and then 2N, and taking the difference cancels the setup cost.
Hashes and keys are seeded.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.micro.counted import MARK, PARTS
from shoal.benchmarks.micro.kernel import Kernel

TOOL = "valgrind"
COUNT_MAX_S = 900.0
"""Callgrind slows Python about fiftyfold. All kernels together take under a minute."""
CALLS_MAX = 100_000
TINY_CALLS = 2
KEPT_VARIABLES = ("PATH", "LD_LIBRARY_PATH")
"""The environment is kept minimal: it lives on the stack, so its size shifts addresses and object hashes."""
_TOTAL = re.compile(r"^totals: (\d+)$", re.MULTILINE)


class CountFailed(Exception):
    """Instructions cannot be counted on this machine. The message is a single line."""


def is_countable() -> bool:
    """Return whether the tool is installed."""
    return shutil.which(TOOL) is not None


def count_instructions(kernels: Sequence[Kernel], calls_max: int = CALLS_MAX) -> dict[str, float]:
    """Return the instructions per call, by kernel label.

    Raises:
        CountFailed: the tool is missing, or its run failed.
    """
    if not is_countable():
        raise CountFailed(f"{TOOL} is not installed (Debian: apt-get install {TOOL}), so no instructions are counted.")
    with TemporaryDirectory(prefix="shoal-") as directory:
        out = Path(directory) / "out"
        _run_counted(out, [str(calls_max), *(kernel.label for kernel in kernels)])
        # File .1 covers everything before the first mark, and the unnumbered file everything after the last.
        totals = [_read_total(out.with_suffix(f".{part}")) for part in range(1, PARTS * len(kernels) + 1)]
    counts = {}
    for index, kernel in enumerate(kernels):
        _, once, twice = totals[PARTS * index : PARTS * (index + 1)]
        counts[kernel.label] = (twice - once) / min(kernel.count, calls_max)
    return counts


def _run_counted(out: Path, arguments: list[str]) -> None:
    command = [
        *(TOOL, "--tool=callgrind", f"--dump-before={MARK}", f"--callgrind-out-file={out}"),
        *(sys.executable, "-s", "-m", "shoal.benchmarks.micro.counted", *arguments),
    ]
    environ = {name: os.environ[name] for name in KEPT_VARIABLES if name in os.environ} | {"PYTHONHASHSEED": "0"}
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=COUNT_MAX_S, env=environ)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CountFailed(f"{TOOL} failed to count instructions: {error}.") from error
    if done.returncode != 0:
        raise CountFailed(f"{TOOL} exited with {done.returncode}: {done.stderr[-500:].strip()}")


def _read_total(part: Path) -> int:
    try:
        found = _TOTAL.search(part.read_text())
    except OSError as error:
        raise CountFailed(f"{TOOL} did not write {part.name}: it did not detect the calls to {MARK}.") from error
    if found is None:
        raise CountFailed(f"{TOOL} wrote no total into {part.name}.")
    return int(found[1])
