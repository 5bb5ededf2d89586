"""Awareness, or local health: how likely this node is to be the slow one (Lifeguard 4.1; memberlist awareness.go).

Lifeguard infers local trouble from the network: relays stay silent, or this node is accused. Shoal also measures its
own stalls and CPU load (`stall`). All of these slow the node's probes and gossip, through `score`.

Only the network can make a running host look silent, however. A stall is excluded from every timeout when it happens,
and says nothing about a probe that starts afterward. The host timeout therefore depends on `lifeguard_score` alone.
"""


class Awareness:
    """A score from 0 (healthy) to `largest - 1`. Probe intervals and timeouts are multiplied by score + 1."""

    def __init__(self, largest: int, *, enabled: bool = True) -> None:
        self._highest = largest - 1 if enabled else 0
        self.score = 0
        self.floor = 0
        """The lowest score that the load on this node's host allows."""
        self.lifeguard_score = 0
        """The score without load and stalls."""
        self._stall_count = 0
        """Stalls that successful probes have yet to make up for."""

    def apply_delta(self, delta: int) -> None:
        """Adjust the score: -1 after a successful probe, +1 or more after a sign of trouble on the network."""
        if delta > 0 or self.lifeguard_score:
            self.lifeguard_score = min(max(self.lifeguard_score + delta, 0), self._highest)
            self._update()
        elif self._stall_count:
            self._stall_count = max(self._stall_count + delta, 0)
            self._update()

    def record_stall(self) -> None:
        """Add a point for a stall that could have hidden an ack."""
        self._stall_count += 1
        self._update()

    def set_floor(self, floor: int) -> None:
        """Keep the score at `floor` or above, even if probes succeed. Lowering the floor takes effect at once."""
        self.floor = min(floor, self._highest)
        self._update()

    def _update(self) -> None:
        self._stall_count = min(self._stall_count, self._highest - self.lifeguard_score)
        self.score = max(self.lifeguard_score + self._stall_count, self.floor)

    def scale(self, seconds: float) -> float:
        """Multiply a duration by score + 1."""
        return seconds * (self.score + 1)
