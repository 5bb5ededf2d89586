"""Format numbers, times and untrusted text for reports."""

import re
from math import floor, isfinite, log10

UNPRINTABLE = re.compile("[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff\ufffe\uffff]")
"""Characters that are invalid in HTML or change the text direction. Names are untrusted input."""
MINUTE_S, HOUR_S, DAY_S = 60, 3_600, 86_400
DIGITS_MAX = 6
"""The maximum number of decimal places. Smaller values are negligible in a report."""
ROUNDING = 0.0003
"""Accounts for rounding, so that 9.995 (printed as 10.0) counts as having two integer digits."""
CLOCK_FROM_S = 600
"""Times of at least this many seconds are formatted as h:mm:ss."""


def printable(text: str) -> str:
    """Replace the characters that are unsafe in a page."""
    return UNPRINTABLE.sub("\ufffd", text)


def shorten(text: str, length: int) -> str:
    """Truncate text to at most `length` characters, marking the truncation."""
    return text if len(text) <= length else text[: length - 1] + "\u2026"


def count(number: int, noun: str, plural: str = "") -> str:
    """Format a count with its noun: `1 run`, `2,000 runs`."""
    return f"{number:,} {noun if number == 1 else plural or noun + 's'}"


def figure(number: float) -> str:
    """Format a number with three significant digits, without scientific notation."""
    if not isfinite(number):
        return "unknown"
    size = abs(number)
    digits = 0 if size == 0 else min(max(2 - floor(log10(size) + ROUNDING), 0), DIGITS_MAX)
    return f"{number:,.{digits}f}"


def duration(seconds: float) -> str:
    """Format a duration in a human-friendly unit."""
    for unit_s, name in ((DAY_S, "days"), (HOUR_S, "h"), (MINUTE_S, "min")):
        if seconds >= 2 * unit_s:
            return f"{figure(seconds / unit_s)} {name}"
    return f"{figure(seconds)} s"


def moment(at: float) -> str:
    """Format a virtual time to the millisecond, for hover texts and lists."""
    return f"{at:.3f} s" if at < CLOCK_FROM_S else f"{clock(at)} ({at:.3f} s)"


def clock(at: float) -> str:
    """Format a virtual time as an axis label: seconds for small values, and otherwise h:mm:ss."""
    if at < CLOCK_FROM_S:
        return f"{round(at, 3):g} s"
    whole = int(at)
    return f"{whole // HOUR_S}:{whole % HOUR_S // MINUTE_S:02}:{whole % MINUTE_S:02}"


def natural(name: str) -> tuple[tuple[int, int, str], ...]:
    """Return a sort key by which n2 comes before n10."""
    parts = re.findall(r"[0-9]{1,15}|[^0-9]+", name)
    return tuple((0, int(part), "") if part.isdecimal() else (1, 0, part) for part in parts)
