"""RFC 3339 timestamps in UTC, from 1970 to 9999, with millisecond precision.

Output has three fractional digits unless they are zero. Input may have up to nine, which are truncated to three. Leap
seconds are rejected, because unix time has none.
"""

import re
from datetime import date, timedelta
from typing import Final

from shoal.protocol.error import InvalidRequest

SECOND_MS: Final = 1_000
DAY_S: Final = 86_400
UTC_MS_MAX: Final = 253_402_300_799_999
"""The last millisecond of 9999."""

_PATTERN = re.compile(
    r"(?P<year>[0-9]{4})-(?P<month>[0-9]{2})-(?P<day>[0-9]{2})"
    r"T(?P<hour>[0-9]{2}):(?P<minute>[0-9]{2}):(?P<second>[0-9]{2})(?:\.(?P<fraction>[0-9]{1,9}))?Z\Z"
)
_SHOWN_MAX = 40
_EPOCH = date(1970, 1, 1)
_LEAP_YEAR_BEFORE_EPOCH = 4
"""Stands in for the year 0000, which is a leap year too, and which `date` cannot represent."""


def parse_utc(text: str) -> int:
    """Parse a timestamp into unix ms.

    Raises:
        ValueError: the format is wrong, the date or time does not exist, or it is before 1970.
    """
    found = _PATTERN.match(text)
    if found is None:
        raise ValueError(f"{text[:_SHOWN_MAX]!r} is not a UTC time such as 2027-01-01T00:00:00Z")
    year, month, day, hour, minute, second = (int(part) for part in found.groups()[:6])
    if not (1 <= month <= 12 and 1 <= day <= 31 and hour < 24 and minute < 60 and second < 60):
        raise ValueError(f"{text!r} is not a valid time")
    try:
        days = (date(year or _LEAP_YEAR_BEFORE_EPOCH, month, day) - _EPOCH).days
    except ValueError:
        raise ValueError(f"{text!r} is not a valid date") from None
    if days < 0:
        raise ValueError(f"{text!r} is before 1970")
    milliseconds = int((found["fraction"] or "0").ljust(3, "0")[:3])
    return (days * DAY_S + hour * 3_600 + minute * 60 + second) * SECOND_MS + milliseconds


def format_utc(at_ms: int) -> str:
    """Format unix ms, for example as 2027-01-01T00:00:00Z.

    Raises:
        InvalidRequest: before 1970 or after 9999.
    """
    if not 0 <= at_ms <= UTC_MS_MAX:
        raise InvalidRequest(f"timestamp {at_ms} ms is outside the years 1970 to 9999")
    seconds, milliseconds = divmod(at_ms, SECOND_MS)
    days, of_day = divmod(seconds, DAY_S)
    day = _EPOCH + timedelta(days=days)
    fraction = f".{milliseconds:03d}" if milliseconds else ""
    clock = f"{of_day // 3_600:02d}:{of_day // 60 % 60:02d}:{of_day % 60:02d}"
    return f"{day.isoformat()}T{clock}{fraction}Z"
