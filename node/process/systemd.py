"""systemd's sd_notify protocol and log priorities, without libsystemd. See sd_notify(3) and sd_watchdog_enabled(3).

Each message is a datagram of KEY=VALUE lines to the Unix socket in $NOTIFY_SOCKET. A leading "@" selects Linux's
abstract namespace. If the variable is unset, nothing is sent.
"""

import logging
import os
import re
import socket
import time
from collections.abc import Mapping
from typing import TextIO

from shoal.protocol.escape import fit

STATUS_LENGTH_MAX = 200
"""One line in `systemctl status`."""

_PRIORITIES = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
"""The syslog priority from each level up."""
_DEBUG_PRIORITY = 7

_log = logging.getLogger("shoal.agent")


def is_journal(stream: TextIO | None) -> bool:
    """Return whether a stream is connected to journald. $JOURNAL_STREAM alone may be inherited, so it is compared."""
    try:
        status = None if stream is None else os.fstat(stream.fileno())
    except OSError, ValueError:  # closed, or in memory
        return False
    return status is not None and os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def add_priority(text: str, level: int) -> str:
    """Start each line with the prefix that journald turns into its priority. See sd-daemon(3)."""
    priority = next((priority for lowest, priority in _PRIORITIES if level >= lowest), _DEBUG_PRIORITY)
    return "\n".join(f"<{priority}>{line}" for line in text.split("\n"))


class Notifier:
    """Notifies the service manager, if there is one. Each method returns whether it sent anything, and logs errors."""

    def __init__(self, environ: Mapping[str, str] = os.environ) -> None:
        """Read $NOTIFY_SOCKET, $WATCHDOG_USEC and $WATCHDOG_PID; invalid values are ignored."""
        name = environ.get("NOTIFY_SOCKET", "")
        self._path = re.sub("^@", "\0", name) if name.startswith(("/", "@")) else ""
        self.watchdog_interval_s = _watchdog_interval_s(environ) if self._path else None
        """How often to call `watchdog`: half of the manager's timeout, or None if it has none."""

    def ready(self, status: str = "") -> bool:
        """Report that startup or a reload has finished."""
        return self._send("READY=1", status)

    def reloading(self) -> bool:
        """Report that a reload has begun. Call `ready` when it ends."""
        return self._send(f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}")

    def stopping(self) -> bool:
        return self._send("STOPPING=1")

    def watchdog(self) -> bool:
        return self._send("WATCHDOG=1")

    def _send(self, lines: str, status: str = "") -> bool:
        if not self._path:
            return False
        if status:
            line = fit(" ".join(status.split()), STATUS_LENGTH_MAX)
            lines += f"\nSTATUS={line}"
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)  # a manager that does not read must not hold up the node
                sender.sendto(lines.encode(), self._path)
        except OSError as error:
            _log.warning("cannot notify the service manager at %s: %s", self._path.replace("\0", "@"), error)
            return False
        return True


def _watchdog_interval_s(environ: Mapping[str, str]) -> float | None:
    period = environ.get("WATCHDOG_USEC", "")
    pid = environ.get("WATCHDOG_PID", "")
    if not (period.isascii() and period.isdecimal()) or int(period[:18]) == 0:
        return None
    if pid and pid != str(os.getpid()):  # meant for another process of the unit
        return None
    return int(period[:18]) / 2e6
