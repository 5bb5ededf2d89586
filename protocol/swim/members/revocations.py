"""The latest signed revocation or reinstatement of each id.

The highest version wins. On a tie, revoked beats reinstated, and then the larger digest wins. A revocation outlives the
membership of both its subject and its issuer, and is kept until a newer one replaces it.

An insider can sign unlimited revocations of made-up ids, so there are two bounded stores:

* The shared store holds up to REVOCATIONS_MAX and is the same on every member, whatever the order of arrival. When it
  is full, the issuer with the most revocations loses its oldest.
* The local store holds revocations of ids that were on this node's own list, so a former member stays revoked even if
  the shared store evicts the entry. It is not part of the view hash or of sync listings. When it is full, the id with
  the shortest membership is evicted.
"""

from bisect import bisect_left, insort
from collections.abc import Callable
from hashlib import blake2b
from heapq import heapify, heappop, heappush

from shoal.protocol.swim.members.view_hash import DIGEST_SIZE, NO_FINGERPRINT, ViewHash
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Summary, Topic
from shoal.protocol.wire.statement import Revocation, statement_digest

REVOCATIONS_MAX = 4_096
"""Capacity of the shared store. Each entry takes about 200 bytes on disk and in a newcomer's first sync."""
FORMER_MEMBERS_MAX = 4_096
"""Capacity of the local store."""

_FINGERPRINT_PERSON = b"shoal-revocation"
_Rank = tuple[int, bool, bytes, bytes]


def revocation_rank(revocation: Revocation) -> _Rank:
    """Return the sort key for the revocations of one id. The highest one wins."""
    return (revocation.version, revocation.revoked, statement_digest(revocation), revocation.raw)


class SharedRevocations:
    """The shared store: the latest revocation of each id, with capacity divided fairly among issuers."""

    def __init__(self, hash: ViewHash) -> None:
        self._hash = hash
        self.held: dict[MemberId, Revocation] = {}
        self.fingerprints: dict[MemberId, bytes] = {}
        self._ranks: dict[MemberId, list[tuple[_Rank, MemberId]]] = {}
        """Sorted (rank, subject) pairs by issuer."""
        self._fullest: list[tuple[int, _Rank, MemberId]] = []
        """A heap of (-count, lowest rank, issuer). Stale entries are removed lazily."""

    def put(self, revocation: Revocation) -> list[MemberId]:
        """Store a revocation, replacing any for the same subject. Return the subjects that were evicted."""
        self.remove(revocation.subject)
        fingerprint = blake2b(revocation.raw, digest_size=DIGEST_SIZE, person=_FINGERPRINT_PERSON).digest()
        self.held[revocation.subject] = revocation
        self.fingerprints[revocation.subject] = fingerprint
        self._hash.replace(revocation.subject, NO_FINGERPRINT, fingerprint)
        insort(self._ranks.setdefault(revocation.issuer, []), (revocation_rank(revocation), revocation.subject))
        self._push_issuer(revocation.issuer)
        dropped = []
        while len(self.held) > REVOCATIONS_MAX:
            subject = self._surplus()
            self.remove(subject)
            dropped.append(subject)
        return dropped

    def remove(self, subject: MemberId) -> None:
        """Remove the revocation of an id, if there is one."""
        revocation = self.held.pop(subject, None)
        if revocation is None:
            return
        self._hash.replace(subject, self.fingerprints.pop(subject), NO_FINGERPRINT)
        ranks = self._ranks[revocation.issuer]
        del ranks[bisect_left(ranks, (revocation_rank(revocation), subject))]
        if ranks:
            self._push_issuer(revocation.issuer)
        else:
            del self._ranks[revocation.issuer]

    def _push_issuer(self, issuer: MemberId) -> None:
        """Update the heap after an issuer's revocations have changed."""
        heappush(self._fullest, self._heap_entry(issuer))
        if len(self._fullest) > 4 * REVOCATIONS_MAX:
            self._fullest = [self._heap_entry(issuer) for issuer in self._ranks]
            heapify(self._fullest)

    def _heap_entry(self, issuer: MemberId) -> tuple[int, _Rank, MemberId]:
        ranks = self._ranks[issuer]
        return -len(ranks), ranks[0][0], issuer

    def _surplus(self) -> MemberId:
        """Return the subject to evict next."""
        while True:
            entry = self._fullest[0]
            issuer = entry[2]
            if issuer in self._ranks and self._heap_entry(issuer) == entry:
                return self._ranks[issuer][0][1]
            heappop(self._fullest)


class Revocations:
    """The latest revocation of each id, across the shared and local stores."""

    def __init__(self, hash: ViewHash) -> None:
        self._shared = SharedRevocations(hash)
        self._held: dict[MemberId, Revocation] = {}
        self._revoked: set[MemberId] = set()
        self.is_revoked: Callable[[MemberId], bool] = self._revoked.__contains__
        """Return whether an id is revoked. The set's own method, because it runs for every datagram."""
        self._former: dict[MemberId, float] = {}
        """Ids that were on this node's list, and for how many seconds."""
        self._shortest: list[tuple[float, MemberId]] = []
        """The same entries, sorted by duration."""
        self._dropped: list[MemberId] = []

    def __len__(self) -> int:
        return len(self._held)

    def get(self, id: MemberId) -> Revocation | None:
        """Return the newest revocation or reinstatement of an id."""
        return self._held.get(id)

    def get_unshared(self, id: MemberId) -> Revocation | None:
        """Return a revocation that is only in the local store, and so appears in no sync listing."""
        return None if id in self._shared.held else self._held.get(id)

    def member_s(self, id: MemberId) -> float | None:
        """Return for how many seconds the subject of a revocation was on this node's list; None if it never was."""
        return self._former.get(id)

    def listing(self) -> list[Revocation]:
        """Return the newest revocation of each id, in order of ids."""
        return [self._held[id] for id in sorted(self._held)]

    def shared(self) -> list[Revocation]:
        """Return the revocations in the shared store, in order of their subjects."""
        return [self._shared.held[id] for id in sorted(self._shared.held)]

    def next_version(self, id: MemberId, unix_ms: int) -> int:
        """Return the version of a new revocation of an id: the time, or one more than what it replaces."""
        held = self._held.get(id)
        return unix_ms if held is None else max(unix_ms, held.version + 1)

    def merge(self, revocation: Revocation, member_s: float | None = None) -> bool:
        """Merge a verified revocation. Return whether it was new and was stored.

        `member_s` is how long its subject was on this node's list, or None if it never was.
        """
        subject = revocation.subject
        held = self._held.get(subject)
        if held is not None and revocation_rank(revocation) < revocation_rank(held):
            return False
        is_news = held is None or held.raw != revocation.raw
        revocation = revocation if held is None or is_news else held
        if self._shared.held.get(subject) is not revocation:
            for dropped in self._shared.put(revocation):
                self._forget(dropped)
        if member_s is not None or subject in self._former:
            self._record_former(subject, member_s or 0.0)
        if subject not in self._former and subject not in self._shared.held:
            self._dropped.append(subject)
            self._discard(subject)
            return False
        self._held[subject] = revocation
        if revocation.revoked:
            self._revoked.add(subject)
        else:
            self._revoked.discard(subject)
        return is_news

    def pop_dropped(self) -> list[MemberId]:
        """Return the ids that have been evicted from both stores since the last call."""
        dropped, self._dropped = self._dropped, []
        return [id for id in dict.fromkeys(dropped) if id not in self._held]

    def summaries(self, buckets: bytes) -> list[Summary]:
        """Return summaries of the shared revocations in some buckets of the view hash, in order of subjects."""
        wanted = frozenset(buckets)
        held = self._shared.held
        return [
            Summary(Topic.REVOCATION, id, held[id].version, self._shared.fingerprints[id])
            for id in sorted(held)
            if id[-1] in wanted
        ]

    def _discard(self, subject: MemberId) -> None:
        self._held.pop(subject, None)
        self._revoked.discard(subject)

    def _forget(self, subject: MemberId) -> None:
        """Drop a revocation that the shared store evicted, unless its subject was a member here."""
        if subject not in self._former:
            self._discard(subject)
            self._dropped.append(subject)

    def _record_former(self, subject: MemberId, member_s: float) -> None:
        known_s = self._former.pop(subject, None)
        if known_s is not None:
            del self._shortest[bisect_left(self._shortest, (known_s, subject))]
        self._former[subject] = max(member_s, known_s or 0.0)
        insort(self._shortest, (self._former[subject], subject))
        if len(self._former) > FORMER_MEMBERS_MAX:
            _, shortest = self._shortest.pop(0)
            del self._former[shortest]
            if shortest not in self._shared.held:
                self._discard(shortest)
                self._dropped.append(shortest)
