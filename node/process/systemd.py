"""Notifying the service manager: systemd's sd_notify protocol, without libsystemd.

Messages are datagrams of KEY=VALUE lines to the unix socket in $NOTIFY_SOCKET; a name that begins with "@" is abstract
(Linux), its first byte being zero. Without that variable nothing is sent. See sd_notify(3) and sd_watchdog_enabled(3).
"""

import logging
import os
import socket
import time
from collections.abc import Mapping
from typing import Self

STATUS_LENGTH_MAX = 200
"""One line in `systemctl status`."""

_log = logging.getLogger("shoal.agent")


class Notifier:
    """Notifies the service manager, if there is one. Errors are logged, not raised."""

    def __init__(self, socket_name: str, watchdog_interval_s: float | None = None) -> None:
        """Send to the socket of this name; with an empty one nothing is sent."""
        self._path = "\0" + socket_name[1:] if socket_name.startswith("@") else socket_name
        self.watchdog_interval_s = watchdog_interval_s
        """How often `watchdog` must be called, seconds: half of the manager's timeout. None: never."""

    @classmethod
    def from_environ(cls, environ: Mapping[str, str] = os.environ) -> Self:
        """Read $NOTIFY_SOCKET, $WATCHDOG_USEC and $WATCHDOG_PID; invalid values are ignored."""
        name = environ.get("NOTIFY_SOCKET", "")
        if not name.startswith(("/", "@")):
            return cls("")
        return cls(name, _watchdog_interval_s(environ))

    def ready(self, status: str = "") -> bool:
        """Notify that the start is complete, or a reload."""
        return self._send("READY=1", status)

    def status(self, status: str) -> bool:
        """Set the line that `systemctl status` shows."""
        return self._send("", status)

    def reloading(self) -> bool:
        """Notify that a reload has begun; `ready` ends it."""
        return self._send(f"RELOADING=1\nMONOTONIC_USEC={time.monotonic_ns() // 1000}")

    def stopping(self, status: str = "") -> bool:
        """Notify that the stop has begun."""
        return self._send("STOPPING=1", status)

    def watchdog(self) -> bool:
        """Notify that the node still runs."""
        return self._send("WATCHDOG=1")

    def _send(self, lines: str, status: str = "") -> bool:
        """Send; return whether the manager received it."""
        if not self._path:
            return False
        if status:
            line = " ".join(status.split())[:STATUS_LENGTH_MAX]
            lines = f"{lines}\nSTATUS={line}" if lines else f"STATUS={line}"
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.setblocking(False)  # a manager that does not read must not hold up the node
                sender.sendto(lines.encode(), self._path)
        except OSError as error:
            _log.warning("cannot notify the service manager at %s: %s", self._path.replace("\0", "@"), error)
            return False
        return True


def _watchdog_interval_s(environ: Mapping[str, str]) -> float | None:
    period, pid = environ.get("WATCHDOG_USEC", ""), environ.get("WATCHDOG_PID", "")
    if not (period.isascii() and period.isdecimal()) or int(period[:18]) == 0:
        return None
    if pid and pid != str(os.getpid()):  # meant for another process of the unit
        return None
    return int(period[:18]) / 2e6
