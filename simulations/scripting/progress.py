"""Shows on standard error how far a long run has come."""

import sys
import time
from collections.abc import Callable

import trio

QUIET_S = 5.0
"""A shorter run prints nothing."""
TERMINAL_INTERVAL_S = 0.5
LOG_INTERVAL_S = 15.0
POLL_S = 0.1
"""In virtual time, so that the real clock never affects the order of tasks."""
CLEAR_LINE = "\x1b[K"


async def show_progress(describe: Callable[[], str]) -> None:
    """Print a line now and then, until canceled. On a terminal, each replaces the last."""
    is_terminal = sys.stderr.isatty()
    began = time.monotonic()
    due_s = QUIET_S
    try:
        while True:
            await trio.sleep(POLL_S)
            elapsed_s = time.monotonic() - began
            if elapsed_s >= due_s:
                line = f"[{elapsed_s:.0f} s] {describe()}"
                _write(f"{CLEAR_LINE}{line}\r" if is_terminal else f"{line}\n")
                due_s = elapsed_s + (TERMINAL_INTERVAL_S if is_terminal else LOG_INTERVAL_S)
    finally:
        if is_terminal and due_s > QUIET_S:
            _write(CLEAR_LINE)


def _write(text: str) -> None:
    sys.stderr.write(text)
    sys.stderr.flush()
