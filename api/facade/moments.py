"""Reads and formats points in time."""

import re
from datetime import UTC, datetime
from typing import Final, Literal

from shoal.node.runtime.host import wall_time
from shoal.protocol.catalog.duration import SECOND, parse_duration
from shoal.protocol.catalog.text import shorten
from shoal.protocol.error import InvalidRequest

LAST_MOMENT: Final = 253_402_300_799.0
"""The end of the year 9999. A later time, which an ID can encode, is shown as this one."""


def read_moment(text: str, name: str = "since") -> float:
    """Parse an RFC 3339 time with its zone, or an age such as `1h30m` or `2d`, into Unix time."""
    try:
        hours = re.sub(r"^([0-9]{1,5})d", lambda days: f"{int(days[1]) * 24}h", text)  # Go's durations have no days
        return wall_time() - parse_duration(hours) / SECOND
    except ValueError:
        pass
    try:
        moment = datetime.fromisoformat(text.replace(" ", "+"))  # an unescaped plus sign arrives as a space
        if moment.tzinfo is not None:
            return moment.timestamp()
    except (ValueError, OverflowError):
        pass
    raise InvalidRequest(
        f"{name}: invalid time {shorten(text)!a}: use a timestamp (2026-11-21T02:28:23Z) or an age (15m)"
    )


def format_moment(at: float, precision: Literal["seconds", "milliseconds", "microseconds"] = "milliseconds") -> str:
    """Format a Unix time: 2026-11-21T02:28:23.369Z."""
    moment = datetime.fromtimestamp(min(max(0.0, at), LAST_MOMENT), UTC)
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")
