"""Start child processes with a clean environment, and stop them when this process exits."""

import fcntl
import os
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from socket import socket
from types import FrameType
from typing import IO, NoReturn

from shoal.node.process import parent_death

FOREIGN_VARIABLES = ("SHOAL_", "PYTHON")
"""Prefixes of the variables that children do not inherit: another agent's settings, and interpreter options such as
PYTHONDONTWRITEBYTECODE, which would make every start recompile everything."""


def child_environ() -> dict[str, str]:
    """Return this process's environment for a child that calls `parent_death.die_with_parent`."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(FOREIGN_VARIABLES)}
    return inherited | {parent_death.VARIABLE: str(os.getpid())}


def start_child(
    command: Sequence[str],
    stdout: int | IO[bytes],
    stderr: int | IO[bytes] | None = None,
    environ: Mapping[str, str] | None = None,
) -> subprocess.Popen[bytes]:
    """Start a program with no stdin, in its own process group so that Ctrl-C reaches only this process."""
    return subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, env=environ or child_environ(), process_group=0
    )


def start_activated(
    command: Sequence[str], sockets: Sequence[socket], stdout: IO[bytes], stderr: IO[bytes], environ: Mapping[str, str]
) -> subprocess.Popen[bytes]:
    """Like `start_child`, but pass sockets as systemd does: from file descriptor 3 on, announced in $LISTEN_FDS."""
    copies = [fcntl.fcntl(one, fcntl.F_DUPFD_CLOEXEC, 3 + len(sockets)) for one in sockets]  # above all targets
    moves = " ".join(f"{target}<&{copy}-" for target, copy in enumerate(copies, 3))
    words = ["bash", "-c", f'LISTEN_PID=$$ LISTEN_FDS={len(copies)} exec "$@" {moves}', "bash", *command]
    try:
        return subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr, env=environ, pass_fds=copies, process_group=0
        )
    finally:
        for copy in copies:
            os.close(copy)


@contextmanager
def signals_interrupt() -> Iterator[None]:
    """Raise KeyboardInterrupt on SIGTERM and SIGHUP too, so that the block's cleanup runs."""

    def interrupt(_number: int, _frame: FrameType | None) -> NoReturn:
        raise KeyboardInterrupt

    before = {number: signal.signal(number, interrupt) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
