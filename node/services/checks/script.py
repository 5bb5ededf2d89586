"""Script checks: the program's exit code determines the status.

The program runs without a shell or stdin, with the node's environment and a lower priority. Its output is read at a
limited rate and only the end is kept, so a program that writes endlessly just blocks on its pipe.

A run that times out is killed. If one of its processes survives that, as a command under `sudo` does, the check stays
critical and starts no other run until that process has gone.
"""

from functools import partial

import trio

from shoal.node.process.process_tree import ProcessTree
from shoal.node.process.program import run_program
from shoal.node.services.checks.result import CheckResult, Tail, critical, exited, timed_out, timeout_of
from shoal.node.services.checks.secrets import secrets_of
from shoal.node.transport.http.dial import reason_of
from shoal.node.transport.http.throttle import ReadThrottle
from shoal.protocol.catalog.definition import CheckDefinition

READ_SIZE = 65_536
"""A pipe's capacity on Linux."""

_killed: dict[CheckDefinition, ProcessTree] = {}
"""The runs that timed out and may have left a process. There is at most one for each check."""


async def check_script(definition: CheckDefinition, service_name: str = "") -> CheckResult:
    """Run the program once: exit code 0 passing, 1 warning, else critical."""
    earlier_run = _killed.get(definition)
    pid = None if earlier_run is None else earlier_run.survivor()
    if pid is not None:
        return critical(f"process {pid} of an earlier run has timed out, and cannot be killed")
    secrets = secrets_of(definition, service_name=service_name)
    tail = Tail(definition.output_size, secrets)
    killed = ProcessTree()
    try:
        code = await run_program(definition.args, timeout_of(definition), partial(read_tail, tail), killed=killed)
    except (OSError, ValueError) as error:
        return critical(secrets.mask(f"{definition.args[0]}: {reason_of(error)}"))  # it may be a whole command line
    if code is None:
        _record_killed(definition, killed)
        return timed_out(timeout_of(definition), tail.text())
    return exited(code, tail.text())


def _record_killed(definition: CheckDefinition, killed: ProcessTree) -> None:
    for other, tree in list(_killed.items()):
        if tree.survivor() is None:
            _killed.pop(other, None)
    _killed[definition] = killed


async def read_tail(tail: Tail, stream: trio.abc.ReceiveStream) -> None:
    """Read a program's output into `tail`, at a limited rate."""
    throttle = ReadThrottle()
    while data := await stream.receive_some(READ_SIZE):
        tail.add(data)
        await throttle.wait()
