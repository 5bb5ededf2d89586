"""Script checks: the program's exit code determines the status.

The program runs without a shell or stdin, with the node's environment and a lower priority. It gets its own process
group, which is killed on timeout. Its output is read at a limited rate and only the end is kept, so a program that
writes endlessly just blocks on its pipe.
"""

import os
import signal
import subprocess
from contextlib import suppress

import trio

from shoal.node.services.checks.result import CheckResult, Tail, critical, exit_status, reason_of, timed_out, timeout_of
from shoal.node.services.checks.throttle import ReadThrottle
from shoal.protocol.catalog.definition import CheckDefinition

NICENESS = 10
"""A machine that is busy with checks must not look failed to other members."""
READ_SIZE = 65_536
"""A pipe's capacity on Linux."""
GRACE_S = 1.0
"""How long to keep reading after the program exits, if one of its children holds the pipe open."""
REAP_MAX_S = 5.0
"""How long a killed program may take to exit."""


async def check_script(definition: CheckDefinition) -> CheckResult:
    """Run the program once: exit code 0 passing, 1 warning, else critical."""
    tail = Tail(definition.output_size)
    try:
        process = await trio.lowlevel.open_process(
            list(definition.args),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    except (OSError, ValueError) as error:  # ValueError: an argument with a NUL in it
        return critical(f"{definition.args[0]}: {reason_of(error)}")
    try:
        with suppress(OSError):  # it has already exited, or the system forbids it
            os.setpriority(os.PRIO_PGRP, process.pid, NICENESS)
        with trio.move_on_after(timeout_of(definition)):
            await _finish(process, tail)
        code = process.returncode
    finally:
        if process.returncode is None:  # its process and group IDs cannot have been reused yet
            await _kill(process)
        if process.stdout is not None:
            with trio.CancelScope(shield=True):
                await process.stdout.aclose()
    if code is None:
        return timed_out(timeout_of(definition), tail.text())
    return CheckResult(exit_status(code), tail.text())


async def _finish(process: trio.Process, tail: Tail) -> None:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_read, process, tail)
        await process.wait()
        nursery.cancel_scope.deadline = trio.current_time() + GRACE_S


async def _read(process: trio.Process, tail: Tail) -> None:
    stream = process.stdout
    if stream is None:
        return
    throttle = ReadThrottle()
    while data := await stream.receive_some(READ_SIZE):
        tail.add(data)
        await throttle.wait()


async def _kill(process: trio.Process) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(process.pid, signal.SIGKILL)
    with trio.CancelScope(shield=True), trio.move_on_after(REAP_MAX_S):
        await process.wait()
