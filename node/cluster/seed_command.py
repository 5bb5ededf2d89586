"""Runs the command of an `exec:` seed.

It runs in /bin/sh with the node's environment, no stdin and a lower priority. It gets its own process group, which is
killed if it exceeds a limit or the node stops.
"""

import logging
from functools import partial

import trio

from shoal.node.config.seed_source import SeedCommand
from shoal.node.process.program import run_program
from shoal.protocol.error import InvalidRequest

TIMEOUT_S = 30.0
STDERR_SHOWN_MAX = 1_024
"""Bytes from the end of stderr that are logged after a failure."""

_log = logging.getLogger("shoal.agent")
"""Stderr may contain credentials. Support bundles omit the arguments of this logger, but not those of shoal.join."""


async def run_seed_command(command: SeedCommand, size_max: int) -> bytes:
    """Return the command's standard output. If it fails, log the end of its stderr.

    Raises:
        InvalidRequest: it cannot start, fails, times out, or writes more than `size_max` bytes to either stream.
    """
    args = ["/bin/sh", "-c", command.script]
    stdout = bytearray()
    stderr = bytearray()

    async def read(into: bytearray, pipe: trio.abc.ReceiveStream) -> None:
        async for data in pipe:
            into += data
            if len(into) > size_max:
                overflow.cancel()

    try:
        with trio.CancelScope() as overflow:
            code = await run_program(args, TIMEOUT_S, partial(read, stdout), read_errors=partial(read, stderr))
    except OSError as error:
        raise InvalidRequest(f"cannot start the command: {error.strerror}") from None
    if overflow.cancel_called:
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
