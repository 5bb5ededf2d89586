"""Count what a host from the production guide has in memory after ordinary use.

RSS depends on the kernel, the C library and the build of Python, so the check compares two counts instead. The blocks
of Python's allocator follow the heap, which is mostly code. They miss native code, and hardly show one more
library, so the modules of libraries are counted too. To measure the RSS, run
`python -m benchmarks startup --only production`.
"""

import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import click

from shoal.benchmarks.check import memory_counter
from shoal.benchmarks.check.measurement import Ratios
from shoal.benchmarks.launched_agent import Program
from shoal.benchmarks.micro.instruction import CountFailed
from shoal.benchmarks.production_host import running_host
from shoal.benchmarks.progress import Progress
from shoal.client.error import ClientError
from shoal.simulations.machine import ROOT
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until

LABELS = ("production host: allocated blocks", "production host: modules of libraries")


def measure_memory(tree: Path = ROOT) -> Ratios:
    """Return the counts of a source tree, by label.

    Raises:
        CountFailed: the host did not start, or a request failed.
    """
    Progress("check").report("memory of a production host")
    try:
        with TemporaryDirectory(prefix="shoal-") as directory:
            counts = _run_counted(tree, Path(directory)).split()
    except (OSError, ClientError, ExpectationFailed, subprocess.SubprocessError, click.ClickException) as error:
        raise CountFailed(f"The memory of a production host could not be counted: {error}") from error
    return dict(zip(LABELS, map(int, counts), strict=True))


def _run_counted(tree: Path, directory: Path) -> str:
    """Run and use a host that has the counter, and return the counter's report."""
    shutil.copy(memory_counter.__file__, directory / "sitecustomize.py")
    report = directory / "report"
    report.touch()
    environ = {"PYTHONPATH": f"{directory}:{tree}", memory_counter.REPORT_VARIABLE: str(report)}
    with running_host(Program(Program.from_tree(tree).command, environ)) as host:
        host.use()
        host.process.send_signal(memory_counter.SIGNAL)
        wait_until("the host reports its memory", lambda: report.read_text("utf-8").endswith("\n"))
    return report.read_text("utf-8")
