"""The shell scripts behind `make test` and `make release`."""

import os
import signal
import subprocess

import psutil
import pytest

from tests.support import ROOT
from tests.support.polling import wait_until
from tests.support.programs import run, running

pytestmark = pytest.mark.end_to_end

BESIDE = ("sh", ROOT / "tools/beside.sh")
STEPS = """
first last:
\t@echo $@ >>ran
unreliable: fails follows
fails follows:
\t@echo $@ $(PASSED) >>ran; [ $@ = follows ] || [ -e fixed ]
"""


@pytest.mark.parametrize(("background", "foreground"), [(0, 0), (3, 0), (0, 4)])
def test_commands_beside_each_other_fail_together_and_print_in_turn(tmp_path, background, foreground):
    first = f"sh -c 'echo lint >&2; touch linted; exit {background}'"
    second = f"until [ -e linted ]; do sleep 0.01; done; echo tests; exit {foreground}"
    done = run(*BESIDE, first, "sh", "-c", second, cwd=tmp_path)
    assert (done.returncode, done.stdout) == (background or foreground, "tests\nlint\n")


def test_ctrl_c_ends_the_background_command(tmp_path):
    first = "sh -c 'echo $$ >pid; exec sleep 300'"
    command = (*BESIDE, first, "sh", "-c", "until [ -s pid ]; do sleep 0.01; done; touch began; exec sleep 300")
    with running(command, cwd=tmp_path, process_group=0, stdout=subprocess.DEVNULL) as process:
        wait_until("both commands run", (tmp_path / "began").exists)
        background = psutil.Process(int((tmp_path / "pid").read_text()))
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(60) != 0
        background.wait(60)


def test_release_continues_after_a_failure_and_repeats_only_that(tmp_path):
    def release():
        done = run("sh", ROOT / "tools/release.sh", "record", "first", "unreliable", "last", cwd=tmp_path)
        ran = (tmp_path / "ran").read_text().splitlines()
        (tmp_path / "ran").unlink()
        return done, ran

    (tmp_path / "Makefile").write_text(STEPS)
    unreliable = ["fails record/unreliable.tests", "follows record/unreliable.tests"]
    done, ran = release()
    assert (done.returncode, ran) == (1, ["first", *unreliable, "last"])
    assert [line for line in done.stdout.splitlines() if "FAILED" in line] == ["make unreliable FAILED"]
    (tmp_path / "fixed").touch()
    done, ran = release()
    assert (done.returncode, ran) == (0, unreliable)
