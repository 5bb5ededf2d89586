"""Spreads removals from the catalog over several loop iterations.

One datagram can remove four members with 16,000 facts each, which would otherwise stall the failure detector.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator

import trio

REMOVALS_PER_ITERATION = 500
"""About 10 ms of work."""
REMOVALS_PER_FACT = 2
"""Removals performed for each new fact while there is a backlog, so a flood of facts cannot outrun them."""

Removal = Callable[[], None]
"""Removes one entry, unless it has been published again."""


class RemovalQueue:
    """A FIFO queue of removals with a budget per loop iteration."""

    def __init__(self) -> None:
        self.backlog: deque[Iterator[Removal]] = deque()
        self._left = REMOVALS_PER_ITERATION
        """The remaining budget of this iteration."""
        self._is_used = trio.Event()

    def add(self, removals: Iterable[Removal]) -> None:
        """Perform removals now as far as the budget allows, and queue the rest. The iterable is consumed lazily."""
        self.backlog.append(iter(removals))
        if self._left:
            self._left -= self._perform(self._left)
            self._is_used.set()

    def keep_pace(self) -> None:
        """Perform the removals that one new fact pays for."""
        self._perform(REMOVALS_PER_FACT)

    def start_iteration(self) -> None:
        """Reset the budget and spend it on the backlog."""
        self._left = REMOVALS_PER_ITERATION - self._perform(REMOVALS_PER_ITERATION)

    async def run(self) -> None:
        """Work through the backlog until canceled."""
        while True:
            await self._is_used.wait()
            while self._left < REMOVALS_PER_ITERATION or self.backlog:
                self.start_iteration()
                await trio.lowlevel.checkpoint()
            self._is_used = trio.Event()

    def _perform(self, count_max: int) -> int:
        count = 0
        while self.backlog and count < count_max:
            removal = next(self.backlog[0], None)
            if removal is None:
                self.backlog.popleft()
            else:
                removal()
                count += 1
        return count
