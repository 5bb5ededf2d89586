"""Warns when the agent has programs to run inside systemd's sandbox.

Script checks, handlers and `exec:` seeds inherit the unit's sandbox, and nothing tells them so. For example, a check
that tests for a drain file in /var/tmp sees a private, empty directory, and passes while the host is being drained.

The sandbox is recognized by the mounts that systemd makes for it. A marker in the unit would be missing from a unit
that was copied from an older release, and would know nothing of the operator's own drop-ins.
"""

import logging
import os
import re
from collections.abc import Iterable
from pathlib import Path

from shoal.node.config.config import Config
from shoal.node.config.seed_source import SeedCommand, parse_source
from shoal.protocol.catalog.check import Check, CheckKind
from shoal.protocol.catalog.text import quote

MOUNTS = Path("/proc/self/mountinfo")

_MAIN_PID_VARIABLES = ("SYSTEMD_EXEC_PID", "WATCHDOG_PID")
"""The first is new in systemd 248. The unit's watchdog also gives earlier versions the second."""
_HIDING_MOUNT = re.compile(
    rb"^\d+ \d+ \S+ \S*/(?:systemd-private-\S+|systemd/inaccessible/dir\S*) (/home|/tmp|/var/tmp) ", re.MULTILINE
)
"""A mount made by PrivateTmp= or ProtectHome=. The fourth field is its source, and the fifth its mount point."""

_log = logging.getLogger("shoal.agent")


def find_hidden_directories() -> list[str]:
    """Return the host's directories that systemd hides from this process; none unless it is a service's main process.

    An agent that some other service has started inherits that service's variables, but the drop-in would not help it.
    """
    if not any(os.environ.get(name) == str(os.getpid()) for name in _MAIN_PID_VARIABLES):
        return []
    try:
        mounts = MOUNTS.read_bytes()
    except OSError:
        return []
    return sorted({directory.decode() for directory in _HIDING_MOUNT.findall(mounts)})


class SandboxWarning:
    """Logs one warning in the life of the process, for the first program that will run in the sandbox."""

    def __init__(self) -> None:
        self._hidden = find_hidden_directories()
        self._is_due = bool(self._hidden)

    def on_config(self, config: Config) -> None:
        """Warn if the configuration in effect has a script handler or a seed command."""
        if self._is_due and config.has_handlers:
            from shoal.node.config.handlers import handler_specs  # an agent without handlers never imports it

            self._warn_of_first(f"handler {spec.name}" for spec in handler_specs(config) if spec.script)
        sources = map(parse_source, config.join)
        self._warn_of_first(f"seed {source}" for source in sources if isinstance(source, SeedCommand))

    def on_checks(self, checks: Iterable[Check]) -> None:
        """Warn if one is a script check. The program of a Docker check runs in its container instead."""
        self._warn_of_first(f"check {quote(check.id)}" for check in checks if check.kind is CheckKind.SCRIPT)

    def _warn_of_first(self, programs: Iterable[str]) -> None:
        if not self._is_due or (program := next(iter(programs), None)) is None:
            return
        self._is_due = False
        _log.warning(
            "%s runs in the systemd unit's sandbox, like every program that this agent starts. It cannot see the "
            "host's %s, so its results may be wrong. Install the drop-in programs.conf: see "
            "'Let the agent run programs' in deploy/README.md",
            program,
            ", ".join(self._hidden),
        )
