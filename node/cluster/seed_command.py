"""Runs the command of an `exec:` seed.

It runs in /bin/sh with the node's environment, no stdin and a lower priority. It gets its own process group, which is
killed if it exceeds a limit or the node stops.
"""

import logging
import os
import signal
import subprocess
from contextlib import suppress
from typing import cast

import trio

from shoal.node.config.seed_source import SeedCommand
from shoal.protocol.error import InvalidRequest

TIMEOUT_S = 30.0
GRACE_S = 1.0
"""How long to keep reading after the command exits, if one of its children holds a pipe open."""
REAP_MAX_S = 5.0
"""How long a killed command may take to exit."""
STDERR_SHOWN_MAX = 1_024
"""Bytes from the end of stderr that are logged after a failure."""
NICENESS = 10
"""A cloud's CLI can take a second of CPU time, which must not delay probes."""

_log = logging.getLogger("shoal.agent")
"""Stderr may contain credentials. Support bundles omit the arguments of this logger, but not those of shoal.join."""


async def run_seed_command(command: SeedCommand, size_max: int) -> bytes:
    """Return the command's standard output. If it fails, log the end of its stderr.

    Raises:
        InvalidRequest: it cannot start, fails, times out, or writes more than `size_max` bytes to either stream.
    """
    try:
        process = await trio.lowlevel.open_process(
            ["/bin/sh", "-c", command.script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            start_new_session=True,
        )
    except OSError as error:
        raise InvalidRequest(f"cannot start the command: {error.strerror}") from None
    stdout, stderr = bytearray(), bytearray()
    code = await _collect(process, stdout, stderr, size_max)
    if max(len(stdout), len(stderr)) > size_max:
        failure = f"the command printed more than {size_max // 1_024} KiB"
    elif code is None:
        failure = f"the command did not finish within {TIMEOUT_S:g} s"
    elif code:
        failure = f"the command exited with status {code}" if code > 0 else f"the command was killed by signal {-code}"
    else:
        return bytes(stdout)
    if shown := " ".join(stderr[-STDERR_SHOWN_MAX:].decode(errors="replace").split()):
        _log.warning("stderr of the seed %s: %r", command, shown)
    raise InvalidRequest(failure)


async def _collect(process: trio.Process, stdout: bytearray, stderr: bytearray, size_max: int) -> int | None:
    """Read both pipes and close them. Return the exit code, or None if the process had to be killed."""
    pipes = cast(tuple[trio.lowlevel.FdStream, ...], (process.stdout, process.stderr))

    async def read(pipe: trio.lowlevel.FdStream, into: bytearray) -> None:
        async for data in pipe:
            into += data
            if len(into) > size_max:
                nursery.cancel_scope.cancel()

    try:
        with suppress(OSError):  # it has already exited, or the system forbids it
            os.setpriority(os.PRIO_PGRP, process.pid, NICENESS)
        with trio.move_on_after(TIMEOUT_S):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(read, pipes[0], stdout)
                nursery.start_soon(read, pipes[1], stderr)
                await process.wait()
                nursery.cancel_scope.deadline = trio.current_time() + GRACE_S
        return process.returncode
    finally:
        for pipe in pipes:
            pipe.close()
        if process.returncode is None:  # its process and group IDs cannot have been reused yet
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.CancelScope(shield=True), trio.move_on_after(REAP_MAX_S):
                await process.wait()
