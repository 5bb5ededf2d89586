"""Kills a program together with the descendants that have left its process group.

`su -c` starts its command in a new session, so a signal to the group ends only `su`. A hung command would stay behind,
and each run of its check would add another.
"""

import os
import signal
from contextlib import suppress

lazy import psutil  # most nodes never need it


def kill_group(pid: int) -> None:
    """Kill a process group, as far as this user may."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(pid, signal.SIGKILL)


class ProcessTree:
    """The processes that a program had when it was killed."""

    def __init__(self) -> None:
        self._processes: list[psutil.Process] = []

    def kill(self, pid: int) -> None:
        """Kill a group's leader, which must not have been reaped, and all of its descendants. Blocks."""
        try:
            import psutil  # noqa: PLC0415  # an embedded node may first load it here, and that can fail
        except ImportError, OSError:  # no file descriptor is free
            kill_group(pid)
            return

        # The descendants come first, because the death of a parent cuts the link to its children.
        with suppress(psutil.Error, OSError):
            leader = psutil.Process(pid)
            self._processes = [leader, *leader.children(recursive=True)]
        kill_group(pid)
        for process in self._processes:
            with suppress(psutil.Error, OSError):
                process.kill()

    def survivor(self) -> int | None:
        """Return the ID of a process that is still there. It may belong to another user, or be stuck in the kernel."""
        if not self._processes:
            return None
        while self._processes:
            process = self._processes[-1]
            with suppress(psutil.Error, OSError):
                if process.is_running() and process.status() != psutil.STATUS_ZOMBIE:
                    return int(process.pid)
            self._processes.pop()
        return None
