"""Script checks: the program's exit code determines the status.

The program runs without a shell or stdin, with the node's environment and a lower priority. It gets its own process
group, which is killed on timeout. Its output is read at a limited rate and only the end is kept, so a program that
writes endlessly just blocks on its pipe. Event handlers share this through `run_program`.
"""

import os
import select
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, cast

import trio

from shoal.node.services.checks.result import CheckResult, Tail, critical, exit_status, timed_out, timeout_of
from shoal.node.transport.http.dial import reason_of
from shoal.node.transport.http.throttle import ReadThrottle
from shoal.protocol.catalog.definition import CheckDefinition

NICENESS = 10
"""A machine that is busy with checks must not look failed to other members."""
READ_SIZE = 65_536
"""A pipe's capacity on Linux."""
GRACE_S = 1.0
"""How long to keep reading after the program exits, if one of its children holds the pipe open."""
REAP_MAX_S = 5.0
"""How long a killed program may take to exit."""


class Policy(NamedTuple):
    """How a program and its children are treated."""

    is_nice: bool = True
    keeps_output_open: bool = False
    """Whether output after the run is discarded. Otherwise it raises SIGPIPE in the writer."""
    survives_cancel: bool = False
    """Whether only a timeout kills the program."""


CHECK = Policy()


async def check_script(definition: CheckDefinition) -> CheckResult:
    """Run the program once: exit code 0 passing, 1 warning, else critical."""
    tail = Tail(definition.output_size)
    try:
        code = await run_program(definition.args, timeout_of(definition), tail)
    except (OSError, ValueError) as error:
        return critical(f"{definition.args[0]}: {reason_of(error)}")
    if code is None:
        return timed_out(timeout_of(definition), tail.text())
    return CheckResult(exit_status(code), tail.text())


async def run_program(
    args: Sequence[str],
    timeout_s: float,
    tail: Tail,
    stdin: bytes = b"",
    environ: Mapping[str, str] | None = None,
    policy: Policy = CHECK,
) -> int | None:
    """Run a program, and collect its output in `tail`. Return its exit code, or None if it timed out.

    Raises:
        OSError: it could not be started.
        ValueError: an argument or a variable contains a NUL.
    """
    process = await trio.lowlevel.open_process(
        list(args),
        stdin=subprocess.PIPE if stdin else subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env=environ,
        start_new_session=True,
    )
    timeout = trio.move_on_after(timeout_s)
    try:
        if policy.is_nice:
            with suppress(OSError):  # it has already exited, or the system forbids it
                os.setpriority(os.PRIO_PGRP, process.pid, os.nice(0) + NICENESS)
        with timeout:
            await _finish(process, tail, stdin)
        return process.returncode
    finally:
        if process.returncode is None:  # its process and group IDs cannot have been reused yet
            if policy.survives_cancel and not timeout.cancelled_caught:
                trio.lowlevel.spawn_system_task(process.wait)
            else:
                await _kill(process)
        with trio.CancelScope(shield=True):
            if policy.keeps_output_open:
                await _discard_output(cast(trio.lowlevel.FdStream, process.stdout).fileno())
            for pipe in filter(None, (process.stdin, process.stdout)):
                await pipe.aclose()


async def _discard_output(pipe: int) -> None:
    """If a pipe still has a writer, pass it to a `cat` that lives as long as the writer, even if this process exits."""
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    if any(flags & select.POLLHUP for _, flags in poll.poll(0)):
        return
    os.set_blocking(pipe, True)
    with suppress(OSError):  # out of processes or descriptors
        command = ["/bin/sh", "-c", "exec 3<&0 >/dev/null 2>&1; command -p cat <&3 &"]
        await trio.run_process(command, stdin=pipe, check=False, cwd="/", env={}, start_new_session=True)


async def _finish(process: trio.Process, tail: Tail, stdin: bytes) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_read, cast(trio.abc.ReceiveStream, process.stdout), tail)
        if process.stdin is not None:
            nursery.start_soon(_write, process.stdin, stdin)
        await process.wait()
        nursery.cancel_scope.deadline = trio.current_time() + GRACE_S


async def _write(pipe: trio.abc.SendStream, data: bytes) -> None:
    with suppress(trio.BrokenResourceError):  # the program need not read its input
        await pipe.send_all(data)
    await pipe.aclose()


async def _read(stream: trio.abc.ReceiveStream, tail: Tail) -> None:
    throttle = ReadThrottle()
    while data := await stream.receive_some(READ_SIZE):
        tail.add(data)
        await throttle.wait()


async def _kill(process: trio.Process) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    with trio.CancelScope(shield=True), trio.move_on_after(REAP_MAX_S):
        await process.wait()
