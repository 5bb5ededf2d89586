"""Count the function calls and loaded modules of a real `shoal up`, until its node is ready.

Startup has three stages, each in its own process: the launcher parses the command line, the fork server imports Shoal,
and the forked node binds its ports and builds its HTTP apps. Each stage and each app is counted separately, so that the
expensive ones do not hide a regression in the others.

The counts do not reflect waiting, loops without calls, or work inside C functions. To measure the startup time, run
`python -m benchmarks micro --only up`.
"""

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.check import call_counter
from shoal.benchmarks.check.call_counter import REPORT_VARIABLE, SEPARATE_PARTS, STAGE_ENDS
from shoal.benchmarks.check.measurement import Ratios
from shoal.benchmarks.micro.instruction import CountFailed
from shoal.benchmarks.progress import Progress
from shoal.simulations.processes.child import child_environ

COMMAND = (sys.executable, "-m", "shoal", "up", "--profile", "lan", "--nodes", "1", "--once")
RUN_MAX_S = 180.0
"""Longer than the timeouts of `shoal up` itself, whose errors are more specific."""


def measure_start() -> Ratios:
    """Return the counts of each stage, by label.

    Raises:
        CountFailed: `shoal up` failed, or did not reach the end of a stage.
    """
    Progress("check").report("function calls of shoal up")
    _run_counted()  # fills the bytecode cache, because compiling a module takes more calls than loading it
    return _parse_report(_run_counted())


def _run_counted() -> str:
    """Run `shoal up` with the counter in each of its processes, and return the counter's report."""
    with TemporaryDirectory(prefix="shoal-") as directory:
        shutil.copy(call_counter.__file__, Path(directory) / "sitecustomize.py")
        report = Path(directory) / "report"
        report.touch()
        environ = child_environ() | {"PYTHONPATH": directory, "PYTHONHASHSEED": "0", REPORT_VARIABLE: str(report)}
        try:
            done = subprocess.run(COMMAND, capture_output=True, text=True, check=False, timeout=RUN_MAX_S, env=environ)
        except (OSError, subprocess.TimeoutExpired) as error:
            raise CountFailed(f"`shoal up` could not be counted: {error}.") from error
        if done.returncode != 0:
            last_line = done.stderr.strip().rpartition("\n")[2]
            raise CountFailed(f"`shoal up` exited with {done.returncode}: {last_line}")
        return report.read_text(encoding="utf-8")


def _parse_report(report: str) -> Ratios:
    counts: Ratios = {}
    reported = set()
    for line in report.splitlines():
        stage, calls, modules = line.split("\t")
        reported.add(stage)
        counts[f"shoal up: function calls of the {stage}"] = int(calls)
        if stage in STAGE_ENDS.values():
            counts[f"shoal up: modules loaded in the {stage}"] = int(modules)
    for function, stage in (STAGE_ENDS | SEPARATE_PARTS).items():
        if stage not in reported:
            raise CountFailed(f"`shoal up` never called {function}; update its name in {call_counter.__file__}.")
    return counts
