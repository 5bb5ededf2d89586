"""Check that a cluster fits in the available memory before starting it."""

from pathlib import Path

SIMULATOR_MIB = 30.0
SIMULATED_NODE_MIB = 0.13
"""The engine, rings, timers and broadcast state. Everything else is in the shared view."""
RESERVE_SHARE = 0.1
"""The fraction of available memory reserved for other processes."""
_MEMINFO = Path("/proc/meminfo")
_GROUP = Path("/sys/fs/cgroup")


def explain_refusal(members: int, free_mib: float | None) -> str:
    """Return why a cluster does not fit, or an empty string if it fits or the available memory is unknown."""
    need_mib = SIMULATOR_MIB + members * SIMULATED_NODE_MIB
    if free_mib is None or need_mib <= free_mib * (1.0 - RESERVE_SHARE):
        return ""
    return f"skipped: they need about {need_mib:,.0f} MiB, but {free_mib:,.0f} MiB are free and 10% is reserved"


def free_memory_mib() -> float | None:
    """Return the memory available under the system and cgroup limits, or None if it is unknown."""
    try:
        free = decode_available_mib(_MEMINFO.read_text())
    except OSError, LookupError:
        return None
    return min([free, *_group_room_mib()])


def decode_available_mib(text: str) -> float:
    """Parse the available memory from /proc/meminfo.

    Raises:
        LookupError: the field is missing.
    """
    for line in text.splitlines():
        name, _, rest = line.partition(":")
        if name == "MemAvailable":
            return int(rest.split()[0]) / 1024
    raise LookupError("no MemAvailable")


def _group_room_mib() -> list[float]:
    try:
        limit = (_GROUP / "memory.max").read_text().strip()
        used = int((_GROUP / "memory.current").read_text())
        return [] if limit == "max" else [(int(limit) - used) / 2**20]
    except OSError, ValueError:
        return []  # this process is not in a v2 cgroup
