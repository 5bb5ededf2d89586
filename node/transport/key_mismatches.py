"""The hosts with which a handshake has failed for lack of a common cluster key.

A member's host is re-imaged, and gets a wrong key. The member has failed, and the evidence from that moment says that
its port refused connections. The failed handshakes are the only sign that an agent is running there again.

They are not authenticated, and an incoming one shows only an IP address, which several nodes may share. They are
therefore reported to the operator, and never affect a member's status.
"""

from typing import Final

from shoal.protocol.bounded import put_bounded

HOSTS_MAX: Final = 256
"""Hosts whose last mismatch is remembered."""


class KeyMismatches:
    """When each host last had another key, on the engine's clock."""

    def __init__(self) -> None:
        self._times: dict[str, float] = {}

    def record(self, now: float, host: str) -> None:
        """Record a handshake that failed, whichever side began it."""
        put_bounded(self._times, host, now, HOSTS_MAX, refresh=True)

    def recent(self, since: float) -> dict[str, float]:
        """Return the time of each host's last mismatch since a time, the latest first."""
        return {host: at for host, at in reversed(self._times.items()) if at >= since}

    def find(self, host: str, since: float) -> float | None:
        """Return the time of a host's last mismatch, unless it was before `since`."""
        at = self._times.get(host)
        return at if at is not None and at >= since else None
