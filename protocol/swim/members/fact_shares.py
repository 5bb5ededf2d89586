"""How much of a limit each owner uses, and which owner gives way when it is exceeded."""

from collections.abc import Callable
from heapq import heapify, heappop, heappush

from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId

STALE_MIN = 1_024
"""The number of stale heap entries that is always tolerated."""

StatusOf = Callable[[MemberId], Status]
"""Returns whether an owner is alive, has failed or has left."""

_PRECEDENCE = {Status.LEFT: 0, Status.FAILED: 1, Status.ALIVE: 2}
_Rank = tuple[int, int, MemberId]


class Shares:
    """Weights by owner. Members that left give way first, then failed ones, and within each group the largest."""

    def __init__(self, own_id: MemberId | None, status_of: StatusOf) -> None:
        self.total = 0
        self._own_id = own_id
        self._status_of = status_of
        self._weights: dict[MemberId, int] = {}
        self._away: set[MemberId] = set()
        """The owners with a weight that have failed or left."""
        self._away_total = 0
        self._heap: list[_Rank] | None = None
        """The ranks of the other owners, built on demand. It may contain stale entries."""

    def of(self, owner: MemberId | None) -> int:
        """Return an owner's weight."""
        return 0 if owner is None else self._weights.get(owner, 0)

    def alive_total(self) -> int:
        """Return the weight of the owners that are alive."""
        return self.total - self._away_total

    def add(self, owner: MemberId, delta: int) -> None:
        """Change an owner's weight."""
        self.total += delta
        before = self._weights.pop(owner, 0)
        weight = before + delta
        if owner in self._away:
            self._away_total += delta
        if weight:
            self._weights[owner] = weight
        else:
            self._away.discard(owner)
        if not before or self._heap is not None:
            self.rerank(owner)

    def rerank(self, owner: MemberId) -> None:
        """Record that an owner's status may have changed."""
        weight = self._weights.get(owner)
        if weight is None:
            return
        is_away = self._status_of(owner) is not Status.ALIVE
        if is_away != (owner in self._away):
            self._away ^= {owner}
            self._away_total += weight if is_away else -weight
        if self._heap is None or owner == self._own_id:
            return
        heappush(self._heap, self._rank(owner))
        if len(self._heap) > STALE_MIN + 4 * len(self._weights):
            self._heap = None

    def first_to_give_way(self) -> MemberId | None:
        """Return the owner to evict from, which is never this node."""
        if self._heap is None:
            self._heap = [self._rank(owner) for owner in self._weights if owner != self._own_id]
            heapify(self._heap)
        while self._heap:
            *_, owner = self._heap[0]
            if self._heap[0] == self._rank(owner):
                return owner
            heappop(self._heap)
        return None

    def _rank(self, owner: MemberId) -> _Rank:
        return _PRECEDENCE[self._status_of(owner)], -self.of(owner), owner
