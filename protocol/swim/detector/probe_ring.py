"""Probe order: round-robin over a shuffled ring (SWIM section 4.3).

Every member is probed once per round, so a failure is first detected within 2n - 1 intervals.

Members occupy numbered slots: first those of the shared view, then those that this node added. A round is a random
permutation of the slots, produced lazily by a Fisher-Yates shuffle that stores only the swaps. Memory use thus grows
with the probes made in this round, not with the size of the shared view.
"""

from collections.abc import Callable
from random import Random

from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.ulid import MemberId


class ProbeRing:
    """Yields each member once per round, in a new random order every round."""

    __slots__ = ("_asked", "_base", "_count", "_exchanged", "_off", "_own", "_own_ids", "_rng", "_shared", "_slots")

    def __init__(self, rng: Random, shared_view: SharedView = EMPTY_VIEW, without: MemberId | None = None) -> None:
        """Start with the members of a shared view, except `without` (this node)."""
        self._rng = rng
        self._base = shared_view
        self._shared = self._slots = len(shared_view.ids)
        """Number of slots in the shared view, and in total."""
        self._off: set[MemberId] = {without} & shared_view.rows.keys() if without is not None else set()
        """Members of the shared view that were removed. One that returns gets a new slot."""
        self._own: list[MemberId | None] = []
        """None marks a member that was removed during this round."""
        self._own_ids: set[MemberId] = set()
        self._count = len(shared_view.ids) - len(self._off)
        self._asked = 0
        """Number of slots visited in this round."""
        self._exchanged: dict[int, int] = {}
        """The shuffle's swaps: the slot at each unvisited position, if it differs from the position."""

    def __len__(self) -> int:
        return self._count

    def __contains__(self, id: MemberId) -> bool:
        return id in self._own_ids or (id in self._base.rows and id not in self._off)

    def add(self, id: MemberId) -> None:
        """Insert a member at a random position, so that members that join together are not probed together."""
        slot = self._slots
        self._slots += 1
        position = int(self._rng.random() * self._slots)
        self._own.append(id)
        self._own_ids.add(id)
        self._count += 1
        if position < self._asked:  # skip it until the next round
            head = self._exchanged.pop(self._asked, self._asked)
            if head != slot:
                self._exchanged[slot] = head
            self._asked += 1

    def next(self, is_candidate: Callable[[MemberId], bool]) -> MemberId | None:
        """Return the next member for whom `is_candidate` holds; the others are removed from the ring."""
        for _ in range(2):
            while self._asked < self._slots:
                slot = self._next_slot()
                id = self._member_at(slot)
                if id is not None:
                    if is_candidate(id):
                        return id
                    self._remove(slot, id)
            self._end_round()
        return None

    def _next_slot(self) -> int:
        """Run one step of the shuffle, and return a random unvisited slot."""
        first = self._asked
        position = first + int(self._rng.random() * (self._slots - first))
        head = self._exchanged.pop(first, first)
        self._asked = first + 1
        if position == first:
            return head
        slot = self._exchanged.get(position, position)
        self._exchanged[position] = head
        return slot

    def _member_at(self, slot: int) -> MemberId | None:
        if slot >= self._shared:
            return self._own[slot - self._shared]
        id = self._base.ids[slot]
        return None if id in self._off else id

    def _remove(self, slot: int, id: MemberId) -> None:
        self._count -= 1
        if slot < self._shared:
            self._off.add(id)
        else:
            self._own[slot - self._shared] = None
            self._own_ids.discard(id)

    def _end_round(self) -> None:
        """Start a new round, dropping empty slots."""
        self._asked = 0
        self._exchanged = {}
        if len(self._own) > len(self._own_ids):
            self._own = [id for id in self._own if id is not None]
        if len(self._off) > self._shared / 2:
            self._own += [id for id in self._base.ids if id not in self._off]
            self._own_ids.update(id for id in self._own if id is not None)
            self._base = EMPTY_VIEW
            self._off = set()
            self._shared = 0
        self._slots = self._shared + len(self._own)
