"""Shoal runs without Linux's system calls and /proc. `macos/sitecustomize.py` takes them away."""

import os
import select
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from shoal.node.process import log_queue
from tests.platforms import lost_lock
from tests.support.effort import long_cases
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

HERE = Path(__file__).parent
TIMEOUT_S = 240
QUICK_VISITS = ("state across commits", "queue from within a transaction", "journal")


def run_as_on_macos(*arguments):
    environ = dict(os.environ)
    if sys.platform == "linux":
        environ["PYTHONPATH"] = os.pathsep.join(map(str, (HERE / "macos", HERE.parents[1])))
    done = run(sys.executable, *arguments, env=environ, timeout_s=TIMEOUT_S)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout


@pytest.mark.parametrize("steps", ["http checks embedding", *long_cases("cluster up imports")])
def test_cluster_runs(tmp_path, steps):
    run_as_on_macos(HERE / "smoke.py", tmp_path, *steps.split())


@pytest.mark.parametrize("case", [*QUICK_VISITS, *long_cases(*sorted(lost_lock.CASES.keys() - QUICK_VISITS))])
def test_another_program_in_a_database_loses_no_acknowledged_write(tmp_path, case):
    run_as_on_macos(HERE / "lost_lock.py", tmp_path, case)


@pytest.mark.long
def test_child_ends_with_its_parent():
    """The child inherits the output pipes, so the run ends only when the child does."""
    child = (
        "import sys, time; from shoal.node.process import parent_death; parent_death.die_with_parent();"
        "print(sys.platform, flush=True); time.sleep(60); sys.exit('outlived its parent')"
    )
    parent = (
        "import os, subprocess, sys; os.environ['SHOAL_DIE_WITH_PARENT'] = str(os.getpid());"
        f"child = subprocess.Popen([sys.executable, '-c', {child!r}], stdout=subprocess.PIPE);"
        "print(child.stdout.readline().decode(), flush=True); os._exit(0)"
    )
    assert run_as_on_macos("-c", parent).strip() == "darwin"


def test_log_waits_for_its_output_without_poll(monkeypatch):
    """The wait lasts while the pipe is full, and ends when it has been read."""
    monkeypatch.delattr(select, "poll", raising=False)
    reading, writing = os.pipe()
    with os.fdopen(reading, "rb", 0) as reader, os.fdopen(writing, "wb", 0) as writer, ThreadPoolExecutor() as threads:
        os.set_blocking(writing, False)
        while writer.write(bytes(4096)):
            pass
        waiting = threads.submit(log_queue._wait_writable, writing)
        is_early = bool(wait([waiting], 0.05).done)
        reader.read(1 << 20)
        waiting.result(TIMEOUT_S)
    assert not is_early
