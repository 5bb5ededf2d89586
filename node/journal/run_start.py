"""When this run of the node began, on a host that may get the time only later.

A host without a battery boots in 1970 after a power cut, and its clock is set a minute later. The entries of that
minute, including the one for the power cut, would be decades old and expire at once. The uptime tells how far the wall
clock has jumped, so they can be moved by as much.

A jump can also be a mistake, and then the earlier dates were right. Entries are therefore moved only if the start was
evidently misdated: it lies before the end of the previous run, or before this program was written.
"""

from typing import Final, NamedTuple

from shoal.node.runtime.host import current_host

PLAUSIBLE_SINCE: Final = 1_735_689_600.0
"""The beginning of 2025."""
JUMP_S_MIN: Final = 30.0
"""Smaller jumps hide nothing, and the entries from before and after one could not be told apart by their dates."""


class Jump(NamedTuple):
    """A correction of the wall clock. Times are Unix seconds."""

    by_s: float
    wrong_start: float
    wrong_now: float
    """What the clock would show without the jump. An entry with a later date was made after it."""
    last_stop: float
    """When the previous run ended, or the corrected start if that is unknown or later."""


class RunStart:
    """The date of the start, and the means to check it."""

    def __init__(self) -> None:
        self._host = current_host()
        self._uptime_s = self._host.uptime_s()
        self.at = self._host.wall_time()
        """The date by which the stored entries of this run go."""
        self.last_stop = 0.0
        """When the previous run ended, once the journal has been read."""

    def find_jump(self) -> Jump | None:
        """Return the correction that this run's entries still need. The caller then adds it to `at`."""
        if self.at >= max(PLAUSIBLE_SINCE, self.last_stop):
            return None
        wrong_now = self.at + self._host.uptime_s() - self._uptime_s
        by_s = self._host.wall_time() - wrong_now
        if by_s < JUMP_S_MIN:
            return None
        start = self.at + by_s
        is_stop_known = PLAUSIBLE_SINCE <= self.last_stop <= start
        return Jump(by_s, self.at, wrong_now, self.last_stop if is_stop_known else start)

    def best_date(self) -> float:
        """Return the date of the start, including a correction that has not been stored yet."""
        jump = self.find_jump()
        return self.at if jump is None else self.at + jump.by_s
