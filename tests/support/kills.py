"""Kills an operation at each of its steps in turn."""

import io
import multiprocessing
import os
import signal
import sqlite3
import sys
from collections.abc import Callable

TIMEOUT_S = 60.0
STEPS_MAX = 1000
"""More than any command has."""

_CHANGES = frozenset({"open", "write", "ftruncate", "mkdir", "rmdir", "chmod", "link", "rename", "replace", "unlink"})


def is_killed_at(step: int, operation: Callable[[], object]) -> bool:
    """Run an operation in a forked child, and kill -9 it after its call number `step` that may change a file.

    Returns False if the operation succeeded before that step.
    """
    assert step < STEPS_MAX
    remaining = step

    def count(_frame: object, event: str, function: object) -> None:
        nonlocal remaining
        if event == "c_return" and _may_change_a_file(function):
            if not remaining:
                os.kill(os.getpid(), signal.SIGKILL)
            remaining -= 1

    def run() -> None:
        sys.setprofile(count)
        operation()
        sys.setprofile(None)

    child = multiprocessing.get_context("fork").Process(target=run)
    child.start()
    child.join(TIMEOUT_S)
    status = child.exitcode
    child.kill()
    assert status in (0, -signal.SIGKILL)
    return status != 0


def _may_change_a_file(function: object) -> bool:
    owner = getattr(function, "__self__", None)
    if isinstance(owner, io.BufferedWriter | io.BufferedRandom | sqlite3.Connection):
        return True
    return owner is sys.modules["posix"] and getattr(function, "__name__", "") in _CHANGES
