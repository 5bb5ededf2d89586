"""Programs do not inherit the variables that systemd addresses to the agent alone."""

import os
from functools import partial

import pytest

from shoal.node.process.program import run_program
from shoal.node.services.checks.result import Tail
from shoal.node.services.checks.script import read_tail

WITHHELD = [
    "NOTIFY_SOCKET",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
    "LISTEN_PID",
    "LISTEN_PIDFDID",
    "LISTEN_FDS",
    "LISTEN_FDNAMES",
    "FDSTORE",
    "MEMORY_PRESSURE_WATCH",
    "MEMORY_PRESSURE_WRITE",
    "SYSTEMD_EXEC_PID",
    "JOURNAL_STREAM",
]
INHERITED = ["LISTEN_PORT", "WATCHDOG_URL", "CREDENTIALS_DIRECTORY", "INVOCATION_ID"]
"""The operator's own variables, and those that describe the whole unit."""


@pytest.mark.parametrize("has_own_environment", [False, True], ids=["check or seed", "handler"])
async def test_only_the_agents_link_to_systemd_is_withheld(monkeypatch, has_own_environment):
    for name in (*WITHHELD, *INHERITED):
        monkeypatch.setenv(name, "1")
    output = Tail(1 << 20)
    environ = dict(os.environ) if has_own_environment else None
    assert await run_program(["env"], 20, partial(read_tail, output), environ=environ) == 0
    seen = {line.partition("=")[0] for line in output.text().splitlines()}
    assert seen & {*WITHHELD, *INHERITED} == set(INHERITED)
    assert all(name in os.environ for name in WITHHELD)
