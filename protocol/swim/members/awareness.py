"""Awareness, or local health: how likely this node is to be the slow one (Lifeguard 4.1; memberlist awareness.go)."""


class Awareness:
    """A score from 0 (healthy) to `largest - 1`. Probe intervals and timeouts are multiplied by score + 1."""

    def __init__(self, largest: int, *, enabled: bool = True) -> None:
        self._largest = largest
        self._enabled = enabled
        self.score = 0
        self.floor = 0
        """The lowest score that the load on this node's host allows (`stall`)."""
        self.lifeguard_score = 0
        """The score without the floor."""

    def apply_delta(self, delta: int) -> None:
        """Adjust the score: -1 after a successful probe, +1 or more after a sign that this node is slow."""
        if self._enabled and (delta > 0 or self.score):
            self.lifeguard_score = min(max(self.lifeguard_score + delta, 0), self._largest - 1)
            self.score = max(self.lifeguard_score, self.floor)

    def set_floor(self, floor: int) -> None:
        """Keep the score at `floor` or above, even if probes succeed. Lowering the floor takes effect at once."""
        if self._enabled:
            self.floor = min(floor, self._largest - 1)
            self.score = max(self.lifeguard_score, self.floor)

    def scale(self, seconds: float) -> float:
        """Multiply a duration by score + 1."""
        return seconds * (self.score + 1)
