"""The ids of the live (alive or suspect) members, with constant-time lookup and random sampling.

Ids from a shared view are not copied. The set stores only which of them are absent.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterator, Mapping, Sequence
from heapq import merge
from itertools import chain
from operator import itemgetter
from random import Random

from shoal.protocol.ulid import TIME_SIZE, MemberId

ABSENT_SHARE_MAX = 0.5
"""Above this fraction of absent shared ids most samples would miss, so the remaining ids are copied."""

ring_position = itemgetter(slice(TIME_SIZE, None))
"""Returns a member's position on the ring of watch connections: the hashed part of its ID."""


class LiveSet:
    """A set of ids whose order depends only on the operations applied, which keeps simulations deterministic."""

    __slots__ = ("_absent", "_base", "_ids", "_index", "_own", "_own_ring", "_ring", "count")

    def __init__(self, base: Mapping[MemberId, object], ids: tuple[MemberId, ...], ring: tuple[MemberId, ...]) -> None:
        """Start with `ids`, which are the keys of `base`. `ring` has them in ring order. None of these is modified."""
        self._base = base
        self._ids = ids
        self._ring = ring
        self._absent: set[MemberId] = set()
        """Ids of the base that were removed."""
        self._own: list[MemberId] = []
        self._index: dict[MemberId, int] = {}
        """The position of each id in `_own`."""
        self._own_ring: list[MemberId] | None = None
        """`_own` in ring order. It is kept from the first call of `after`."""
        self.count = len(ids)

    def __len__(self) -> int:
        return self.count

    def __contains__(self, id: MemberId) -> bool:
        return id in self._index or (id in self._base and id not in self._absent)

    def __iter__(self) -> Iterator[MemberId]:
        if not self._absent:
            return chain(self._ids, self._own)
        return chain((id for id in self._ids if id not in self._absent), self._own)

    def after(self, start: MemberId) -> Iterator[MemberId]:
        """Return all ids in ring order, beginning after `start`. Later changes do not affect the result."""
        origin = ring_position(start)
        if self._own_ring is None:
            self._own_ring = sorted(self._own, key=ring_position)
        own = _rotate(self._own_ring.copy(), origin)
        if not self._ring:
            return own

        def distance(id: MemberId) -> tuple[bool, bytes]:
            return ring_position(id) <= origin, ring_position(id)

        absent = frozenset(self._absent)
        shared = (id for id in _rotate(self._ring, origin) if id not in absent)
        return merge(shared, own, key=distance)

    def add(self, id: MemberId) -> None:
        """Add an id."""
        self.count += 1
        if id in self._base:
            self._absent.discard(id)
        else:
            self._index[id] = len(self._own)
            self._own.append(id)
            if self._own_ring is not None:
                insort(self._own_ring, id, key=ring_position)

    def remove(self, id: MemberId) -> None:
        """Remove an id by swapping the last one into its position."""
        self.count -= 1
        index = self._index.pop(id, None)
        if index is None:
            self._absent.add(id)
            if len(self._absent) > ABSENT_SHARE_MAX * len(self._ids):
                self._detach_base()
            return
        if (ring := self._own_ring) is not None:
            del ring[ring.index(id, bisect_left(ring, ring_position(id), key=ring_position))]
        last = self._own.pop()
        if last != id:
            self._own[index] = last
            self._index[last] = index

    def _detach_base(self) -> None:
        self._own = list(self)
        self._index = {id: index for index, id in enumerate(self._own)}
        self._own_ring = None
        self._base = {}
        self._ids = ()
        self._ring = ()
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


def _rotate(ring: Sequence[MemberId], origin: bytes) -> Iterator[MemberId]:
    """Go once around a sorted ring, beginning after a position, without copying it."""
    first = bisect_right(ring, origin, key=ring_position)
    return map(ring.__getitem__, chain(range(first, len(ring)), range(first)))
