"""The interface between the dispatcher and one running handler."""

from dataclasses import dataclass
from typing import Protocol

from shoal.agent.handlers.event import HandlerEvent
from shoal.api.facade.metrics import HandlerStats


@dataclass(frozen=True, slots=True)
class Trial:
    """The outcome of one run or delivery attempt."""

    ok: bool
    summary: str
    """For example "exit code 0" or "HTTP 503"."""
    output: bytes = b""


class Sink(Protocol):
    """A handler with its own queue."""

    stats: HandlerStats

    def offer(self, event: HandlerEvent) -> None:
        """Queue an event, or log and count it if the queue is full. May be called before `run` has started."""

    async def run(self) -> None:
        """Handle the queued events in order, until canceled."""

    async def finish(self) -> None:
        """Wait for the current run or request, and start no other. Events can still be queued."""


class DurableSink(Sink, Protocol):
    """A sink whose queue is on disk."""

    async def flush(self) -> None:
        """Wait until the offered events are on disk. Raises StoreError if they cannot be written."""
