"""The result of `Driver.ping`.

A task waits here and not in the driver, because an error whose traceback passes through the driver ends the node.
"""

import trio


class PendingPing:
    """A ping that has been sent."""

    def __init__(self) -> None:
        self.is_acked = False
        self._ended = trio.Event()

    def finish(self, _now: float, is_acked: bool) -> None:
        """Record the ack or the timeout. The engine calls this."""
        self.is_acked = is_acked
        self._ended.set()

    async def wait(self) -> bool:
        """Wait for the ack or the timeout, and return whether the ping was acked."""
        await self._ended.wait()
        return self.is_acked
