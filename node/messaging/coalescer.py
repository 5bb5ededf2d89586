"""Serf's coalescing: of a burst of events with one name, readers get only those with the highest Lamport time."""

import math

from shoal.node.events.event import UserEvent

QUIET_S = 1.0
"""Events are released once no coalescing event has arrived for this long."""
HOLD_S_MAX = 3.0
HELD_MAX = 1_024
"""Events are released early when this many are waiting."""


class Coalescer:
    """Holds coalescing events until `deadline`."""

    def __init__(self) -> None:
        self.deadline = math.inf
        self.superseded_count = 0
        self._latest: dict[str, list[UserEvent]] = {}
        self._held_count = 0
        self._first_at = math.inf

    def add(self, now: float, event: UserEvent) -> None:
        """Hold an event, unless a later one with its name is waiting."""
        held = self._latest.setdefault(event.name, [])
        if held and held[0].ltime < event.ltime:
            self.superseded_count += len(held)
            self._held_count -= len(held)
            held.clear()
        if held and held[0].ltime > event.ltime:
            self.superseded_count += 1
        else:
            held.append(event)
            self._held_count += 1
        self._first_at = min(self._first_at, now)
        self.deadline = now if self._held_count >= HELD_MAX else min(now + QUIET_S, self._first_at + HOLD_S_MAX)

    def release(self) -> list[UserEvent]:
        """Remove and return the waiting events in Lamport order, which preserves each sender's order."""
        events = sorted((event for held in self._latest.values() for event in held), key=lambda event: event.ltime)
        self._latest.clear()
        self._held_count = 0
        self.deadline = self._first_at = math.inf
        return events
