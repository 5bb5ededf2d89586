"""Wall-clock time in the units that IDs and signed statements use, and the identity of the current boot."""

import time
from functools import cache
from pathlib import Path

MINUTE_S = 60
HOUR_S = 3_600


def unix_ms() -> int:
    """Return the unix time in whole milliseconds."""
    return time.time_ns() // 1_000_000


@cache
def boot_id() -> str:
    """Return a string that changes when the machine reboots. Without /proc/sys, so does setting the clock."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return str(round(time.time() - time.monotonic(), -1))
