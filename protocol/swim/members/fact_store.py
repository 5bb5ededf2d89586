"""The replicated store of all members' facts, by owner and key.

For each key, the fact with the highest version wins, and ties go to the larger digest. A deletion is a tombstone: a
fact without a value. Tombstones are collected with a watermark. The owner republishes its live facts at higher
versions, and then publishes a fact under the empty key. Every node drops and rejects the owner's facts up to that
version, so nobody needs to track who has seen which tombstone.

The merge is commutative, associative and idempotent. Facts are removed when their owner is removed from the member
list.

Values and tombstones have separate limits, so that past deploys cannot displace what is running now.

The *main store* is what the view hash covers and syncs exchange. A node's *copy* of an owner's facts also includes
those in the overflow store (`fact_overflow`). Anything that is compared with the owner's digest or count must read
the copy.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, auto
from hashlib import blake2b
from heapq import heappop, heappush
from itertools import chain, islice
from math import inf

import msgspec

from shoal.protocol.status import Status
from shoal.protocol.swim.members.fact_digest import FactDigest, index_by_id
from shoal.protocol.swim.members.fact_overflow import KnownS, OverflowStore
from shoal.protocol.swim.members.fact_shares import Shares, StatusOf
from shoal.protocol.swim.members.view_hash import BUCKET_COUNT, DIGEST_SIZE, NO_FINGERPRINT, ViewHash
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact, FactId, fact_id
from shoal.protocol.wire.message import Summary, Topic
from shoal.protocol.wire.statement import Record, statement_digest

FACTS_MAX = 16_384
"""Facts of one owner, tombstones included: 2,048 services, 4,096 checks, and room for as many tombstones."""
FACTS_SIZE_MAX = 8 * 1024 * 1024
"""Bytes of one owner's facts."""
FACTS_TOTAL_MAX = 65_536
FACTS_TOTAL_SIZE_MAX = 128 * 1024 * 1024
"""Limits for the values of all owners together. Beyond them, the oldest value of the owner that gives way
(`fact_shares`) is evicted. The result is the same on every node, except that a node never evicts its own."""
TOMBSTONES_TOTAL_MAX = 196_608
TOMBSTONES_TOTAL_SIZE_MAX = 48 * 1024 * 1024
"""Limits for the tombstones of all owners together. Compactions keep those of live members to about two thirds of this.
Beyond them, the owner that gives way loses all its tombstones."""

_MARK_PERSON = b"shoal-fact"
_Rank = tuple[int, bytes]
NOTHING_RANK: _Rank = (-1, b"")
_NOTHING: Mapping[bytes, Fact] = {}
OLD_MIN_S = 600.0
"""How long a member must have been known for its evicted facts to go to the overflow store."""
REFILLED_AT_ONCE = 1_024
"""Facts that return from the overflow store per batch, about 10 ms of work."""


class FactOutcome(Enum):
    """The result of merging a fact."""

    NEWS = auto()
    KNOWN = auto()
    STALE = auto()
    """The store has a newer version or a higher watermark."""
    REFUSED = auto()
    """The fact does not fit in its owner's quota or share."""


class _Owned(msgspec.Struct):
    facts: dict[bytes, Fact] = msgspec.field(default_factory=dict)
    """By key, including the watermark."""
    size: int = 0
    digest: FactDigest = msgspec.field(default_factory=FactDigest)
    restart_version: int = -1
    """Facts up to this version are from a process that this node has seen replaced."""
    purged_version: int = -1
    """The highest version among the evicted tombstones. An unknown key up to this version may have been deleted."""
    floor: _Rank = NOTHING_RANK
    """The highest rank evicted for exceeding the owner's quota. Facts at or below it are rejected."""
    oldest: dict[bool, list[tuple[_Rank, bytes]]] | None = None
    """Heaps of ranks and keys for values (True) and tombstones (False), built at the first eviction."""

    @property
    def watermark(self) -> int:
        held = self.facts.get(WATERMARK_KEY)
        return -1 if held is None else held.version

    def has_quota_for(self, fact: Fact) -> bool:
        """Return whether a fact with a new key can be added without an eviction."""
        fits = len(self.facts) < FACTS_MAX and self.size + len(fact.raw) <= FACTS_SIZE_MAX
        return fits and not self.is_below_floor(fact)

    def is_below_floor(self, fact: Fact) -> bool:
        """Return whether the quota has already evicted a fact that ranks at least as high."""
        return self.floor != NOTHING_RANK and _rank(fact) <= self.floor

    def find_oldest(self, *, has_value: bool) -> Fact | None:
        """Return the lowest-ranked value, or tombstone."""
        if self.oldest is None:
            self.oldest = {True: [], False: []}
            for fact in self.facts.values():
                self.index(fact)
        heap = self.oldest[has_value]
        while heap:
            rank, key = heap[0]
            held = self.facts.get(key)
            if held is not None and _rank(held) == rank:
                return held
            heappop(heap)
        return None

    def index(self, fact: Fact) -> None:
        """Add a fact to the heaps, if they exist."""
        if self.oldest is not None and fact.key != WATERMARK_KEY:
            heap = self.oldest[bool(fact.value)]
            heappush(heap, (_rank(fact), fact.key))
            if len(heap) > 2 * FACTS_MAX:  # mostly stale; rebuild on demand
                self.oldest = None


class Facts:
    """The facts of all owners. Each has a fingerprint in the view hash, in the bucket of its ID's last byte."""

    def __init__(
        self, hash: ViewHash, own_id: MemberId | None = None, status_of: StatusOf = lambda _: Status.ALIVE
    ) -> None:
        self._hash = hash
        self._own_id = own_id
        self._owned: dict[MemberId, _Owned] = {}
        self._by_id: list[dict[FactId, tuple[Fact, bytes]]] = [{} for _ in range(BUCKET_COUNT)]
        """Each fact and its fingerprint, by bucket and ID."""
        self._watermarks: defaultdict[int, set[FactId]] = defaultdict(set)
        """The IDs of the watermarks, by bucket."""
        self._count = 0
        self._status_of = status_of
        self._values = Shares(own_id, status_of)
        self._tombstones = Shares(own_id, status_of)
        self._full_weight = inf
        """The weight of all values when one of a live member was last lost, until space is freed."""
        self._dropped: list[Fact] = []
        self._with_gap: set[MemberId] = set()
        self._truncated: dict[MemberId, None] = {}
        self.overflow = OverflowStore()

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Fact]:
        for owned in self._owned.values():
            yield from owned.facts.values()

    def of(self, owner: MemberId) -> Mapping[bytes, Fact]:
        """Return an owner's facts in the main store by key, including tombstones and the watermark."""
        owned = self._owned.get(owner)
        return _NOTHING if owned is None else owned.facts

    def copy_of(self, owner: MemberId) -> Iterator[Fact]:
        """Yield all of an owner's facts: those in the overflow store, and then those in the main store."""
        return chain(self.overflow.of(owner).values(), self.of(owner).values())

    def count_of(self, owner: MemberId) -> int:
        """Return the number of an owner's facts in both stores."""
        return len(self.overflow.of(owner)) + len(self.of(owner))

    def get(self, owner: MemberId, key: bytes) -> Fact | None:
        """Return a fact from the main store or the overflow store."""
        owned = self._owned.get(owner)
        held = None if owned is None else owned.facts.get(key)
        return self.overflow.get(owner, key) if held is None and self.overflow.size else held

    def size_of(self, owner: MemberId) -> int:
        """Return the bytes of an owner's facts in the main store, including tombstones."""
        owned = self._owned.get(owner)
        return 0 if owned is None else owned.size

    def digest(self, owner: MemberId) -> FactDigest:
        """Return the digest of an owner's facts."""
        owned = self._owned.get(owner)
        return FactDigest() if owned is None else owned.digest

    def restart_version(self, owner: MemberId) -> int:
        """Return the version up to which an owner's facts are from a process that this node has seen replaced."""
        owned = self._owned.get(owner)
        return -1 if owned is None else owned.restart_version

    def handle_restart(self, record: Record) -> None:
        """Record that a member has a new process, whose versions start above its first incarnation."""
        if (owned := self._owned.get(record.id)) is not None:
            owned.restart_version = min(record.begun, owned.digest.newest_version)

    def record_rejected(self, fact: Fact) -> None:
        """Record that a new fact was dropped without being merged."""
        if (owned := self._owned.get(fact.owner)) is not None:
            owned.digest.rejected_version = max(owned.digest.rejected_version, fact.version)
            self._verify(fact.owner)

    def has_gap_in(self, owner: MemberId) -> bool:
        """Return whether the copy of an owner's facts has a gap."""
        return owner in self._with_gap

    def has_gap(self) -> bool:
        """Return whether the copy of any live member's facts has a gap."""
        return any(self._status_of(owner) is Status.ALIVE for owner in self._with_gap)

    def _verify(self, owner: MemberId) -> None:
        digest = self._owned[owner].digest
        digest.verify()
        if digest.has_gap:
            self._with_gap.add(owner)
        else:
            self._with_gap.discard(owner)

    @property
    def is_full(self) -> bool:
        """Whether a value of a live member was lost to the total limit, and there is still no space for it."""
        return self._full_weight != inf

    def usage(self) -> float:
        """Return the fraction of the total limit that the values of live members take."""
        return self._values.alive_total() / FACTS_TOTAL_SIZE_MAX

    def handle_status(self, owner: MemberId) -> None:
        """Record that a member's status may have changed."""
        if owner in self._owned:
            self._values.rerank(owner)
            self._tombstones.rerank(owner)
            if self.is_full and self._values.of(owner) and self._status_of(owner) is not Status.ALIVE:
                self._full_weight = inf

    def find(self, id: FactId) -> Fact | None:
        """Find a fact in the main store by its ID."""
        held = self._by_id[id[-1]].get(id)
        return None if held is None else held[0]

    def find_in_copy(self, owner: MemberId, id: FactId) -> Fact | None:
        """Find an owner's fact in either store by its ID."""
        held = self.find(id)
        return held if held is not None and held.owner == owner else self.overflow.find(owner, id)

    def beats(self, fact: Fact) -> Fact | None:
        """Return the stored fact or watermark that supersedes a fact, if there is one."""
        held = self.get(fact.owner, fact.key)
        if held is not None and held.raw != fact.raw and _outranks(held, fact):
            return held
        owned = self._owned.get(fact.owner)
        if owned is None:
            return None
        if fact.version <= owned.watermark and fact.key != WATERMARK_KEY:
            return owned.facts[WATERMARK_KEY]
        return None

    def merge(self, fact: Fact, known_s: KnownS = lambda _: 0.0, *, is_from_owner: bool = False) -> FactOutcome:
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
            self._merge_watermark(owned, fact)
            return FactOutcome.NEWS
        if owned.is_below_floor(fact):
            return FactOutcome.REFUSED
        previous = self.get(fact.owner, fact.key)
        may_be_deleted = previous is None and fact.version <= owned.purged_version
        if may_be_deleted and not (is_from_owner and fact.value):
            return FactOutcome.REFUSED
        is_known = previous is not None and previous.raw == fact.raw  # in the overflow store; it may fit here now
        self._owned[fact.owner] = owned
        id = self._put(owned, fact)
        if not is_known:
            owned.digest.add(id, previous, fact)
        while len(owned.facts) > FACTS_MAX or owned.size > FACTS_SIZE_MAX:
            self._enforce_quota(owned)
        if self._values.total > FACTS_TOTAL_SIZE_MAX:
            self._evict_values(known_s)
        if self._tombstones.total > TOMBSTONES_TOTAL_SIZE_MAX:
            self._evict_tombstones()
        self._check_space()
        self._verify(fact.owner)
        survived_limits = self.get(fact.owner, fact.key) is fact
        if survived_limits:
            return FactOutcome.KNOWN if is_known else FactOutcome.NEWS

        # Subscribers never saw the new fact, so report the loss of the one that it replaced instead.
        self._dropped = [old for old in self._dropped if old is not fact]
        if previous is not None:
            self._dropped.append(previous)
        return FactOutcome.REFUSED

    def refill(self) -> None:
        """Move a batch of facts from the overflow store back to the main store, as far as it has capacity.

        A sync does that only for facts that the peer has. A value that its owner lost in a restart may be nowhere
        else, and the owner deletes it only after it has caused a sync.
        """
        if not self.overflow.size:
            return
        remaining = REFILLED_AT_ONCE
        for owner in self.overflow.owners():
            if self._status_of(owner) is not Status.ALIVE:  # its values would be the first to be evicted
                continue
            owned = self._owned[owner]
            for fact in list(islice(self.overflow.of(owner).values(), remaining)):
                if self._values.total + _weigh(fact) > FACTS_TOTAL_SIZE_MAX:
                    return
                if not owned.has_quota_for(fact):
                    break
                self._put(owned, fact)
                remaining -= 1

    def _merge_watermark(self, owned: _Owned, watermark: Fact) -> None:
        """Store a watermark, and drop its owner's other facts up to its version."""
        self._owned[watermark.owner] = owned
        self._put(owned, watermark)
        covered = [old for old in owned.facts.values() if old.version <= watermark.version and old is not watermark]
        self._remove_all(watermark.owner, covered)
        self._dropped += covered
        self._report_dropped(self.overflow.end(watermark.owner, watermark.version))
        self._verify(watermark.owner)

    def _enforce_quota(self, owned: _Owned) -> None:
        """Evict an owner's lowest-ranked fact other than the watermark."""
        candidates = (owned.find_oldest(has_value=True), owned.find_oldest(has_value=False))
        oldest = min(filter(None, candidates), key=_rank)
        owned.floor = max(owned.floor, _rank(oldest))
        self._remove(owned, oldest)
        self._report_dropped([oldest])

    def _evict_values(self, known_s: KnownS) -> None:
        """Evict values until the rest are within their limit."""
        values = self._values
        while (owner := values.first_to_give_way()) is not None:
            is_alive = self._status_of(owner) is Status.ALIVE
            # Peers keep no more of this node's values than of the largest other owner, so the rest do not count.
            own_excess = max(0, values.of(self._own_id) - values.of(owner)) if is_alive else 0
            if values.total - own_excess <= FACTS_TOTAL_SIZE_MAX:
                return
            owned = self._owned[owner]
            oldest = owned.find_oldest(has_value=True)
            if oldest is None:
                return
            self._remove(owned, oldest)
            is_long_lived = is_alive and known_s(owner) >= OLD_MIN_S
            lost = self.overflow.keep(oldest, known_s) if is_long_lived else [oldest]
            self._report_dropped(lost)
            if lost and is_alive:
                self._truncated |= dict.fromkeys(fact.owner for fact in lost)
                self._full_weight = min(values.total, FACTS_TOTAL_SIZE_MAX)

    def _evict_tombstones(self) -> None:
        """Evict the tombstones of whole owners until the rest are within their limit."""
        shares = self._tombstones
        while shares.total > TOMBSTONES_TOTAL_SIZE_MAX and (owner := shares.first_to_give_way()) is not None:
            owned = self._owned[owner]
            tombstones = [fact for fact in owned.facts.values() if not fact.value and fact.key != WATERMARK_KEY]
            owned.purged_version = max(owned.purged_version, *(fact.version for fact in tombstones))
            self._remove_all(owner, tombstones)

    def _check_space(self) -> None:
        if self._values.total < self._full_weight:
            self._full_weight = inf

    def _report_dropped(self, facts: list[Fact]) -> None:
        self._dropped += facts
        for fact in facts:
            if fact.value:
                self._owned[fact.owner].digest.discard(index_by_id([fact]))

    def pop_dropped(self) -> list[Fact]:
        """Remove and return the facts that were dropped without a tombstone, by a watermark or an eviction."""
        dropped, self._dropped = self._dropped, []
        return [fact for fact in dropped if fact.value]

    def pop_truncated(self) -> list[MemberId]:
        """Remove and return the live owners that have lost a value to the total limit."""
        owners = list(self._truncated)
        self._truncated.clear()
        return owners

    def drop(self, owner: MemberId) -> None:
        """Forget an owner with all its facts."""
        self.overflow.drop(owner)
        self._with_gap.discard(owner)
        owned = self._owned.pop(owner, None)
        if owned is not None:
            self._unlist(owner, index_by_id(owned.facts.values()))
            watermark_id = fact_id(owner, WATERMARK_KEY)
            self._watermarks[watermark_id[-1]].discard(watermark_id)

    def summaries(self, bucket: int, topic: Topic) -> list[Summary]:
        """List the facts in a bucket, or, with Topic.WATERMARK, the watermarks, in order of ids."""
        held = self._by_id[bucket]
        watermarks: Collection[FactId] = self._watermarks.get(bucket, ())
        ids = watermarks if topic is Topic.WATERMARK else held.keys() - set(watermarks)
        return [Summary(topic, id, held[id][0].version, held[id][1]) for id in sorted(ids)]

    def _put(self, owned: _Owned, fact: Fact) -> FactId:
        id = fact_id(fact.owner, fact.key)
        held = owned.facts.get(fact.key)
        old_mark = NO_FINGERPRINT if held is None else self._pop(owned, id, held)
        mark = blake2b(fact.raw, digest_size=DIGEST_SIZE, person=_MARK_PERSON).digest()
        owned.facts[fact.key] = fact
        if self.overflow.size:
            self.overflow.forget(fact.owner, fact.key)
        owned.size += len(fact.raw)
        owned.index(fact)
        self._by_id[id[-1]][id] = (fact, mark)
        if fact.key == WATERMARK_KEY:
            self._watermarks[id[-1]].add(id)
        self._count += 1
        self._shares_of(fact).add(fact.owner, _weigh(fact))
        self._hash.replace(id, old_mark, mark)
        return id

    def _shares_of(self, fact: Fact) -> Shares:
        return self._values if fact.value else self._tombstones

    def _remove(self, owned: _Owned, fact: Fact) -> None:
        id = fact_id(fact.owner, fact.key)
        self._hash.replace(id, self._pop(owned, id, fact), NO_FINGERPRINT)

    def _pop(self, owned: _Owned, id: FactId, fact: Fact) -> bytes:
        """Remove a fact from everything but the view hash, and return its fingerprint."""
        _, mark = self._by_id[id[-1]].pop(id)
        if fact.key == WATERMARK_KEY:
            self._watermarks[id[-1]].discard(id)
        del owned.facts[fact.key]
        owned.size -= len(fact.raw)
        self._count -= 1
        self._shares_of(fact).add(fact.owner, -_weigh(fact))
        return mark

    def _remove_all(self, owner: MemberId, facts: Sequence[Fact]) -> None:
        """Remove many facts other than the watermark in one pass, from their owner's digest too."""
        owned = self._owned[owner]
        for fact in facts:
            del owned.facts[fact.key]
            owned.size -= len(fact.raw)
        removed = index_by_id(facts)
        owned.digest.discard(removed)
        self._unlist(owner, removed)

    def _unlist(self, owner: MemberId, facts: Mapping[FactId, Fact]) -> None:
        """Remove facts from the buckets, visiting each bucket of the view hash once."""
        marks: defaultdict[int, set[bytes]] = defaultdict(set)
        by_id = self._by_id
        for id in facts:
            marks[id[-1]].add(by_id[id[-1]].pop(id)[1])
        self._count -= len(facts)
        self._values.add(owner, -sum(_weigh(fact) for fact in facts.values() if fact.value))
        self._tombstones.add(owner, -sum(_weigh(fact) for fact in facts.values() if not fact.value))
        self._check_space()
        self._hash.remove(marks)


def _weigh(fact: Fact) -> int:
    """Return the bytes charged against a total limit. Small facts are rounded up, which also bounds their count."""
    if fact.value:
        return max(len(fact.raw), FACTS_TOTAL_SIZE_MAX // FACTS_TOTAL_MAX)
    if fact.key == WATERMARK_KEY:  # an owner has only one, which is never evicted
        return 0
    return max(len(fact.raw), TOMBSTONES_TOTAL_SIZE_MAX // TOMBSTONES_TOTAL_MAX)


def _outranks(one: Fact, other: Fact) -> bool:
    """Compare ranks, hashing the facts only to break a tie."""
    return _rank(one) > _rank(other) if one.version == other.version else one.version > other.version


def _rank(fact: Fact) -> _Rank:
    return fact.version, statement_digest(fact)
