"""Measures for how long this node has been running without hearing from any member.

A program asks from its own thread whether its node is cut off. If the process was just paused for a minute, that thread
may run first, while the node's datagrams are still unread. So a silence is measured up to the engine's last input,
rather than up to the present, and this node's own stalls are subtracted from it.
"""

from math import inf


class Silence:
    """Only the engine writes to it. Any thread may read it."""

    def __init__(self) -> None:
        self.input_at = 0.0
        """When the engine last handled an input. While members are silent, its timers keep this current."""
        self.packet_at = -inf
        """When the last packet arrived, plus the stalls since."""
        self.probe_failed_at = -inf
        """When a probe by this node last failed on every path."""
        self._answered_at = -inf
        """When the last response before a stall arrived, plus the stalls since."""

    def discount_stall(self, stall_s: float, answered_at: float) -> None:
        """Subtract a stall from the current silence. `answered_at` is the time of the last response."""
        self._answered_at = max(self._answered_at, answered_at) + stall_s
        self.packet_at += stall_s

    def without_response_s(self, answered_at: float) -> float:
        """Return for how long this node has run since the last response, which arrived at `answered_at`."""
        return self.input_at - max(self._answered_at, answered_at)

    @property
    def without_packet_s(self) -> float:
        """For how long this node has run since the last packet of any kind."""
        return self.input_at - self.packet_at
