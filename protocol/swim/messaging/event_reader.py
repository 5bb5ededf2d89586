"""Ordered delivery: turns a run's segments into effects, and accounts for every event that it cannot deliver."""

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.messaging.run_log import LONG_AGO, Floor, RunLog
from shoal.protocol.swim.values.event import Cursor, EventsDelivered, EventsLost, UserEvent
from shoal.protocol.wire.segment import Segment
from shoal.protocol.wire.user_event import decode_events

HEADS_KEPT_S = 86_400.0
"""How long after its last event a run is advertised, so that a member that was away learns what it lost."""


def events_of(log: RunLog, segment: Segment) -> list[UserEvent]:
    """Return the events that end in a segment, or none if an earlier part is gone or the sender signed invalid data."""
    parts = [log.segments.get(index) for index in range(segment.index - segment.part, segment.index + 1)]
    if not segment.count or None in parts:
        return []
    try:
        bodies = decode_events(b"".join(part.segment.data for part in parts if part), segment.count)
    except MalformedMessage:
        return []
    return [
        UserEvent(log.sender, log.run, number, body.ltime, body.name, body.payload, body.filter, body.coalesce)
        for number, body in enumerate(bodies, segment.first)
    ]


class EventReader:
    """Advances `RunLog.end` and `RunLog.number`. Each event number is passed exactly once."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.ltime = 0
        """The Lamport clock: the highest time of any event that was fired or read here."""
        self.joined_at = LONG_AGO
        """Events from before this time are stored, but neither delivered nor reported as lost."""

    def read(self, log: RunLog) -> None:
        """Deliver the segments from `log.end` up to the next gap."""
        while (stored := log.segments.get(log.end)) is not None:
            segment = stored.segment
            log.end += 1
            if not segment.count or segment.last <= log.number:
                continue
            events = events_of(log, segment) if segment.first == log.number + 1 else []
            self.ltime = max([self.ltime, *(event.ltime for event in events)])
            is_old = stored.at < self.joined_at
            if events and not is_old:
                log.number = segment.last
                self._context.emit(EventsDelivered(tuple(events), self._cursor(log)))
            else:
                self._pass(log, segment.last, is_old=is_old)

    def is_old(self, now: float, log: RunLog, floor: Floor) -> bool:
        """Return whether the events below a floor predate this node's membership.

        A restarted node may not know when it joined. A run that it has never read, and that was no longer
        advertised, must be older than that.
        """
        return floor.at < self.joined_at or (log.end == 0 and now - floor.at > HEADS_KEPT_S)

    def skip(self, now: float, log: RunLog, floor: Floor) -> None:
        """Give up on the segments below a floor."""
        is_old = self.is_old(now, log, floor)
        log.end = floor.segment
        if floor.number > log.number:
            self._pass(log, floor.number, is_old=is_old)

    def _pass(self, log: RunLog, number: int, *, is_old: bool) -> None:
        count, log.number = number - log.number, number
        if is_old:
            self._context.emit(EventsDelivered((), self._cursor(log)))
        else:
            self._context.emit(EventsLost(log.sender, log.run, count, self._cursor(log)))

    def _cursor(self, log: RunLog) -> Cursor:
        return Cursor(log.sender, log.run, log.end, log.number, self.ltime)
