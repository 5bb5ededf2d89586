"""Runs the program of a check, a handler or a seed in its own process group, which is killed on timeout."""

import os
import select
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, cast

import trio

from shoal.node.process.process_tree import ProcessTree, kill_group
from shoal.node.runtime.host import prefer_thread
from shoal.node.runtime.shortage import NoThread

NICENESS = 10
"""A machine that is busy with checks or a cloud's CLI must not look failed to other members."""
GRACE_S = 1.0
"""How long to keep reading after the program exits, if one of its children holds a pipe open."""
REAP_MAX_S = 5.0
"""How long a killed program may take to exit."""
POLL_S = 0.02
"""How often to ask whether a program has exited, if the kernel cannot report it."""

SYSTEMD_VARIABLES = frozenset({
    *("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "FDSTORE"),
    *("LISTEN_PID", "LISTEN_PIDFDID", "LISTEN_FDS", "LISTEN_FDNAMES"),
    *("MEMORY_PRESSURE_WATCH", "MEMORY_PRESSURE_WRITE", "SYSTEMD_EXEC_PID", "JOURNAL_STREAM"),
})  # fmt: skip
"""What systemd addresses to a service's main process. With these, `systemctl` would report its exit as the agent's.

They are named in full, because an operator may set LISTEN_PORT for a script. Variables that describe the whole unit,
such as CREDENTIALS_DIRECTORY, are inherited.
"""

Reader = Callable[[trio.abc.ReceiveStream], Awaitable[None]]


class Policy(NamedTuple):
    """How a program and its children are treated."""

    is_nice: bool = True
    keeps_output_open: bool = False
    """Whether output after the run is discarded. Otherwise it raises SIGPIPE in the writer."""
    survives_cancel: bool = False
    """Whether only a timeout kills the program."""
    spares_detached: bool = False
    """Whether descendants that have left the process group, such as daemons, survive when the program is killed."""


BACKGROUND = Policy()


async def run_program(
    args: Sequence[str],
    timeout_s: float,
    read_output: Reader,
    stdin: bytes = b"",
    environ: Mapping[str, str] | None = None,
    policy: Policy = BACKGROUND,
    read_errors: Reader | None = None,
    killed: ProcessTree | None = None,
) -> int | None:
    """Return a program's exit code, or None if it timed out. Without `read_errors`, stderr is part of the output.

    The program gets `environ`, by default this process's, without `SYSTEMD_VARIABLES`. If it is killed, `killed`
    records its processes.

    Raises:
        OSError: it could not be started.
        ValueError: an argument or a variable contains a NUL.
    """
    variables = os.environ if environ is None else environ
    process = await _start(
        args,
        stdin=subprocess.PIPE if stdin else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE if read_errors else subprocess.STDOUT,
        env={name: value for name, value in variables.items() if name not in SYSTEMD_VARIABLES},
    )
    timeout = trio.move_on_after(timeout_s)
    try:
        if policy.is_nice:
            with suppress(OSError):  # it has already exited, or the system forbids it
                os.setpriority(os.PRIO_PGRP, process.pid, os.nice(0) + NICENESS)
        with timeout:
            async with trio.open_nursery() as nursery:
                for read, stream in ((read_output, process.stdout), (read_errors, process.stderr)):
                    if read and stream:
                        nursery.start_soon(read, stream)
                if process.stdin is not None:
                    nursery.start_soon(_write, process.stdin, stdin)
                await _wait(process)
                nursery.cancel_scope.deadline = trio.current_time() + GRACE_S
        return process.returncode
    finally:
        if process.returncode is None:  # its process and group IDs cannot have been reused yet
            if policy.survives_cancel and not timeout.cancelled_caught:
                trio.lowlevel.spawn_system_task(_wait, process)
            else:
                with trio.CancelScope(shield=True):
                    await _kill(process, None if policy.spares_detached else killed or ProcessTree())
        with trio.CancelScope(shield=True):
            if policy.keeps_output_open:
                await _discard_output(cast(trio.lowlevel.FdStream, process.stdout).fileno())
            for pipe in filter(None, (process.stdin, process.stdout, process.stderr)):
                await pipe.aclose()


async def _start(args: Sequence[str], **options: Any) -> trio.Process:
    """Start a program in a new session. Raises `NoThread` at the limit of tasks, and other errors as `Popen` does."""
    try:
        return await trio.lowlevel.open_process(list(args), start_new_session=True, **options)
    except RuntimeError, BlockingIOError:  # from the thread in which Trio forks, and from the fork
        raise NoThread from None


async def _wait(process: trio.Process) -> None:
    """Wait for a program to exit, without a thread.

    Trio has no pidfd on an old kernel, or if no descriptor was free. It would then start a thread in a system task,
    where a failure ends the whole event loop.
    """
    if sys.platform == "linux" and getattr(process, "_pidfd", None) is None:
        while process.poll() is None:  # noqa: ASYNC110
            await trio.sleep(POLL_S)
    await process.wait()


async def _kill(process: trio.Process, tree: ProcessTree | None) -> None:
    if tree is None:
        kill_group(process.pid)
    else:
        # Finding the descendants reads the whole process table. The limiter keeps that from waiting for Trio's pool.
        await prefer_thread(partial(tree.kill, process.pid), trio.CapacityLimiter(1))
    with trio.move_on_after(REAP_MAX_S):
        await _wait(process)


async def _discard_output(pipe: int) -> None:
    """If a pipe still has a writer, pass it to a `cat` that lives as long as the writer, even if this process exits."""
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    if any(flags & select.POLLHUP for _, flags in poll.poll(0)):
        return
    os.set_blocking(pipe, True)
    with suppress(OSError):  # out of processes or descriptors
        command = ["/bin/sh", "-c", "exec 3<&0 >/dev/null 2>&1; command -p cat <&3 &"]
        await _wait(await _start(command, stdin=pipe, cwd="/", env={}))


async def _write(pipe: trio.abc.SendStream, data: bytes) -> None:
    with suppress(trio.BrokenResourceError):  # the program need not read its input
        await pipe.send_all(data)
    await pipe.aclose()
