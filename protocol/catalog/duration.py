"""Durations in Go's syntax, which Consul's and Nomad's dialects require. Shoal's own syntax extends it."""

import re
from typing import Final

from shoal.protocol.catalog.text import quote

SECOND: Final = 1_000_000_000

_UNITS: Final = {
    "ns": 1,
    "us": 1_000,
    "\u00b5s": 1_000,  # micro sign
    "\u03bcs": 1_000,  # Greek letter mu
    "ms": 1_000_000,
    "s": SECOND,
    "m": 60 * SECOND,
    "h": 3_600 * SECOND,
}
DURATION_MAX: Final = (1 << 63) - 1
"""Go's maximum, about 292 years."""
TEXT_LENGTH_MAX: Final = 64
"""Longer than any real duration; keeps the integer arithmetic cheap."""

_OWN_UNITS: Final = _UNITS | {"d": 86_400 * SECOND}
_OWN_MAX: Final = 10**9 * _OWN_UNITS["d"]
_NUMBER: Final = re.compile(r"[+-]?\d+(\.\d+)?")
_PART: Final = r"(?!\Z)(\d*)\.?(\d*)([^.\d]*)"


def parse_seconds(text: str) -> float:
    """Parse Go's syntax with days ("1d12h"), or a number of seconds. Raises ValueError for anything else."""
    try:
        return _sum_parts(f"{text}s" if _NUMBER.fullmatch(text) else text, _OWN_UNITS, re.UNICODE, _OWN_MAX) / SECOND
    except ValueError:
        shown = text[:TEXT_LENGTH_MAX]
        raise ValueError(f"invalid duration {shown!a}: use a value such as 300ms, 1.5h or 1h30m") from None


def parse_duration(text: str) -> int:
    """Parse a duration such as "300ms", "1h30m", ".5s" or "-1s" into nanoseconds, like Go's time.ParseDuration.

    Raises:
        ValueError: a missing or unknown unit, a space, or beyond 64 bits. The message is Go's.
    """
    return 0 if text in ("0", "+0", "-0") else _sum_parts(text, _UNITS, re.ASCII, DURATION_MAX)


def _sum_parts(text: str, units: dict[str, int], digits: re.RegexFlag, total_max: int) -> int:
    rest = text[1:] if text[:1] in ("+", "-") else text
    total = 0
    if not rest or len(text) > TEXT_LENGTH_MAX:
        raise ValueError(f"time: invalid duration {quote(text)}")
    for whole, fraction, unit in re.findall(_PART, rest, digits):
        if (whole or fraction) and unit not in units:
            problem = f"unknown unit {quote(unit)}" if unit else "missing unit"
            raise ValueError(f"time: {problem} in duration {quote(text)}")
        total += int(f"0{whole}{fraction}") * units.get(unit, 0) // 10 ** len(fraction)
        if not (whole or fraction) or total > total_max:
            raise ValueError(f"time: invalid duration {quote(text)}")
    return -total if text.startswith("-") else total


def format_duration(nanoseconds: int) -> str:
    """Return a duration as Go prints it: "500ms", "1.5s", "1m30s", "1h0m0s"."""
    sign = "-" * (nanoseconds < 0)
    rest = abs(nanoseconds)
    if 0 < rest < SECOND:
        unit = next(unit for unit in ("ms", "\u00b5s", "ns") if rest >= _UNITS[unit])
        return sign + _in_unit(rest, unit)
    hours, rest = divmod(rest, _UNITS["h"])
    minutes, rest = divmod(rest, _UNITS["m"])
    return sign + (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + _in_unit(rest, "s")


def _in_unit(nanoseconds: int, unit: str) -> str:
    whole, fraction = divmod(nanoseconds, _UNITS[unit])
    return f"{whole}.{fraction * SECOND // _UNITS[unit]:09}".rstrip("0").removesuffix(".") + unit
