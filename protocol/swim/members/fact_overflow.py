"""Overflow store for the facts of long-lived peers, used when the main store is full.

An insider that creates a thousand identities reduces each owner's share of the main store to 65 facts. Facts evicted
from members known for ten minutes or more are therefore kept here, outside the view hash and syncs. Each owner has the
same quota. If the total limit is reached, the most recently met owner is dropped.

These facts are still part of this node's copy: the catalog lists them, and they count toward their owner's digest.
An owner that restarts deletes a value of its previous process only when a peer shows it that value, so none may stay
hidden here. They therefore return to the main store when it has capacity again. Until then, a node with a gap sends
them to their owner directly. An owner without the relay tree learns of them only in a sync.
"""

from bisect import insort
from collections.abc import Callable, Iterator, Mapping

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact, FactId, fact_id

OVERFLOW_SIZE_MAX = 256 * 1024
"""Bytes per owner: about a thousand services and checks."""
OVERFLOW_TOTAL_MAX = 64 * 1024 * 1024
"""Bytes for all owners together."""
KnownS = Callable[[MemberId], float]
"""Returns how many seconds this node has known a member."""


class OverflowStore:
    """Facts evicted from the main store, by owner and key."""

    def __init__(self) -> None:
        self._facts: dict[MemberId, dict[bytes, Fact]] = {}
        self._by_id: dict[MemberId, dict[FactId, Fact]] = {}
        self._sizes: dict[MemberId, int] = {}
        self._by_age: list[MemberId] = []
        """The owners, most recently met first."""
        self.size = 0

    def largest_size(self) -> int:
        """Return the size of the largest owner's facts, in bytes."""
        return max(self._sizes.values(), default=0)

    def owners(self) -> Iterator[MemberId]:
        """Yield the owners, beginning with the one that was known longest."""
        return reversed(self._by_age)

    def of(self, owner: MemberId) -> Mapping[bytes, Fact]:
        """Return an owner's facts by key."""
        return self._facts.get(owner, {})

    def get(self, owner: MemberId, key: bytes) -> Fact | None:
        """Return an owner's fact under a key."""
        held = self._facts.get(owner)
        return None if held is None else held.get(key)

    def find(self, owner: MemberId, id: FactId) -> Fact | None:
        """Find an owner's fact by its ID."""
        held = self._by_id.get(owner)
        return None if held is None else held.get(id)

    def keep(self, fact: Fact, known_s: KnownS) -> list[Fact]:
        """Store a fact, replacing an older version. Return the facts that were evicted, possibly including it."""
        self.forget(fact.owner, fact.key)
        size = self._sizes.get(fact.owner, 0) + len(fact.raw)
        if size > OVERFLOW_SIZE_MAX:
            return [fact]
        if fact.owner not in self._facts:
            insort(self._by_age, fact.owner, key=known_s)
        self._facts.setdefault(fact.owner, {})[fact.key] = fact
        self._by_id.setdefault(fact.owner, {})[fact_id(fact.owner, fact.key)] = fact
        self._sizes[fact.owner] = size
        self.size += len(fact.raw)
        gone: list[Fact] = []
        while self.size > OVERFLOW_TOTAL_MAX:
            youngest = self._by_age[0]
            gone += self._facts[youngest].values()
            self.drop(youngest)
        return gone

    def forget(self, owner: MemberId, key: bytes) -> None:
        """Remove a fact because the main store has it or a newer version."""
        held = self._facts.get(owner)
        fact = None if held is None else held.pop(key, None)
        if fact is not None:
            del self._by_id[owner][fact_id(owner, key)]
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
            del self._by_id[owner]
            self._by_age.remove(owner)
            self.size -= self._sizes.pop(owner)
