"""The priority prefixes of sd-daemon(3), which journald reads and removes."""

import json
import os
import re
import signal
import subprocess

import pytest

from shoal.simulations.processes.child import child_environ
from shoal.up.fork_server import COMMAND
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def run_agent(directory, journal, *flags):
    """Return the lines of stdout and stderr. `journal` names the one that $JOURNAL_STREAM describes."""
    paths = {name: directory / name for name in ("out", "err", "elsewhere")}
    for path in paths.values():
        path.touch()
    status = paths[journal].stat()
    environ = child_environ() | {"JOURNAL_STREAM": f"{status.st_dev}:{status.st_ino}"}
    words = ["agent", "--bind", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data-dir", os.fspath(directory / "data")]
    with paths["out"].open("wb") as out, paths["err"].open("wb") as err:
        process = subprocess.Popen([*COMMAND, *words, "--offer-metrics", *flags], stdout=out, stderr=err, env=environ)

    def has_started():
        return process.poll() is not None or any("running alone" in path.read_text() for path in paths.values())

    try:
        wait_until("the agent has started", has_started, 60)
        process.send_signal(signal.SIGTERM)
        process.wait(20)
    finally:
        process.kill()
    return paths["out"].read_text().splitlines(), paths["err"].read_text().splitlines()


WARNS = ("--advertise", "192.0.2.1")
"""Makes `offer_metrics` warn that HTTP is on loopback. A node without peers sends nothing."""


def test_text_lines_carry_their_priority(tmp_path):
    _, lines = run_agent(tmp_path, "err", *WARNS)
    assert {re.match(r"(<\d>)?\S+ (\w+)", line).groups() for line in lines} == {("<6>", "INFO"), ("<4>", "WARNING")}


def test_json_lines_carry_their_priority(tmp_path):
    lines, _ = run_agent(tmp_path, "out", "--log-json", *WARNS)
    assert {(line[:3], json.loads(line[3:])["level"]) for line in lines} == {("<6>", "info"), ("<4>", "warning")}


@pytest.mark.parametrize(("journal", "flags"), [("elsewhere", ()), ("err", ("--log-json",))])
def test_redirected_log_has_no_prefixes(tmp_path, journal, flags):
    out, err = run_agent(tmp_path, journal, *flags)
    assert out + err
    assert not [line for line in out + err if line.startswith("<")]


@pytest.mark.parametrize("flags", [("--profile", "typo"), ("--log-json", "--join-token", "typo")])
def test_reason_for_a_failed_start_is_an_error(tmp_path, flags):
    _, lines = run_agent(tmp_path, "err", *flags)
    assert [line[:10] for line in lines] == ["<3>shoal: "]
