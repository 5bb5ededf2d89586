"""Holds queries while a starting node loads its catalog, within limits of their own.

A load can outlast a client's patience: glibc repeats a query after 5 s, and gives up after 10. The oldest held query is
therefore the one that is least likely to have a client, and a new query takes its place when the limit is reached.
"""

from typing import Final

import trio

from shoal.api.facade import Facade

UDP_HELD_MAX: Final = 1_024
"""Enough for 200 lookups a second until their clients repeat them. Each costs a task of a few KiB."""
TCP_HELD_MAX: Final = 64
"""Each may keep a connection open, so this leaves half of the server's connections to other queries."""


class HeldQueries:
    """The queries of one transport that wait for the catalog."""

    def __init__(self, facade: Facade, count_max: int) -> None:
        self._completeness = facade.catalog.completeness
        self._count_max = count_max
        self._waits: dict[trio.CancelScope, None] = {}
        """The oldest first."""
        self._is_closed = False

    async def hold(self) -> bool:
        """Wait as `Completeness.wait_for_load` does. Return false if a newer query has displaced this one."""
        if self._is_closed:
            return True
        if len(self._waits) >= self._count_max:
            oldest = next(iter(self._waits))
            del self._waits[oldest]
            oldest.cancel()
        with trio.CancelScope() as wait:
            self._waits[wait] = None
            try:
                await self._completeness.wait_for_load()
            finally:
                self._waits.pop(wait, None)
        return self._is_closed or not wait.cancelled_caught

    def close(self) -> None:
        """End every wait, and hold no further query."""
        self._is_closed = True
        for wait in self._waits:
            wait.cancel()
