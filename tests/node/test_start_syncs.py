"""The number of fsyncs at a start: on a slow disk each takes seconds."""

import shutil
import sys
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.support.programs import run

STARTED = """
import os, sys, trio
from pathlib import Path
from shoal.node.config.config import Config
from shoal.node.startup import bring_up

async def start():
    async with bring_up(Config.local(name="n1", bind="127.0.0.1:0", data_dir=Path(sys.argv[1]))):
        os._exit(0)

trio.run(start)
"""
"""A node that starts, and ends as by a kill -9."""

STRACE = ("strace", "-f", "-e", "trace=fsync,fdatasync,sync,syncfs", "-o")

FIRST_START = 4
"""The identity, the admin token, the database, and their names in the directory."""
RESTART = 3
"""SQLite's fsyncs for the first commit to a new log: its head, its name, the commit."""


def _count_syncs(directory: Path) -> int:
    trace = directory.with_name("trace")
    run(*STRACE, trace, sys.executable, "-c", STARTED, directory, cwd=ROOT, check=True, timeout_s=60)
    return sum("sync" in line and "resumed" not in line for line in trace.read_text().splitlines())


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("strace") is None, reason="strace is not installed")
def test_first_start_needs_four_fsyncs_and_a_restart_three(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    assert _count_syncs(directory) == FIRST_START
    assert _count_syncs(directory) == RESTART
