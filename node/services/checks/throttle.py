"""A bounded pace of reading: a service that sends without end must not keep the node busy."""

import trio

READ_SIZE = 16_384
RECEIVED_MAX = 128 * 1024
"""Bytes of a response body that are read so that the service need not see a reset; few send as much."""
FREE_READS_MAX = 16
"""Most answers are complete after two."""
PAUSE_S = 0.02
"""50 reads a second: 3 MB/s of a pipe at most, and little work whatever the size of each."""


class ReadThrottle:
    """Counts the reads of one stream."""

    def __init__(self) -> None:
        self._count = 0

    async def wait(self) -> None:
        """Wait a moment after a read, once there were many."""
        self._count += 1
        if self._count > FREE_READS_MAX:
            await trio.sleep(PAUSE_S)
