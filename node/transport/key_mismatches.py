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


class KeyMismatches[Peer]:
    """When each host or address last had another key, on the engine's clock."""

    def __init__(self) -> None:
        self._times: dict[Peer, float] = {}

    def record(self, now: float, peer: Peer) -> None:
        """Record a handshake that failed."""
        put_bounded(self._times, peer, now, HOSTS_MAX, refresh=True)

    def recent(self, since: float) -> dict[Peer, float]:
        """Return the time of each peer's last mismatch since a time, the latest first."""
        return {peer: at for peer, at in reversed(self._times.items()) if at >= since}

    def find(self, peer: Peer, since: float) -> float | None:
        """Return the time of a peer's last mismatch, unless it was before `since`."""
        at = self._times.get(peer)
        return at if at is not None and at >= since else None
