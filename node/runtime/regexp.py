"""Regular expressions for filters, implemented with RE2, which runs in linear time and has the syntax of Go's regexp.

Python's `re` backtracks: with `(a+)+$`, each further `a` in a check's output doubles the time spent on the thread that
also answers probes. RE2 is a C++ library and therefore an optional extra; without it, `matches` is rejected.

Linear time can still be slow, since a large expression takes tens of microseconds per character. So there are limits on
both the size of an expression and the total matching time per listing.

Compiling can be slow too, and RE2 checks its memory limit only after parsing: each `(?i)\\pL` takes half a millisecond
and 20 KiB to parse, and some steps are quadratic. The text is therefore measured before RE2 sees it. Those limits are
far above anything that would fit in `STEP_COUNT_MAX`, short of padding, and keep one compilation to about 0.1 s.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from time import thread_time
from typing import Any, Final

import msgspec

from shoal.protocol.catalog.text import quote

STEP_COUNT_MAX: Final = 1_500
"""Instructions in a compiled expression. The largest in use, with two Unicode classes, has 1,436.

The slowest expression found, with 1,805 instructions, took 0.06 s on the longest check output (4,096 bytes)."""
MEMORY_MAX: Final = 256 << 10
"""Bytes for one expression, compiled and running. RE2's module caches the last 128."""
LISTING_S_MAX: Final = 0.25
"""Seconds that the expressions of one filter may take in total: half of the shortest probe timeout."""
COMPILING_S_MAX: Final = 0.1
"""Seconds after which no further expression of a filter is compiled. An ordinary one takes under a millisecond."""

TEXT_LENGTH_MAX: Final = 64 << 10
"""Characters. A list of thousands of similar host names still compiles to few instructions."""
OPERATORS_MAX: Final = 2_048
"""Groups, classes, repetitions and escapes with a letter. Nearly every one takes an instruction."""
GROUP_COPIES_MAX: Final = 8 << 20
"""Groups times characters. The parser copies the contents of a group once for each group around it."""
UNICODE_CLASSES_MAX: Final = 128
REPETITIONS_MAX: Final = 50_000
"""The sum of the counts in braces, each of which RE2 expands."""
TRIAL_MEMORY_MAX: Final = 96 << 10
"""Bytes for a trial compilation: about 8,000 instructions. The time to optimize a program grows with the square of its
size, so an oversized one must fail before that step."""

PACKAGE_MISSING: Final = "the matches operator needs google-re2, which is not installed: pip install google-re2"
TOO_LARGE: Final = "error parsing regexp: expression too large"
TOO_COMPLEX: Final = "the expressions of this filter take too long to compile"
TOO_SLOW: Final = (
    f"the matches operator took more than {LISTING_S_MAX} s on this list: use a shorter expression or `contains`"
)

_TOKEN: Final = re.compile(
    r"""(?P<unicode>\\[pP]) | \\x\{ | \\[a-zA-Z] | (?P<literal>\\.)
    | \{(?:[0-9]{1,4},)?(?P<count>[0-9]{1,4}),?\} | \(\?? | [\[*+?]""",
    re.VERBOSE | re.DOTALL,
)
_GO_MESSAGES: Final = (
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
"""Go's message for each RE2 error. Both are followed by the offending part of the expression."""


class BadRegexp(ValueError):
    """The expression cannot be compiled."""


class MissingRe2(BadRegexp):
    """RE2 is not installed."""


class SlowRegexp(Exception):
    """Matching exceeded `LISTING_S_MAX`."""


class TimeSpent(msgspec.Struct):
    """The CPU time that all expressions of one filter have used. A stall of the process must not reject a filter."""

    total_s: float = 0.0
    """For matching."""
    compiling_s: float = 0.0

    @contextmanager
    def compiling(self) -> Iterator[None]:
        """Count a block as compilation. Raise BadRegexp instead if the time for that is used up."""
        if self.compiling_s > COMPILING_S_MAX:
            raise BadRegexp(TOO_COMPLEX)
        begun = thread_time()
        try:
            yield
        finally:
            self.compiling_s += thread_time() - begun


class Regexp:
    """A compiled expression, valid for one listing."""

    def __init__(self, text: str, spent: TimeSpent) -> None:
        """Compile an expression, which adds its time to `spent`.

        Raises:
            BadRegexp: it is malformed or too large, or RE2 is not installed.
        """
        try:
            import re2  # noqa: PLC0415  # an optional package, which takes 2.6 MiB
        except ImportError:
            raise MissingRe2(PACKAGE_MISSING) from None

        def compile_within(size: int) -> Any:
            options = re2.Options()
            options.log_errors = False
            options.max_mem = size
            return re2.compile(text.encode(errors="replace"), options)

        prefix = f"Failed to compile regular expression {quote(text)}"
        if _is_too_large(text):
            raise BadRegexp(f"{prefix}: {TOO_LARGE}")
        may_be_oversized = len(text) > STEP_COUNT_MAX or "{" in text
        try:
            with spent.compiling():
                if may_be_oversized:
                    compile_within(TRIAL_MEMORY_MAX)
                self._compiled = compile_within(MEMORY_MAX)
        except re2.error as error:
            raise BadRegexp(f"{prefix}: {_go_message(error)}") from None
        if self._compiled.programsize > STEP_COUNT_MAX:
            raise BadRegexp(f"{prefix}: {TOO_LARGE}")
        self._spent = spent

    def is_in(self, text: str) -> bool:
        """Return whether it matches anywhere in a text.

        Raises:
            SlowRegexp: if the listing has used up its matching time.
        """
        if self._spent.total_s > LISTING_S_MAX:
            raise SlowRegexp(TOO_SLOW)
        begun = thread_time()
        found = self._compiled.search(text.encode(errors="replace"))
        self._spent.total_s += thread_time() - begun
        return found is not None


def _is_too_large(text: str) -> bool:
    """Return whether a text exceeds a limit. The counts ignore context, such as brackets, so they may be too high."""
    if len(text) > TEXT_LENGTH_MAX or text.count("(") * len(text) > GROUP_COPIES_MAX:
        return True
    operators = [token for token in _TOKEN.finditer(text) if not token["literal"]]
    return (
        len(operators) > OPERATORS_MAX
        or sum(1 for token in operators if token["unicode"]) > UNICODE_CLASSES_MAX
        or sum(int(token["count"] or 0) for token in operators) > REPETITIONS_MAX
    )


def _go_message(wrong: Exception) -> str:
    (raw,) = wrong.args
    text = raw.decode(errors="replace") if isinstance(raw, bytes) else str(raw)
    for ours, theirs in _GO_MESSAGES:
        if text.startswith(ours):
            return f"error parsing regexp: {theirs}: `{text.removeprefix(ours).removeprefix(': ')}`"
    return TOO_LARGE
