"""Limits the read rate, so that a service that sends endless output cannot keep the node busy."""

from math import inf

import trio

READ_SIZE = 16_384
RECEIVED_MAX = 128 * 1024
"""How much of a response is read before the connection is closed, except for the page of an HTTP check."""
FREE_READS_MAX = 16
"""Most responses need only two reads."""
PAUSE_S = 0.02
"""Allows 50 reads per second, or at most 3 MB/s from a pipe."""

PAGE_READ_SIZE = 64 << 10
READ_COST = 8
"""The work of one read of a page, in units of decoding one chunk."""
FREE_COST_MAX = 512
"""Covers a page of several hundred kilobytes, in the chunks of 2 KiB that Go's server sends."""
COST_PER_PAUSE = 128
"""Allows 6,400 chunks or 40 MB per second, for all pages together."""

_pauses_end_at = trio.lowlevel.RunVar[float]("shoal-page-pauses", default=-inf)


class ReadThrottle:
    """Throttles one stream after its first few reads."""

    def __init__(self) -> None:
        self._count = 0

    async def wait(self) -> None:
        """Call this after each read."""
        self._count += 1
        if self._count > FREE_READS_MAX:
            await trio.sleep(PAUSE_S)


class PageThrottle:
    """Throttles one response body that has no size limit.

    A rate for each stream would be either too slow for one large page or too fast for 128 endless ones. All pages in
    the event loop therefore share one rate, in turns. Chunks count as well as reads, because the server chooses their
    size. The start of each page is free, so an endless page cannot delay an ordinary one.
    """

    def __init__(self) -> None:
        self._allowance = FREE_COST_MAX

    async def charge(self, cost: int) -> None:
        """Call this after each read with `READ_COST`, and for each chunk with 1."""
        self._allowance -= cost
        if self._allowance < 0:
            self._allowance += COST_PER_PAUSE
            resume_at = max(trio.current_time(), _pauses_end_at.get()) + PAUSE_S
            _pauses_end_at.set(resume_at)
            await trio.sleep_until(resume_at)
