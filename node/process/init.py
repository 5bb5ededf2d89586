"""The duties of PID 1, for an agent that is a container's first process.

The kernel makes PID 1 the parent of every orphan, such as the children of a script check that timed out, and they stay
zombies until it waits for them. Waiting for any child in the agent itself would also consume the exit status of a
check. So PID 1 forks: the child is the agent, and the parent only reaps and forwards signals.
"""

import os
import signal
from typing import NoReturn

FORWARDED = frozenset({signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM})
PID_VARIABLES = ("LISTEN_PID", "WATCHDOG_PID")
"""A service manager names the process that its sockets and its watchdog are meant for."""
EXIT_SIGNALED = 128
"""Plus the signal's number: the exit code of a process that a signal killed, as shells report it."""


def fork_if_init() -> None:
    """Continue in a child process if this one is PID 1, which then exits with the child's exit code.

    Call this before starting any thread or event loop.
    """
    if os.getpid() != 1:
        return
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # an inherited SIG_IGN would discard the agent's exit status
    awaited = FORWARDED | {signal.SIGCHLD}
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    if agent := os.fork():
        _supervise(agent, awaited)
    for name in PID_VARIABLES:
        if os.environ.get(name) == "1":
            os.environ[name] = str(os.getpid())
    os.setsid()  # otherwise Ctrl-C would arrive twice, from the terminal and forwarded, and the second aborts a leave
    signal.pthread_sigmask(signal.SIG_SETMASK, previous)


def _supervise(agent: int, awaited: frozenset[signal.Signals]) -> NoReturn:
    while True:
        if (number := signal.sigwait(awaited)) != signal.SIGCHLD:
            os.kill(agent, number)
            continue
        while (exited := os.waitpid(-1, os.WNOHANG))[0]:
            if exited[0] == agent:
                code = os.waitstatus_to_exitcode(exited[1])
                os._exit(code if code >= 0 else EXIT_SIGNALED - code)
