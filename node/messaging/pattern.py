"""Matches filter patterns in linear time on a node that does not have RE2.

A pattern becomes a nondeterministic automaton, and a search tracks all of its states at once (Thompson's construction).
Python's `re` only decides whether a literal, class or anchor matches at one position, which needs no backtracking.

The syntax is Go's, without Unicode and POSIX classes, numeric escapes, named groups, and flags other than a leading
`(?i)`. Those are rejected, so a pattern never selects different members with and without RE2.
"""

import re
from collections.abc import Callable
from time import thread_time

from shoal.node.runtime.regexp import LISTING_S_MAX, TOO_SLOW, BadRegexp, SlowRegexp, TimeSpent

IGNORE_CASE = "(?i)"
LENGTH_MAX = 1_024
DEPTH_MAX = 16
"""Nested groups."""
STEPS_MAX = 1_000
"""The size of a pattern once its counted repetitions are expanded."""
CLASS_WIDTH_MAX = 4 << 16
"""The total width of the ranges in one class, below U+10000. `re` visits each character, and ranges may overlap."""

_WIDE_RANGE = re.compile(r"(?=(.)-([^\x00-\xff]))", re.DOTALL)
_CHARACTER = r"(?:\\[!-/:-@\[-`{-~nrt]|[^\\\[\]])"
_ATOM = re.compile(rf"\\[dDwWsSbAz]|\[\^?+(?>\\[dDwWs]|{_CHARACTER}(?>-{_CHARACTER})?+)++\]|(?![()|*+?{{]){_CHARACTER}")
_REPEAT = re.compile(r"(?:([*+?])|\{(0|[1-9][0-9]{0,2})(,(?:0|[1-9][0-9]{0,2})?)?\})\??")
_COUNTS = {"*": (0, None), "+": (1, None), "?": (0, 1)}
_SPACE = r"\t\n\f\r "
_PYTHON = {"$": r"\Z", r"\z": r"\Z", r"\s": f"[{_SPACE}]", r"\S": f"[^{_SPACE}]"}
"""The atoms that Python spells differently."""
_ACCEPT = 0

_Build = Callable[[int], int]
"""Given the state that follows a part of the pattern, adds the states of that part and returns the first."""


class Pattern:
    """A compiled pattern, with the interface of `Regexp`."""

    def __init__(self, text: str, spent: TimeSpent) -> None:
        """Raise BadRegexp if the pattern is malformed, too large or outside the supported syntax."""
        self._text = text.removeprefix(IGNORE_CASE)
        self._flags = re.ASCII if self._text == text else re.ASCII | re.IGNORECASE
        if len(text) > LENGTH_MAX or (self._text != text and not text.isascii()):
            raise BadRegexp("it is too long, or ignores case outside ASCII")
        self._spent = spent
        self._position = self._step_count = 0
        self._states: list[tuple[re.Pattern[str] | None, list[int]]] = [(None, [])]
        """For each state, the atom that must match, if any, and the states that follow."""
        build = self._parse_alternatives(0)
        if self._position < len(self._text):
            raise BadRegexp("unexpected )")
        self._start = build(_ACCEPT)

    def is_in(self, text: str) -> bool:
        """Return whether it matches anywhere in a text. Raise SlowRegexp if the matching time is used up."""
        following: list[int] = []
        for position in range(len(text) + 1):
            if self._spent.total_s > LISTING_S_MAX:
                raise SlowRegexp(TOO_SLOW)
            begun = thread_time()
            pending, following, seen = [self._start, *following], [], set()
            while pending:
                if (state := pending.pop()) in seen:
                    continue
                seen.add(state)
                atom, targets = self._states[state]
                if atom is None:
                    pending += targets
                elif found := atom.match(text, position):
                    (following if found.end() > position else pending).extend(targets)
            self._spent.total_s += thread_time() - begun
            if _ACCEPT in seen:
                return True
        return False

    def _add(self, atom: re.Pattern[str] | None, targets: list[int]) -> int:
        self._step_count += 1
        if self._step_count > STEPS_MAX:
            raise BadRegexp("it is too large")
        self._states.append((atom, targets))
        return len(self._states) - 1

    def _accept(self, token: str) -> bool:
        is_next = self._text.startswith(token, self._position)
        self._position += len(token) * is_next
        return is_next

    def _parse_alternatives(self, depth: int) -> _Build:
        if depth > DEPTH_MAX:
            raise BadRegexp("its groups are nested too deeply")
        branches: list[list[_Build]] = [[]]
        while self._position < len(self._text) and self._text[self._position] != ")":
            if self._accept("|"):
                branches.append([])
            else:
                branches[-1].append(self._parse_repetition(self._parse_atom(depth)))

        def chain(parts: list[_Build], state: int) -> int:
            for part in reversed(parts):
                state = part(state)
            return state

        return lambda after: self._add(None, [chain(parts, after) for parts in branches])

    def _parse_atom(self, depth: int) -> _Build:
        if self._accept("(?:") or self._accept("("):
            group = self._parse_alternatives(depth + 1)
            if not self._accept(")"):
                raise BadRegexp("missing closing )")
            return group
        found = _ATOM.match(self._text, self._position)
        if found is None or re.search(r"--|&&|~~|\|\|", found[0]):  # Python reserves these for set operations
            raise BadRegexp(f"unsupported syntax at {self._text[self._position :][:8]!r}")
        if _class_width(found[0]) > CLASS_WIDTH_MAX:
            raise BadRegexp("a class is too large")
        self._position = found.end()
        source = _PYTHON.get(found[0]) or re.sub(r"\\.", lambda m: _SPACE if m[0] == r"\s" else m[0], found[0])
        try:
            with self._spent.compiling():  # a class with a wide range takes milliseconds
                atom = re.compile(source, self._flags)
        except re.error as error:
            raise BadRegexp(error.msg) from None
        return lambda after: self._add(atom, [after])

    def _parse_repetition(self, part: _Build) -> _Build:
        found = _REPEAT.match(self._text, self._position)
        if found is None:
            return part
        self._position = found.end()
        sign, first, rest = found.groups()
        low, high = _COUNTS[sign] if sign else (int(first), None if rest == "," else int(rest[1:] if rest else first))
        if high is not None and high < low:
            raise BadRegexp("invalid repeat count")

        def build(after: int) -> int:
            targets = [after]
            state = self._add(None, targets)
            if high is None:
                targets.append(part(state))
            for _ in range((high or low) - low):
                state = self._add(None, [after, part(state)])
            for _ in range(low):
                state = part(state)
            return state

        return build


def _class_width(atom: str) -> int:
    return sum(max(0, min(ord(last), 0xFFFF) - ord(first)) for first, last in _WIDE_RANGE.findall(atom))
