"""Facts of old members for which the store has no room.

An insider can make up a thousand owners, and the share of each is then 65 facts. So a node keeps beside the store, in
neither hash nor sync, what has to go of those that it has known for ten minutes. Each has as much room as any other;
beyond the room of all goes who is known for the shortest time. Deletions are kept, too, so that nobody brings back what
was deleted.
"""

from bisect import insort
from collections.abc import Callable, Mapping

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact

OVERFLOW_SIZE_MAX = 256 * 1024
"""Bytes of one owner's facts here: some thousand services and checks."""
OVERFLOW_TOTAL_MAX = 64 * 1024 * 1024
"""Bytes of all."""
KnownS = Callable[[MemberId], float]
"""Returns for how many seconds this node knows a member."""


class OverflowStore:
    """Facts by owner and key."""

    def __init__(self) -> None:
        self._facts: dict[MemberId, dict[bytes, Fact]] = {}
        self._sizes: dict[MemberId, int] = {}
        self._by_age: list[MemberId] = []
        """The owners, the one that was known for the shortest time when it came here first."""
        self.size = 0

    def largest_size(self) -> int:
        """Return the bytes of the owner that has most."""
        return max(self._sizes.values(), default=0)

    def of(self, owner: MemberId) -> Mapping[bytes, Fact]:
        """Return an owner's facts by key."""
        return self._facts.get(owner, {})

    def get(self, owner: MemberId, key: bytes) -> Fact | None:
        """Return an owner's fact under a key."""
        held = self._facts.get(owner)
        return None if held is None else held.get(key)

    def keep(self, fact: Fact, known_s: KnownS) -> list[Fact]:
        """Keep a fact in place of an older one; return what had to go, which may be this one."""
        self.forget(fact.owner, fact.key)
        size = self._sizes.get(fact.owner, 0) + len(fact.raw)
        if size > OVERFLOW_SIZE_MAX:
            return [fact]
        if fact.owner not in self._facts:
            insort(self._by_age, fact.owner, key=known_s)
        self._facts.setdefault(fact.owner, {})[fact.key] = fact
        self._sizes[fact.owner] = size
        self.size += len(fact.raw)
        gone: list[Fact] = []
        while self.size > OVERFLOW_TOTAL_MAX:
            youngest = self._by_age[0]
            gone += self._facts[youngest].values()
            self.drop(youngest)
        return gone

    def forget(self, owner: MemberId, key: bytes) -> None:
        """Forget a fact: the store holds it, or a newer one."""
        held = self._facts.get(owner)
        fact = None if held is None else held.pop(key, None)
        if fact is not None:
            self._sizes[owner] -= len(fact.raw)
            self.size -= len(fact.raw)

    def end(self, owner: MemberId, version: int) -> list[Fact]:
        """Remove an owner's facts up to a version; return them."""
        gone = [fact for fact in self._facts.get(owner, {}).values() if fact.version <= version]
        for fact in gone:
            self.forget(owner, fact.key)
        return gone

    def drop(self, owner: MemberId) -> None:
        """Forget an owner with all its facts."""
        if self._facts.pop(owner, None) is not None:
            self._by_age.remove(owner)
            self.size -= self._sizes.pop(owner)
