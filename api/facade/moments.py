"""Reads and formats points in time."""

from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, Literal

from shoal.node.runtime.host import wall_time
from shoal.protocol.catalog.duration import parse_seconds
from shoal.protocol.catalog.text import shorten
from shoal.protocol.error import InvalidRequest

LAST_MOMENT: Final = 253_402_300_799.0
"""The end of the year 9999. A later time, which an ID can encode, is shown as this one."""


def read_moment(text: str, name: str = "since") -> float:
    """Parse an RFC 3339 time with its zone, or an age such as `1h30m` or `2d`, into Unix time."""
    with suppress(ValueError):
        if not (age_s := parse_seconds(text)) or text[-1].isalpha():  # a plain number may be meant as a Unix time
            return wall_time() - age_s
    with suppress(ValueError, OverflowError):
        moment = datetime.fromisoformat(text.replace(" ", "+"))  # an unescaped plus sign arrives as a space
        if moment.tzinfo is not None:
            return moment.timestamp()
    raise InvalidRequest(
        f"{name}: invalid time {shorten(text)!a}: use a timestamp (2026-11-21T02:28:23Z) or an age (15m)"
    )


def format_moment(at: float, precision: Literal["seconds", "milliseconds", "microseconds"] = "milliseconds") -> str:
    """Format a Unix time: 2026-11-21T02:28:23.369Z."""
    moment = datetime.fromtimestamp(min(max(0.0, at), LAST_MOMENT), UTC)
    return moment.isoformat(timespec=precision).replace("+00:00", "Z")
