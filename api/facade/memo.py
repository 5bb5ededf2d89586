"""Remembers an aggregate, such as a count over all members, until what it was computed from changes."""

from collections.abc import Callable
from typing import Generic, TypeVar

from shoal.node.runtime.scheduler import Steps

T = TypeVar("T")


class Memo(Generic[T]):
    """Holds the value of the latest version. The version must be read before the value is computed."""

    def __init__(self) -> None:
        self._latest: tuple[object, T] | None = None

    def get(self, version: object, compute: Callable[[], T]) -> T:
        """Return the value of a version, computing it if necessary."""
        if self._latest is None or self._latest[0] != version:
            self._latest = (version, compute())
        return self._latest[1]

    def get_in_steps(self, version: object, compute: Callable[[], Steps[T]]) -> Steps[T]:
        """Like `get`, for a value that takes long to compute."""
        if self._latest is None or self._latest[0] != version:
            self._latest = (version, (yield from compute()))
        return self._latest[1]
