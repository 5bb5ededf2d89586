"""The ids of the live (alive or suspect) members, with constant-time lookup and random sampling.

Ids from a shared view are not copied. The set stores only which of them are absent.
"""

from collections.abc import Iterator, Mapping
from itertools import chain
from random import Random

from shoal.protocol.ulid import MemberId

ABSENT_SHARE_MAX = 0.5
"""Above this fraction of absent shared ids most samples would miss, so the remaining ids are copied."""


class LiveSet:
    """A set of ids whose order depends only on the operations applied, which keeps simulations deterministic."""

    __slots__ = ("_absent", "_base", "_ids", "_index", "_own", "count")

    def __init__(self, base: Mapping[MemberId, object], ids: tuple[MemberId, ...]) -> None:
        """Start with `ids`, which are the keys of `base`. Neither is modified."""
        self._base = base
        self._ids = ids
        self._absent: set[MemberId] = set()
        """Ids of the base that were removed."""
        self._own: list[MemberId] = []
        self._index: dict[MemberId, int] = {}
        """The position of each id in `_own`."""
        self.count = len(ids)

    def __len__(self) -> int:
        return self.count

    def __contains__(self, id: MemberId) -> bool:
        return id in self._index or (id in self._base and id not in self._absent)

    def __iter__(self) -> Iterator[MemberId]:
        if not self._absent:
            return chain(self._ids, self._own)
        return chain((id for id in self._ids if id not in self._absent), self._own)

    def add(self, id: MemberId) -> None:
        """Add an id."""
        self.count += 1
        if id in self._base:
            self._absent.discard(id)
        else:
            self._index[id] = len(self._own)
            self._own.append(id)

    def remove(self, id: MemberId) -> None:
        """Remove an id by swapping the last one into its position."""
        self.count -= 1
        index = self._index.pop(id, None)
        if index is None:
            self._absent.add(id)
            if len(self._absent) > ABSENT_SHARE_MAX * len(self._ids):
                self._detach_base()
            return
        last = self._own.pop()
        if last != id:
            self._own[index] = last
            self._index[last] = index

    def _detach_base(self) -> None:
        self._own = list(self)
        self._index = {id: index for index, id in enumerate(self._own)}
        self._base = {}
        self._ids = ()
        self._absent.clear()

    def sample(self, rng: Random, count: int, without: frozenset[MemberId]) -> list[MemberId]:
        """Sample up to `count` distinct IDs, excluding those in `without`."""
        if self.count <= 4 * (count + len(without)):
            candidates = [id for id in self if id not in without]
            return rng.sample(candidates, min(count, len(candidates)))
        chosen: list[MemberId] = []
        while len(chosen) < count:
            id = self._at(int(rng.random() * (len(self._ids) + len(self._own))))
            if id not in without and id not in chosen and id not in self._absent:
                chosen.append(id)
        return chosen

    def _at(self, index: int) -> MemberId:
        shared = len(self._ids)
        return self._ids[index] if index < shared else self._own[index - shared]
