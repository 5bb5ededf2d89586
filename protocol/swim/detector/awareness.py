"""Awareness, or local health: how likely this node is to be the slow one (Lifeguard 4.1; memberlist awareness.go)."""


class Awareness:
    """A score from 0 (healthy) to `largest - 1`. Probe intervals and timeouts are multiplied by score + 1."""

    def __init__(self, largest: int, *, enabled: bool = True) -> None:
        self._largest = largest
        self._enabled = enabled
        self.score = 0

    def apply_delta(self, delta: int) -> None:
        """Adjust the score: -1 after a successful probe, +1 or more after a sign that this node is slow."""
        if self._enabled and (delta > 0 or self.score):
            self.score = min(max(self.score + delta, 0), self._largest - 1)

    def scale(self, seconds: float) -> float:
        """Multiply a duration by score + 1."""
        return seconds * (self.score + 1)
