"""A backtracking scanner that reproduces the error messages of Pigeon, the parser generator that Consul uses.

    1:9 (8): no match found, expected: "-", "0", [1-9] or [a-zA-Z]
    1:13 (12): rule "string": Unterminated string literal

Each failed attempt records what it expected, and the message lists the expectations at the furthest position reached.
Inside a negative lookahead, a success is recorded instead, prefixed with `!`. An error that a rule reports explicitly
takes precedence, even if another alternative succeeds later.
"""

from collections.abc import Callable
from typing import Final

_END: Final = "!."
"""The expectation that the input ends here."""


class Scanner:
    """The input, the current position and the errors so far."""

    def __init__(self, text: str) -> None:
        self.position = 0
        self._text = text
        self.reported = ""
        """The first reported error, or an empty string."""
        self._furthest = 0
        self._expected: set[str] = set()
        self._is_inverted = False

    def literal(self, wanted: str) -> bool:
        """Consume exactly this text."""
        found = self._text.startswith(wanted, self.position)
        return self._consume(found, len(wanted), '"' + wanted.replace('"', '\\"') + '"')

    def character(self, allowed: frozenset[str], shown: str) -> bool:
        """Consume one character of a class; `shown` is the class as error messages write it."""
        found = self._text[self.position : self.position + 1] in allowed
        return self._consume(found, 1, shown)

    def characters(self, allowed: frozenset[str], shown: str) -> bool:
        """Consume a run of one or more characters of a class."""
        if not self.character(allowed, shown):
            return False
        while self.character(allowed, shown):
            pass
        return True

    def any_character(self) -> bool:
        """Consume any character, unless the input has ended."""
        found = self.position < len(self._text)
        return self._consume(found, 1, ".")

    def is_next(self, read: Callable[[], bool]) -> bool:
        """Return whether `read` would succeed, without consuming anything."""
        start = self.position
        found = read()
        self.position = start
        return found

    def is_not_next(self, read: Callable[[], bool]) -> bool:
        """Return whether `read` would fail, without consuming anything."""
        self._is_inverted = not self._is_inverted
        found = self.is_next(read)
        self._is_inverted = not self._is_inverted
        return not found

    def is_at_end(self) -> bool:
        """Return whether nothing follows."""
        return self.is_not_next(self.any_character)

    def since(self, start: int) -> str:
        """Return the text since a position."""
        return self._text[start : self.position]

    def report(self, rule: str, message: str, position: int | None = None) -> None:
        """Report a rule's error, by default at the current position. Only the first is kept."""
        if not self.reported:
            location = self._location(self.position if position is None else position)
            self.reported = f'{location}: rule "{rule}": {message}'

    def error_message(self) -> str:
        """Return the first reported error, or else what was expected at the furthest position."""
        if self.reported:
            return self.reported
        wanted = sorted(self._expected - {_END}, key=str.encode)
        if _END in self._expected:
            wanted.append("EOF")
        *others, last = wanted
        joined = f"{', '.join(others)} or {last}" if others else last
        return f"{self._location(self._furthest)}: no match found, expected: {joined}"

    def _consume(self, found: bool, length: int, wanted: str) -> bool:
        self._record(found, wanted)
        if found:
            self.position += length
        return found

    def _record(self, found: bool, wanted: str) -> None:
        """Record what an attempt at this position expected; `found` is its outcome."""
        if found != self._is_inverted or self.position < self._furthest:
            return
        if self.position > self._furthest:
            self._furthest = self.position
            self._expected.clear()
        self._expected.add(f"!{wanted}" if self._is_inverted else wanted)

    def _location(self, position: int) -> str:
        """Return line, column and offset in bytes of a position; a line break is column 0 of the next line."""
        before = self._text[: position + 1]
        column = position - before.rfind("\n")
        offset = len(self._text[:position].encode(errors="surrogatepass"))
        return f"{1 + before.count(chr(10))}:{column} ({offset})"
