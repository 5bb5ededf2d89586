"""The stored event log for one run of one sender.

    0 ........... floor ============ end ..x..xx.... known_end
       evicted          read, and         received out of order,
       or skipped       kept for repair   or missing

Times are on this node's clock. They are derived from the ages that other members report.
"""

from typing import NamedTuple

import msgspec

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.segment import AGE_MS_MAX, Head, Segment

LONG_AGO = float("-inf")

RunKey = tuple[MemberId, int]


def age_ms(now: float, at: float) -> int:
    """Return the age of something as it is sent on the wire."""
    return int(min(max(0.0, now - at) * 1_000, AGE_MS_MAX))


class Stored(NamedTuple):
    """A segment, and when it was signed."""

    segment: Segment
    at: float


class Floor(NamedTuple):
    """A position below which a member has no segments."""

    segment: int
    number: int
    """The last event that is complete below it."""
    at: float
    """When the segment just below it was signed, at the latest."""


class RunLog(msgspec.Struct, eq=False):
    """The segments of one run, and this node's position in it."""

    sender: MemberId
    run: int
    floor: Floor = Floor(0, 0, LONG_AGO)  # immutable
    end: int = 0
    """The index of the first segment that has not been read."""
    number: int = 0
    """The last event that was delivered, skipped or reported as lost."""
    known_end: int = 0
    """How many segments are known to exist."""
    newest_at: float = LONG_AGO
    segments: dict[int, Stored] = msgspec.field(default_factory=dict)
    mark: int = 0
    """Its share of the log's hash."""

    @property
    def key(self) -> RunKey:
        """The sender and the run."""
        return (self.sender, self.run)

    @property
    def is_undated(self) -> bool:
        """Whether it was restored from a cursor, which has no time, and no member has mentioned it since."""
        return self.floor.segment > 0 and self.floor.at == LONG_AGO

    def oldest(self) -> Stored:
        """Return the stored segment with the lowest index. There must be one."""
        return self.segments.get(self.floor.segment) or self.segments[min(self.segments)]

    def first_unread(self) -> Stored | None:
        """Return the first stored segment after the gap, if there is one."""
        index = min((index for index in self.segments if index >= self.end), default=None)
        return None if index is None else self.segments[index]

    def head(self, now: float) -> Head:
        """Describe the run to another member."""
        floor = self.floor
        newest_ms = age_ms(now, self.newest_at)
        floor_ms = age_ms(now, floor.at)
        return Head(self.sender, self.run, self.end, newest_ms, floor.segment, floor.number, floor_ms)
