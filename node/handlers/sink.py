"""The interface between the dispatcher and one running handler."""

from dataclasses import dataclass
from typing import Protocol

from shoal.node.handlers.event import HandlerEvent


@dataclass(slots=True)
class Stats:
    """A handler's counters, which the sink keeps current."""

    queued: int = 0
    """Events that are waiting or being handled."""
    succeeded: int = 0
    failed: int = 0
    """Runs or delivery attempts that failed, including timeouts."""
    dropped: int = 0
    """Events that were given up on, for example because the queue was full."""
    last_error: str = ""


@dataclass(frozen=True, slots=True)
class Trial:
    """The outcome of one run or delivery attempt."""

    ok: bool
    summary: str
    """For example "exit code 0" or "HTTP 503"."""
    output: bytes = b""


class Sink(Protocol):
    """A handler with its own queue."""

    stats: Stats

    def offer(self, event: HandlerEvent) -> None:
        """Queue an event, or log and count it if the queue is full. May be called before `run` has started."""

    async def run(self) -> None:
        """Handle the queued events in order, until canceled."""

    async def drain(self) -> None:
        """Wait until canceling `run` would lose no event."""
