"""Regular expressions for `matches`, by RE2: its time grows with the text alone, whatever the expression.

Python's `re` backtracks: with `(a+)+$` each further `a` in a check's output doubles its time, in the thread that
answers probes too. Go's expressions have the syntax of RE2. It is a C++ library that a node can do without, so it is an
extra; without it `matches` is refused.

Linear time can still be long: a large expression over long outputs takes tens of microseconds per character. So both
the size of an expression and the total time of a filter's expressions in one listing are bounded.
"""

from dataclasses import dataclass
from time import perf_counter
from typing import Final

from shoal.protocol.catalog.text import quote

STEP_COUNT_MAX: Final = 1_500
"""Instructions of a compiled expression; two classes of Unicode, the longest in use, have 1,436.

A text of 4,096 bytes, the longest output of a check, took 0.06 s for the slowest expression found with 1,805."""
MEMORY_MAX: Final = 256 << 10
"""Bytes for one expression, compiled and running. RE2's module caches the last 128."""
LISTING_S_MAX: Final = 0.25
"""Seconds that the expressions of one filter may take in total: half of the shortest probe timeout."""

PACKAGE_MISSING: Final = "matches needs google-re2, which is not installed here: pip install 'shoal[matches]'"
TOO_LARGE: Final = "error parsing regexp: expression too large"
TOO_SLOW: Final = f"matches took more than {LISTING_S_MAX} s over this list: use a shorter expression, or contains"

_GO_WORDS: Final = (
    ("invalid escape sequence", "invalid escape sequence"),
    ("invalid character class range", "invalid character class range"),
    ("invalid character class", "invalid character class"),
    ("missing ]", "missing closing ]"),
    ("missing )", "missing closing )"),
    ("unexpected )", "unexpected )"),
    ("trailing \\", "trailing backslash at end of expression"),
    ("no argument for repetition operator", "missing argument to repetition operator"),
    ("invalid repetition size", "invalid repeat count"),
    ("bad repetition operator", "invalid nested repetition operator"),
    ("invalid perl operator", "invalid or unsupported Perl syntax"),
    ("invalid UTF-8", "invalid UTF-8"),
    ("invalid named capture group", "invalid named capture"),
)
"""The errors of RE2, and Go's words for them; the wrong part of the expression follows."""


class BadRegexp(ValueError):
    """An expression that cannot be used. The text is the reason."""


class SlowRegexp(Exception):
    """An expression that exceeded its time. The text is the reason."""


@dataclass(slots=True)
class TimeSpent:
    """What the expressions of one filter have taken so far."""

    total_s: float = 0.0


class Regexp:
    """One expression, for one listing."""

    def __init__(self, text: str, spent: TimeSpent) -> None:
        """Compile an expression, which adds its time to `spent`.

        Raises:
            BadRegexp: it is malformed or too large, or RE2 is not installed.
        """
        try:
            import re2  # takes 2.6 MiB, which a node without such a filter saves
        except ImportError:
            raise BadRegexp(PACKAGE_MISSING) from None
        options = re2.Options()
        options.log_errors = False
        options.max_mem = MEMORY_MAX
        refused = f"Failed to compile regular expression {quote(text)}"
        try:
            self._compiled = re2.compile(text.encode(errors="replace"), options)
        except re2.error as error:
            raise BadRegexp(f"{refused}: {_go_message(error)}") from None
        if self._compiled.programsize > STEP_COUNT_MAX:
            raise BadRegexp(f"{refused}: {TOO_LARGE}")
        self._spent = spent

    def is_in(self, text: str) -> bool:
        """Return whether it matches anywhere in a text.

        Raises:
            SlowRegexp: it exceeded its time.
        """
        if self._spent.total_s > LISTING_S_MAX:
            raise SlowRegexp(TOO_SLOW)
        begun = perf_counter()
        found = self._compiled.search(text.encode(errors="replace"))
        self._spent.total_s += perf_counter() - begun
        return found is not None


def _go_message(wrong: Exception) -> str:
    (raw,) = wrong.args
    text = raw.decode(errors="replace") if isinstance(raw, bytes) else str(raw)
    for ours, theirs in _GO_WORDS:
        if text.startswith(ours):
            return f"error parsing regexp: {theirs}: `{text.removeprefix(ours).removeprefix(': ')}`"
    return TOO_LARGE
