"""The replicated store of all members' facts, by owner and key.

For each key, the fact with the highest version wins, and ties go to the larger digest. A deletion is a tombstone: a
fact without a value. Tombstones are collected with a watermark. The owner republishes its live facts at higher
versions, and then publishes a fact under the empty key. Every node drops and rejects the owner's facts up to that
version, so nobody needs to track who has seen which tombstone.

The merge is commutative, associative and idempotent. Facts are removed when their owner is removed from the member
list.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from hashlib import blake2b
from heapq import heapify, heappop, heappush

from shoal.protocol.swim.members.fact_overflow import KnownS, OverflowStore
from shoal.protocol.swim.members.view_hash import BUCKET_COUNT, DIGEST_SIZE, NO_FINGERPRINT, ViewHash
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact, FactId, fact_id
from shoal.protocol.wire.message import Summary, Topic
from shoal.protocol.wire.statement import statement_digest

FACTS_MAX = 16_384
"""Facts of one owner, tombstones included: 2,048 services, 4,096 checks, and room for as many tombstones."""
FACTS_SIZE_MAX = 8 * 1024 * 1024
"""Bytes of one owner's facts."""
FACTS_TOTAL_MAX = 65_536
FACTS_TOTAL_SIZE_MAX = 128 * 1024 * 1024
"""Limits for all owners together. Beyond them, the largest owner's oldest fact is evicted, so each owner keeps a fair
share. The result depends only on the facts, except that a node never evicts its own."""

_MARK_PERSON = b"shoal-fact"
_Rank = tuple[int, bytes]
NOTHING_RANK: _Rank = (-1, b"")
_NOTHING: Mapping[bytes, Fact] = {}
OLD_MIN_S = 600.0
"""How long a member must have been known for its evicted facts to go to the overflow store."""


class FactOutcome(Enum):
    """The result of merging a fact."""

    NEWS = auto()
    KNOWN = auto()
    STALE = auto()
    """The store has a newer version or a higher watermark."""
    REFUSED = auto()
    """The fact does not fit in its owner's quota or share."""


@dataclass(slots=True)
class _Owned:
    facts: dict[bytes, Fact] = field(default_factory=dict)
    """By key, including the watermark."""
    size: int = 0
    weight: int = 0
    """The bytes charged against the total limit. Small facts are rounded up, which also bounds their count."""
    floor: _Rank = NOTHING_RANK
    """The highest rank evicted for exceeding the owner's quota. Facts at or below it are rejected."""
    smallest: list[tuple[_Rank, bytes]] | None = None
    """A heap of ranks and keys, built at the first eviction."""

    @property
    def watermark(self) -> int:
        held = self.facts.get(WATERMARK_KEY)
        return -1 if held is None else held.version


class Facts:
    """The facts of all owners. Each has a fingerprint in the view hash, in the bucket of its ID's last byte."""

    def __init__(self, hash: ViewHash, own_id: MemberId | None = None) -> None:
        self._hash = hash
        self._own_id = own_id
        self._owned: dict[MemberId, _Owned] = {}
        self._by_id: list[dict[FactId, tuple[Fact, bytes]]] = [{} for _ in range(BUCKET_COUNT)]
        """Each fact and its fingerprint, by bucket and ID."""
        self._watermarks: defaultdict[int, set[FactId]] = defaultdict(set)
        """The IDs of the watermarks, by bucket."""
        self._count = 0
        self._weight = 0
        self._heaviest: list[tuple[int, MemberId]] | None = None
        """A heap of (-weight, owner) for all other owners, built on demand. It may contain stale entries."""
        self._dropped: list[Fact] = []
        self.overflow = OverflowStore()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Fact]:
        for owned in self._owned.values():
            yield from owned.facts.values()

    def of(self, owner: MemberId) -> Mapping[bytes, Fact]:
        """Return an owner's facts by key, including tombstones and the watermark."""
        owned = self._owned.get(owner)
        return _NOTHING if owned is None else owned.facts

    def get(self, owner: MemberId, key: bytes) -> Fact | None:
        """Return a fact from the main store or the overflow store."""
        owned = self._owned.get(owner)
        held = None if owned is None else owned.facts.get(key)
        return self.overflow.get(owner, key) if held is None and self.overflow.size else held

    def find(self, id: FactId) -> Fact | None:
        """Find a fact by its id."""
        held = self._by_id[id[-1]].get(id)
        return None if held is None else held[0]

    def beats(self, fact: Fact) -> Fact | None:
        """Return the stored fact or watermark that supersedes a fact, if there is one."""
        held = self.get(fact.owner, fact.key)
        if held is not None and held.raw != fact.raw and _rank(held) > _rank(fact):
            return held
        owned = self._owned.get(fact.owner)
        if owned is None:
            return None
        if fact.version <= owned.watermark and fact.key != WATERMARK_KEY:
            return owned.facts[WATERMARK_KEY]
        return None

    def merge(self, fact: Fact, known_s: KnownS = lambda _: 0.0) -> FactOutcome:
        """Merge a verified fact whose owner is on the member list.

        An owner over its quota keeps the facts with the highest versions, regardless of arrival order. Facts evicted
        because the whole store is full move to the overflow store if their owner is a long-lived peer.
        """
        owned = self._owned.get(fact.owner) or _Owned()
        held = owned.facts.get(fact.key)
        if held is not None and held.raw == fact.raw:
            return FactOutcome.KNOWN
        if self.beats(fact) is not None:
            return FactOutcome.STALE
        if fact.key == WATERMARK_KEY:
            self._merge_watermark(owned, fact, known_s)
            return FactOutcome.NEWS
        if _rank(fact) <= owned.floor:  # the owner's quota has already evicted a fact that ranks at least as high
            return FactOutcome.REFUSED
        previous = self.get(fact.owner, fact.key)
        is_known = previous is not None and previous.raw == fact.raw  # in the overflow store; it may fit here now
        self._owned[fact.owner] = owned
        self._put(owned, fact)
        while len(owned.facts) > FACTS_MAX or owned.size > FACTS_SIZE_MAX:
            owned.floor = max(owned.floor, self._drop_smallest(owned))
        self._update_heap(fact.owner)
        self._enforce_total_limit(known_s)
        survived_limits = self.get(fact.owner, fact.key) is fact
        if survived_limits:
            return FactOutcome.KNOWN if is_known else FactOutcome.NEWS

        # Subscribers never saw the new fact, so report the loss of the one that it replaced instead.
        self._dropped = [old for old in self._dropped if old is not fact]
        if previous is not None:
            self._dropped.append(previous)
        return FactOutcome.REFUSED

    def _merge_watermark(self, owned: _Owned, watermark: Fact, known_s: KnownS) -> None:
        """Store a watermark, and drop its owner's other facts up to its version."""
        self._owned[watermark.owner] = owned
        self._put(owned, watermark)
        covered = [old for old in owned.facts.values() if old.version <= watermark.version and old is not watermark]
        self._remove_all(owned, covered)
        self._dropped += covered
        self._dropped += self.overflow.end(watermark.owner, watermark.version)
        self._update_heap(watermark.owner)
        self._enforce_total_limit(known_s)

    def _drop_smallest(self, owned: _Owned) -> _Rank:
        """Evict an owner's lowest-ranked fact other than the watermark, and return its rank."""
        if owned.smallest is None:
            owned.smallest = [(_rank(fact), fact.key) for fact in owned.facts.values() if fact.key != WATERMARK_KEY]
            heapify(owned.smallest)
        while owned.smallest:
            rank, key = heappop(owned.smallest)
            held = owned.facts.get(key)
            if held is not None and _rank(held) == rank:
                self._remove(owned, held)
                self._dropped.append(held)
                return rank
        return NOTHING_RANK

    def _enforce_total_limit(self, known_s: KnownS) -> None:
        """Evict the oldest facts of the largest owners until the store is within its limit.

        This node's own facts count only up to the size of the largest other owner, which is as much as peers keep.
        """
        if self._weight <= FACTS_TOTAL_SIZE_MAX:
            return
        own = None if self._own_id is None else self._owned.get(self._own_id)
        own_weight = 0 if own is None else own.weight
        while (owner := self._find_heaviest()) is not None:
            owned = self._owned[owner]
            if self._weight - own_weight + min(own_weight, owned.weight) <= FACTS_TOTAL_SIZE_MAX:
                return
            if self._drop_smallest(owned) == NOTHING_RANK:
                return
            if known_s(owner) >= OLD_MIN_S:
                self._dropped += self.overflow.keep(self._dropped.pop(), known_s)
            self._update_heap(owner)

    def _update_heap(self, owner: MemberId) -> None:
        if self._heaviest is None or owner == self._own_id:
            return
        heappush(self._heaviest, (-self._owned[owner].weight, owner))
        if len(self._heaviest) > 4 * len(self._owned) + FACTS_MAX:
            self._heaviest = None

    def _find_heaviest(self) -> MemberId | None:
        """Return the largest owner other than this node, discarding stale heap entries."""
        if self._heaviest is None:
            self._heaviest = [(-owned.weight, owner) for owner, owned in self._owned.items() if owner != self._own_id]
            heapify(self._heaviest)
        while self._heaviest:
            weight, owner = self._heaviest[0]
            owned = self._owned.get(owner)
            if owned is not None and owned.weight == -weight:
                return owner
            heappop(self._heaviest)
        return None

    def pop_dropped(self) -> list[Fact]:
        """Remove and return the facts that were dropped without a tombstone, by a watermark or an eviction."""
        dropped, self._dropped = self._dropped, []
        return [fact for fact in dropped if fact.value]

    def drop(self, owner: MemberId) -> None:
        """Forget an owner with all its facts."""
        self.overflow.drop(owner)
        owned = self._owned.pop(owner, None)
        if owned is not None:
            self._unlist(owned.facts.values(), owned.weight)

    def summaries(self, bucket: int, topic: Topic) -> list[Summary]:
        """List the facts in a bucket, or, with Topic.WATERMARK, the watermarks, in order of ids."""
        held = self._by_id[bucket]
        watermarks: Collection[FactId] = self._watermarks.get(bucket, ())
        ids = watermarks if topic is Topic.WATERMARK else held.keys() - set(watermarks)
        return [Summary(topic, id, held[id][0].version, held[id][1]) for id in sorted(ids)]

    def _put(self, owned: _Owned, fact: Fact) -> None:
        held = owned.facts.get(fact.key)
        if held is not None:
            self._remove(owned, held)
        id = fact_id(fact.owner, fact.key)
        mark = blake2b(fact.raw, digest_size=DIGEST_SIZE, person=_MARK_PERSON).digest()
        owned.facts[fact.key] = fact
        if self.overflow.size:
            self.overflow.forget(fact.owner, fact.key)
        owned.size += len(fact.raw)
        if owned.smallest is not None and fact.key != WATERMARK_KEY:
            heappush(owned.smallest, (_rank(fact), fact.key))
            if len(owned.smallest) > 2 * FACTS_MAX:  # mostly stale; rebuild on demand
                owned.smallest = None
        self._by_id[id[-1]][id] = (fact, mark)
        if fact.key == WATERMARK_KEY:
            self._watermarks[id[-1]].add(id)
        self._count += 1
        owned.weight += _weigh(fact)
        self._weight += _weigh(fact)
        self._hash.replace(id, NO_FINGERPRINT, mark)

    def _remove(self, owned: _Owned, fact: Fact) -> None:
        id = fact_id(fact.owner, fact.key)
        _, mark = self._by_id[id[-1]].pop(id)
        if fact.key == WATERMARK_KEY:
            self._watermarks[id[-1]].discard(id)
        del owned.facts[fact.key]
        owned.size -= len(fact.raw)
        self._count -= 1
        owned.weight -= _weigh(fact)
        self._weight -= _weigh(fact)
        self._hash.replace(id, mark, NO_FINGERPRINT)

    def _remove_all(self, owned: _Owned, facts: Sequence[Fact]) -> None:
        """Remove many facts in one pass."""
        weight = sum(map(_weigh, facts))
        for fact in facts:
            del owned.facts[fact.key]
            owned.size -= len(fact.raw)
        owned.weight -= weight
        self._unlist(facts, weight)

    def _unlist(self, facts: Collection[Fact], weight: int) -> None:
        """Remove facts from the buckets, visiting each bucket of the view hash once."""
        marks: defaultdict[int, set[bytes]] = defaultdict(set)
        by_id = self._by_id
        for fact in facts:
            id = fact_id(fact.owner, fact.key)
            marks[id[-1]].add(by_id[id[-1]].pop(id)[1])
            if fact.key == WATERMARK_KEY:
                self._watermarks[id[-1]].discard(id)
        self._count -= len(facts)
        self._weight -= weight
        self._hash.remove(marks)


def _weigh(fact: Fact) -> int:
    return max(len(fact.raw), FACTS_TOTAL_SIZE_MAX // FACTS_TOTAL_MAX)


def _rank(fact: Fact) -> _Rank:
    return fact.version, statement_digest(fact)
