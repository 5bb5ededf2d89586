"""Remembers an aggregate, such as a count over all members, until what it was computed from changes.

The caller supplies a version, which must change whenever any input of the value does. A version that misses an input
gives stale results without any error, so the test suite computes the value again on every hit and compares the two
(`tests/support/memo_check.py`). The computation must therefore have no side effects, and its result must support `==`.
"""

from collections.abc import Callable, Generator

type _Steps[T] = Generator[None, None, T]


class Memo[T]:
    """Holds the value of the latest version. Read the version just before each call."""

    __slots__ = ("_latest",)

    def __init__(self) -> None:
        self._latest: tuple[object, T] | None = None

    def get(self, version: object, compute: Callable[[], T]) -> T:
        """Return the value of a version, computing it if necessary."""
        if self._latest is None or self._latest[0] != version:
            self._latest = (version, compute())
        return self._latest[1]

    def get_in_steps(self, version: object, compute: Callable[[], _Steps[T]]) -> _Steps[T]:
        """Like `get`, for a value that takes long to compute."""
        if self._latest is None or self._latest[0] != version:
            self._latest = (version, (yield from compute()))
        return self._latest[1]
