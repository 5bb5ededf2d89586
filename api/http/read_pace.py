"""The share of the node's time that reads may take: half, and one long answer at a time.

Trio runs all tasks that are ready before it reads a socket again. So 64 requests for different large lists, or as many
blocking queries that one change wakes, kept a node from its members for 64 builds in a row: they held it failed. Now
reads rest as long as they took, and those that come meanwhile stand in line. So do those that come while a long answer
is built in portions: 64 such answers at once would take gigabytes.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import trio

BURST_S: Final = 0.05
"""Seconds of reads in a row without a rest: half of what one turn may take. Small answers never add up to it, for
sending one takes longer than making it."""
REST_MAX_S: Final = 2.0
"""Nearly what a list of all instances takes. A process that was paused amid a read rests no longer."""


class ReadPace:
    """The time that the reads of one node's listeners have taken lately. Times are seconds of Trio's clock."""

    def __init__(self) -> None:
        self._rested_at = float("-inf")
        """When all reads so far will have had their rest."""
        self._line = trio.StrictFIFOLock()
        self.long_read = trio.StrictFIFOLock()
        """Held by a read from the end of its first portion to the end of its last."""

    def allows(self, now: float) -> bool:
        """Return whether a read may begin."""
        return now >= self._rested_at - BURST_S and not self.long_read.locked()

    def note(self, began: float, ended: float) -> None:
        """Count a read, or a portion of one, whether it answered or raised."""
        rest_s = max(0.0, self._rested_at - began) + ended - began
        self._rested_at = ended + min(rest_s, REST_MAX_S)

    @asynccontextmanager
    async def first_in_line(self) -> AsyncIterator[None]:
        """Wait in line for one rest; the read begins right behind the block, and the next in line rests for it.

        It begins even if a newcomer's read was quicker, so that none starves.
        """
        async with self._line:
            if self.long_read.locked():
                async with self.long_read:
                    pass
            await self.rest()
            yield

    async def rest(self) -> None:
        """Wait until the reads so far have had their rest."""
        await trio.sleep_until(self._rested_at - BURST_S)
