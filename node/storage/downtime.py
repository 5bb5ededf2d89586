"""Measures for how long a node was not running before this start.

An idle node writes nothing to its database, so the evidence depends on how the last run ended:

    it stopped                       the clock reading that it stored as it stopped
    it crashed or lost power         the modification time of the journal, which a running node renews
    the same, without a journal      the last write of the member list, as in a restored backup

Within one boot, the machine's uptime measures the age of a reading, so setting the clock changes nothing. After a
reboot, only the wall clock is available.
"""

from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

from shoal.node.runtime.host import wall_time
from shoal.node.storage.members import ClockReading

STEP_BACK_MAX_S: Final = 60.0
"""A clock that is further behind a stored time was reset, as on a machine without a battery, and not just corrected."""


def measure_downtime_s(stopped: ClockReading | None, last_write: ClockReading | None, journal: Path) -> float:
    """Return the downtime, or infinity if the wall clock was reset and nothing else limits it.

    Call this before the journal is opened. A node that has never run has no downtime.
    """
    if stopped is not None:
        return _age_s(stopped)
    limits_s = [] if last_write is None else [_age_s(last_write)]
    with suppress(OSError):
        limits_s.append(_wall_age_s(journal.stat().st_mtime))
    return min(limits_s, default=0.0)


def _age_s(reading: ClockReading) -> float:
    return reading.age_s() if reading.is_from_this_boot() else _wall_age_s(reading.unix_time)


def _wall_age_s(unix_time: float) -> float:
    age_s = wall_time() - unix_time
    return inf if age_s < -STEP_BACK_MAX_S else max(0.0, age_s)
