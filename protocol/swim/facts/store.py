"""The facts of all members by owner and key, merged by version.

Each key holds its owner's fact of the largest version (ties, of an owner that signs two: the larger digest). A deletion
is a fact without value, a tombstone. Tombstones are dropped safely by a watermark: the owner publishes all that still
stands again, with larger versions, and then a fact under the empty key; whatever of its facts is older than that is
dropped wherever the watermark arrives, and refused from then on. No member has to know who has seen which tombstone.

The merge is commutative, associative and idempotent. A fact lives as long as its owner is on the list.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from hashlib import blake2b
from heapq import heapify, heappop, heappush

from shoal.protocol.swim.facts.overflow import KnownS, OverflowStore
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
"""Facts of all members together, and their bytes. An insider can make up owners, as many as it likes, so each has its
share: beyond the bound the smallest fact goes of the owner that has most. What is kept follows from the facts alone,
but for this node's own, of which none goes here."""

_MARK_PERSON = b"shoal-fact"
_Rank = tuple[int, bytes]
NOTHING_RANK: _Rank = (-1, b"")
_NOTHING: Mapping[bytes, Fact] = {}
OLD_MIN_S = 600.0
"""For how long a member must be known, for its facts to be kept beside the others."""


def _unknown(id: MemberId) -> float:
    del id
    return 0.0


class FactOutcome(Enum):
    """The result of merging a fact."""

    NEWS = auto()
    KNOWN = auto()
    STALE = auto()
    """Something that beats it is held: a later fact, or the owner's watermark."""
    REFUSED = auto()
    """Its owner has more than any owner may."""


@dataclass(slots=True)
class _Owned:
    facts: dict[bytes, Fact] = field(default_factory=dict)
    """By key, the watermark among them."""
    size: int = 0
    weight: int = 0
    """Its part of what all may have: bytes, a small fact counted as one of average size."""
    floor: _Rank = NOTHING_RANK
    """Of an owner that had more than it may: the largest that was dropped; nothing at or below it is merged."""
    smallest: list[tuple[_Rank, bytes]] | None = None
    """A heap of ranks and keys, kept once the owner had too much."""

    @property
    def watermark(self) -> int:
        held = self.facts.get(WATERMARK_KEY)
        return -1 if held is None else held.version


class Facts:
    """Facts of all owners; each has a mark in the view hash, in the bucket of its id's last byte."""

    def __init__(self, hash: ViewHash, own_id: MemberId | None = None) -> None:
        self._hash = hash
        self._own_id = own_id
        self._owned: dict[MemberId, _Owned] = {}
        self._by_id: list[dict[FactId, tuple[Fact, bytes]]] = [{} for _ in range(BUCKET_COUNT)]
        """By bucket: the fact, and its mark."""
        self._watermarks: defaultdict[int, set[FactId]] = defaultdict(set)
        """The ids of those among them, by bucket."""
        self._count = 0
        self._weight = 0
        self._heaviest: list[tuple[int, MemberId]] | None = None
        """A heap of the other owners, some out of date: less their weight, and who it is. Kept once it is needed."""
        self._dropped: list[Fact] = []
        self.overflow = OverflowStore()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Fact]:
        for owned in self._owned.values():
            yield from owned.facts.values()

    def of(self, owner: MemberId) -> Mapping[bytes, Fact]:
        """Return an owner's facts by key: tombstones and the watermark among them."""
        owned = self._owned.get(owner)
        return _NOTHING if owned is None else owned.facts

    def get(self, owner: MemberId, key: bytes) -> Fact | None:
        """Return an owner's fact under a key, also one that is kept beside the others."""
        owned = self._owned.get(owner)
        held = None if owned is None else owned.facts.get(key)
        return self.overflow.get(owner, key) if held is None and self.overflow.size else held

    def find(self, id: FactId) -> Fact | None:
        """Find a fact by its id."""
        held = self._by_id[id[-1]].get(id)
        return None if held is None else held[0]

    def beats(self, fact: Fact) -> Fact | None:
        """Return what is held that makes a fact stale; None if nothing does."""
        held = self.get(fact.owner, fact.key)
        if held is not None and held.raw != fact.raw and _rank(held) > _rank(fact):
            return held
        owned = self._owned.get(fact.owner)
        if owned is None:
            return None
        if fact.version <= owned.watermark and fact.key != WATERMARK_KEY:
            return owned.facts[WATERMARK_KEY]
        return None

    def merge(self, fact: Fact, known_s: KnownS = _unknown) -> FactOutcome:
        """Merge a verified fact of a member on the list.

        Of an owner that has more than it may, those of the largest versions stay, in whatever order they came. What has
        to go for want of room for all is kept beside the others, if its owner is old.
        """
        owned = self._owned.get(fact.owner) or _Owned()
        held = owned.facts.get(fact.key)
        if held is not None and held.raw == fact.raw:
            return FactOutcome.KNOWN
        if self.beats(fact) is not None:
            return FactOutcome.STALE
        if fact.key == WATERMARK_KEY:
            self._owned[fact.owner] = owned
            self._put(owned, fact)
            old = [old for old in owned.facts.values() if old.version <= fact.version and old is not fact]
            self._take_away_all(owned, old)
            self._dropped += old
            self._dropped += self.overflow.end(fact.owner, fact.version)
            self._note_weight(fact.owner)
            self._cut_all(known_s)
            return FactOutcome.NEWS
        if _rank(fact) <= owned.floor:
            return FactOutcome.REFUSED
        previous = self.get(fact.owner, fact.key)
        is_known = previous is not None and previous.raw == fact.raw  # in the overflow store; it may fit here now
        self._owned[fact.owner] = owned
        self._put(owned, fact)
        while len(owned.facts) > FACTS_MAX or owned.size > FACTS_SIZE_MAX:
            owned.floor = max(owned.floor, self._drop_smallest(owned))
        self._note_weight(fact.owner)
        self._cut_all(known_s)
        if self.get(fact.owner, fact.key) is fact:
            return FactOutcome.KNOWN if is_known else FactOutcome.NEWS
        self._dropped = [old for old in self._dropped if old is not fact]  # it was not published
        if previous is not None:
            self._dropped.append(previous)
        return FactOutcome.REFUSED

    def _drop_smallest(self, owned: _Owned) -> _Rank:
        """Drop the smallest of an owner's facts, but for its watermark; return its rank."""
        if owned.smallest is None:
            owned.smallest = [(_rank(fact), fact.key) for fact in owned.facts.values() if fact.key != WATERMARK_KEY]
            heapify(owned.smallest)
        while owned.smallest:
            rank, key = heappop(owned.smallest)
            held = owned.facts.get(key)
            if held is not None and _rank(held) == rank:
                self._take_away(owned, held)
                self._dropped.append(held)
                return rank
        return NOTHING_RANK

    def _cut_all(self, known_s: KnownS) -> None:
        """Drop the smallest fact of the owner with most, until all fit.

        This node's own facts count as on any other member, which keeps no more of them than of the owner with most.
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
            self._note_weight(owner)

    def _note_weight(self, owner: MemberId) -> None:
        if self._heaviest is None or owner == self._own_id:
            return
        heappush(self._heaviest, (-self._owned[owner].weight, owner))
        if len(self._heaviest) > 4 * len(self._owned) + FACTS_MAX:
            self._heaviest = None

    def _find_heaviest(self) -> MemberId | None:
        """Return the other owner that has most; places that are out of date are dropped on the way."""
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

    def take_dropped(self) -> list[Fact]:
        """Return and forget the facts that a watermark or want of room dropped: no tombstone replaces them."""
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
            self._take_away(owned, held)
        id = fact_id(fact.owner, fact.key)
        mark = blake2b(fact.raw, digest_size=DIGEST_SIZE, person=_MARK_PERSON).digest()
        owned.facts[fact.key] = fact
        if self.overflow.size:
            self.overflow.forget(fact.owner, fact.key)
        owned.size += len(fact.raw)
        if owned.smallest is not None and fact.key != WATERMARK_KEY:
            heappush(owned.smallest, (_rank(fact), fact.key))
            if len(owned.smallest) > 2 * FACTS_MAX:  # half of them were replaced: it is made again when it is needed
                owned.smallest = None
        self._by_id[id[-1]][id] = (fact, mark)
        if fact.key == WATERMARK_KEY:
            self._watermarks[id[-1]].add(id)
        self._count += 1
        owned.weight += _weigh(fact)
        self._weight += _weigh(fact)
        self._hash.replace(id, NO_FINGERPRINT, mark)

    def _take_away(self, owned: _Owned, fact: Fact) -> None:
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

    def _take_away_all(self, owned: _Owned, facts: Sequence[Fact]) -> None:
        """As `_take_away`, for thousands at once."""
        weight = sum(map(_weigh, facts))
        for fact in facts:
            del owned.facts[fact.key]
            owned.size -= len(fact.raw)
        owned.weight -= weight
        self._unlist(facts, weight)

    def _unlist(self, facts: Collection[Fact], weight: int) -> None:
        """Remove facts from the buckets, going through each bucket of the view hash once."""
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
