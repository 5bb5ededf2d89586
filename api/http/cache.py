"""A cache of answers by request, each valid while its version stands."""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final, Generic, TypeVar

KEPT_COUNT_MAX: Final = 512
"""Different answers cached: a monitoring system sends the same request for each service every time."""
KEPT_SIZE_MAX: Final = 8 << 20
"""Bytes of all of them."""

Kept = TypeVar("Kept")


class AnswerCache(Generic[Kept]):
    """Answers with their versions; the least recently used is dropped first."""

    def __init__(self) -> None:
        self._answers: OrderedDict[Hashable, tuple[object, Kept, int]] = OrderedDict()
        self._size = 0

    def find(self, key: Hashable, version: object) -> Kept | None:
        """Return the answer of exactly this version; None: there is none."""
        held = self._answers.get(key)
        if held is None or held[0] != version:
            return None
        self._answers.move_to_end(key)
        return held[1]

    def keep(self, key: Hashable, version: object, answer: Kept, size: int) -> None:
        """Cache an answer of `size` bytes in place of an earlier version's, unless it is larger than all may be."""
        self._drop(key)
        if size > KEPT_SIZE_MAX:
            return
        self._answers[key] = (version, answer, size)
        self._size += size
        while len(self._answers) > KEPT_COUNT_MAX or self._size > KEPT_SIZE_MAX:
            self._drop(next(iter(self._answers)))

    def _drop(self, key: Hashable) -> None:
        held = self._answers.pop(key, None)
        if held is not None:
            self._size -= held[2]
