"""Running other programs. For Shoal itself, `AgentProcess` and `run_shoal` start faster."""

import os
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any


def run(
    *command: object, timeout_s: float = 120.0, check: bool = False, **options: Any
) -> subprocess.CompletedProcess[str]:
    """Run a program to completion and capture its output as text. Options are passed to `subprocess.run`."""
    words = [str(word) for word in command]
    return subprocess.run(words, capture_output=True, text=True, timeout=timeout_s, check=check, **options)


@contextmanager
def running(command: Sequence[str | Path], *, log: Path | None = None, **options: Any) -> Iterator[subprocess.Popen]:
    """Run a program for the duration of the block, then kill it, close its pipes and reap it.

    Args:
        log: a file that receives standard output and standard error.
        options: passed to `Popen`. Standard input defaults to /dev/null. With `start_new_session=True` or
            `process_group=0`, the whole process group is killed.
    """
    options.setdefault("stdin", subprocess.DEVNULL)
    with ExitStack() as stack:
        if log is not None:
            options["stdout"] = options["stderr"] = stack.enter_context(log.open("wb"))
        process = stack.enter_context(subprocess.Popen(command, **options))
        try:
            yield process
        finally:
            if options.get("start_new_session") or options.get("process_group") == 0:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            process.kill()
