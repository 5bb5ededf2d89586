"""Removals from the catalog, of which a turn carries out a bounded number.

One datagram can end four owners of 16,000 entries each. What does not fit its turn waits here, in order.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator

import trio
import trio.lowlevel

GONE_AT_ONCE = 500
"""Entries removed in one turn, some 10 ms."""
GONE_PER_FACT = 2
"""Entries removed for each fact that comes while removals wait. So no flood of facts adds them faster than they go."""

Removal = Callable[[], None]
"""Removes one entry, unless it was published again meanwhile."""


class RemovalQueue:
    """The removals that wait. Owned by one Catalog."""

    def __init__(self) -> None:
        self.backlog: deque[Iterator[Removal]] = deque()
        self._left = GONE_AT_ONCE
        """How many more this turn may carry out."""
        self._is_used = trio.Event()

    def add(self, removals: Iterable[Removal]) -> None:
        """Carry out removals: now as far as this turn may, the others soon. Each is drawn when it is due."""
        self.backlog.append(iter(removals))
        if self._left:
            self._left -= self._carry_out(self._left)
            self._is_used.set()

    def keep_pace(self) -> None:
        """Carry out the removals that one new fact pays for."""
        self._carry_out(GONE_PER_FACT)

    def take_turn(self) -> None:
        """Begin a turn, and carry out as many as it may."""
        self._left = GONE_AT_ONCE - self._carry_out(GONE_AT_ONCE)

    async def run(self) -> None:
        """Carry out the removals that wait, a portion a turn, until cancelled."""
        while True:
            await self._is_used.wait()
            self._is_used = trio.Event()
            while self._left < GONE_AT_ONCE:
                self.take_turn()
                await trio.lowlevel.checkpoint()

    def _carry_out(self, count_max: int) -> int:
        count = 0
        while self.backlog and count < count_max:
            removal = next(self.backlog[0], None)
            if removal is None:
                self.backlog.popleft()
            else:
                removal()
                count += 1
        return count
