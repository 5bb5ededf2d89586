"""Tracks which values may be stored after a crash."""

from dataclasses import dataclass
from typing import Any

ANSWER_TIMEOUT_S = 30.0


@dataclass(slots=True)
class Cell:
    """One value that changes: the last confirmed one, and the one that was requested and not confirmed yet."""

    settled: Any = None
    asked: Any = None
    is_open: bool = False
    """Whether the last request was not answered."""

    def ask(self, value: Any) -> None:
        """Note that a change is requested."""
        self.asked, self.is_open = value, True

    def settle(self) -> None:
        """Note that the change was confirmed."""
        self.settled, self.is_open = self.asked, False

    def check(self, what: str, found: Any) -> None:
        """Compare with the value after the kill, which is the confirmed one from now on."""
        allowed = [self.settled, *([self.asked] if self.is_open else [])]
        assert found in allowed, f"{what} is {found!r} after the kill, and was {allowed!r} before"
        self.settled, self.is_open = found, False
