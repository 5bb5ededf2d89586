"""Durations in Go's syntax, as used by Consul and Nomad clients and in definition files."""

import re
from typing import Final

from shoal.protocol.catalog.text import quote

NANOSECOND: Final = 1
SECOND: Final = 1_000_000_000

_UNITS: Final = {
    "ns": NANOSECOND,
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

_NUMBER: Final = re.compile(r"[0-9]*\.?[0-9]*")
_UNIT: Final = re.compile(r"[^.0-9]*")
_PART: Final = re.compile("([0-9]*)(?:\\.([0-9]*))?(ns|us|\u00b5s|\u03bcs|ms|s|m|h)")


def parse_duration(text: str) -> int:
    """Parse a duration such as "300ms", "1h30m", ".5s" or "-1s" into nanoseconds, like Go's time.ParseDuration.

    Raises:
        ValueError: a missing or unknown unit, a space, or beyond 64 bits.
    """
    rest = text[1:] if text[:1] in ("+", "-") else text
    if rest == "0":
        return 0
    if not rest or len(text) > TEXT_LENGTH_MAX:
        raise ValueError(f"invalid duration {text[:TEXT_LENGTH_MAX]!a}: use a value such as 300ms, 1.5h or 1h30m")
    total = 0
    position = 0
    while position < len(rest):
        part = _PART.match(rest, position)
        if part is None or not (part[1] or part[2]):
            raise ValueError(f"invalid duration {text!a}: use a value such as 300ms, 1.5h or 1h30m")
        whole, fraction, unit = part[1] or "0", part[2] or "", _UNITS[part[3]]
        total += int(whole) * unit + int(fraction or "0") * unit // 10 ** len(fraction)
        position = part.end()
    if total > DURATION_MAX:
        raise ValueError(f"{text!a} exceeds the maximum duration")
    return -total if text.startswith("-") else total


def read_duration(text: str) -> int:
    """Like `parse_duration`, but with Go's error messages."""
    try:
        return parse_duration(text)
    except ValueError:
        raise ValueError(f"time: {_describe_error(text)}") from None


def format_duration(nanoseconds: int) -> str:
    """Return a duration as Go prints it: "500ms", "1.5s", "1m30s", "1h0m0s"."""
    sign, rest = "-" * (nanoseconds < 0), abs(nanoseconds)
    if 0 < rest < SECOND:
        unit = next(unit for unit in ("ms", "\u00b5s", "ns") if rest >= _UNITS[unit])
        return sign + _in_unit(rest, unit)
    hours, rest = divmod(rest, _UNITS["h"])
    minutes, rest = divmod(rest, _UNITS["m"])
    return sign + (f"{hours}h" if hours else "") + (f"{minutes}m" if hours or minutes else "") + _in_unit(rest, "s")


def _in_unit(nanoseconds: int, unit: str) -> str:
    whole, fraction = divmod(nanoseconds, _UNITS[unit])
    return f"{whole}.{fraction * SECOND // _UNITS[unit]:09}".rstrip("0").removesuffix(".") + unit


def _describe_error(text: str) -> str:
    """Return the message for the leftmost error, as Go reports it."""
    position = 1 if text[:1] in ("+", "-") else 0
    while position < len(text):
        number = _NUMBER.match(text, position)
        if number is None or number[0] in ("", "."):
            break
        unit = _UNIT.match(text, number.end())
        if unit is None or not unit[0]:
            return f"missing unit in duration {quote(text)}"
        if unit[0] not in _UNITS:
            return f"unknown unit {quote(unit[0])} in duration {quote(text)}"
        position = unit.end()
    return f"invalid duration {quote(text)}"
