"""Many named timers, served by one task."""

from heapq import heapify, heappop, heappush
from math import inf

import trio

STALE_MIN = 64
"""The number of stale heap entries that is not worth a rebuild."""


class Timers:
    """A heap of deadlines on Trio's clock, at most one per name."""

    def __init__(self) -> None:
        self._armed: dict[str, float] = {}
        self._heap: list[tuple[float, str]] = []
        self._earlier = trio.Event()

    def __contains__(self, name: str) -> bool:
        return name in self._armed

    def arm(self, name: str, at: float) -> None:
        """Set the deadline for a name, replacing any previous one."""
        self._armed[name] = at
        heappush(self._heap, (at, name))
        if len(self._heap) > STALE_MIN + 2 * len(self._armed):
            self._heap = [(due, other) for other, due in self._armed.items()]
            heapify(self._heap)
        if self._heap[0] == (at, name):
            self._earlier.set()

    def disarm(self, name: str) -> None:
        """Cancel a timer if it exists."""
        self._armed.pop(name, None)

    async def next_due(self) -> str:
        """Wait until a timer expires, remove it and return its name. Only one task may wait at a time."""
        await trio.lowlevel.checkpoint()
        while True:
            self._earlier = trio.Event()
            self._skip_stale()
            at, name = self._heap[0] if self._heap else (inf, "")
            if at <= trio.current_time():
                heappop(self._heap)
                del self._armed[name]
                return name
            with trio.move_on_at(at):
                await self._earlier.wait()

    def _skip_stale(self) -> None:
        while self._heap and self._armed.get(self._heap[0][1]) != self._heap[0][0]:
            heappop(self._heap)
