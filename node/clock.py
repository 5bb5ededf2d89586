"""Wall-clock time in the units that IDs and signed statements use."""

import time

MINUTE_S = 60
HOUR_S = 3_600


def unix_ms() -> int:
    """Return the unix time in whole milliseconds."""
    return time.time_ns() // 1_000_000
