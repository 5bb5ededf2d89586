"""Limits the read rate, so that a service that sends endless output cannot keep the node busy."""

import trio

READ_SIZE = 16_384
RECEIVED_MAX = 128 * 1024
"""How much of a response body is read before the connection is closed, which the service may see as a reset."""
FREE_READS_MAX = 16
"""Most responses need only two reads."""
PAUSE_S = 0.02
"""Allows 50 reads per second, or at most 3 MB/s from a pipe."""


class ReadThrottle:
    """Throttles one stream after its first few reads."""

    def __init__(self) -> None:
        self._count = 0

    async def wait(self) -> None:
        """Call this after each read."""
        self._count += 1
        if self._count > FREE_READS_MAX:
            await trio.sleep(PAUSE_S)
