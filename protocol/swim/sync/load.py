"""Recognizes a *load*: a sync that is delivering facts in bulk, as after a restart.

Other syncs would fetch the same facts again. During a load, this node therefore starts none whose policy is limited,
rejects those that peers start, and closes any other that begins to deliver in bulk.

A stream counts as a load only for as long as it keeps delivering new facts quickly. A slow or malicious peer therefore
cannot hold up repairs.
"""

from math import inf

SECONDS_PER_FACT = 0.005
"""Each new fact extends a load by this much, so it needs 200 a second. An owner's rate limit allows a third of that."""
PAUSE_MAX_S = 2.0
"""A load ends when no facts have arrived for this long."""


class Load:
    """The stream that is currently loading facts, if any."""

    def __init__(self) -> None:
        self._stream: int | None = None
        self._until = -inf

    def is_running(self, now: float) -> bool:
        """Return whether some stream is loading."""
        return now < self._until

    def is_running_elsewhere(self, now: float, stream: int) -> bool:
        """Return whether a stream other than this one is loading."""
        return self.is_running(now) and stream != self._stream

    def record_facts(self, now: float, stream: int, count: int) -> None:
        """Record that a stream has delivered new facts in bulk. It becomes the load unless there is another."""
        if not self.is_running_elsewhere(now, stream):
            self._stream = stream
            self._until = min(max(now, self._until) + count * SECONDS_PER_FACT, now + PAUSE_MAX_S)

    def handle_ended(self, stream: int) -> None:
        """Record the end of a stream."""
        if stream == self._stream:
            self._stream = None
            self._until = -inf
