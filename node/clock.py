"""Wall-clock time in the units that IDs and signed statements use, and the identity of the current boot."""

from shoal.node.runtime.host import current_host

MINUTE_S = 60
HOUR_S = 3_600


def unix_ms() -> int:
    """Return the unix time in whole milliseconds."""
    return int(current_host().wall_time() * 1_000)


def boot_id() -> str:
    """Return a string that changes when the machine reboots."""
    return current_host().boot_id
