"""Revocations: who was revoked, or reinstated: the newest signed revocation of each id.

The newest is the one of the largest version; of two with one version revoked beats reinstated, then the larger digest
of the bytes. A revocation outlives both its subject's membership and its issuer's: it is kept until a newer one
replaces it.

An insider can sign revocations without end, of ids that nobody has. So there are two stores:

* the shared one has REVOCATIONS_MAX, the same on every member. Each issuer has a share of it: beyond the bound the one
  of the smallest version goes of the issuer that has most. What is kept follows from the revocations alone, in whatever
  order they came.
* beside it each node keeps the revocations of ids that were on its own list, outside the view hash and the listings of
  a sync: a former member stays revoked, whatever the shared store had to drop. Of those the ones go first that were on
  the list for the shortest time.
"""

from bisect import bisect_left, insort
from hashlib import blake2b
from heapq import heapify, heappop, heappush

from shoal.protocol.swim.members.view_hash import DIGEST_SIZE, NO_FINGERPRINT, ViewHash
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Summary, Topic
from shoal.protocol.wire.statement import Revocation, statement_digest

REVOCATIONS_MAX = 4_096
"""In the shared store: some 200 bytes each, on every member's disk, and in every newcomer's first sync."""
FORMER_MEMBERS_MAX = 4_096
"""Revocations of ids that were on this node's own list."""

_FINGERPRINT_PERSON = b"shoal-revocation"
_Rank = tuple[int, bool, bytes, bytes]


def revocation_rank(revocation: Revocation) -> _Rank:
    """Return the order of the revocations of one id: the larger supersedes."""
    return (revocation.version, revocation.revoked, statement_digest(revocation), revocation.raw)


class SharedRevocations:
    """At most REVOCATIONS_MAX revocations, the newest of each id, with a fair share for each issuer."""

    def __init__(self, hash: ViewHash) -> None:
        self._hash = hash
        self.held: dict[MemberId, Revocation] = {}
        self.fingerprints: dict[MemberId, bytes] = {}
        self._ranks: dict[MemberId, list[tuple[_Rank, MemberId]]] = {}
        """By issuer, in rising order: rank and subject."""
        self._fullest: list[tuple[int, _Rank, MemberId]] = []
        """A heap of issuers: less the number of their revocations, the smallest rank, the issuer; some out of date."""

    def put(self, revocation: Revocation) -> list[MemberId]:
        """Store a revocation in place of the one of its subject; return the subjects whose revocations went for it."""
        self.remove(revocation.subject)
        fingerprint = blake2b(revocation.raw, digest_size=DIGEST_SIZE, person=_FINGERPRINT_PERSON).digest()
        self.held[revocation.subject], self.fingerprints[revocation.subject] = revocation, fingerprint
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
        """Note how many revocations an issuer has now."""
        heappush(self._fullest, self._heap_entry(issuer))
        if len(self._fullest) > 4 * REVOCATIONS_MAX:
            self._fullest = [self._heap_entry(issuer) for issuer in self._ranks]
            heapify(self._fullest)

    def _heap_entry(self, issuer: MemberId) -> tuple[int, _Rank, MemberId]:
        ranks = self._ranks[issuer]
        return -len(ranks), ranks[0][0], issuer

    def _surplus(self) -> MemberId:
        """Return the revocation that goes first; places that are out of date are dropped on the way."""
        while True:
            entry = self._fullest[0]
            issuer = entry[2]
            if issuer in self._ranks and self._heap_entry(issuer) == entry:
                return self._ranks[issuer][0][1]
            heappop(self._fullest)


class Revocations:
    """The newest revocation by id, of both stores."""

    def __init__(self, hash: ViewHash) -> None:
        self._shared = SharedRevocations(hash)
        self._held: dict[MemberId, Revocation] = {}
        self._former: dict[MemberId, float] = {}
        """Ids that were on this node's list, and for how many seconds."""
        self._shortest: list[tuple[float, MemberId]] = []
        """The same in rising order of time."""
        self._dropped: list[MemberId] = []

    def __len__(self) -> int:
        return len(self._held)

    def get(self, id: MemberId) -> Revocation | None:
        """Return the newest revocation or reinstatement of an id."""
        return self._held.get(id)

    def is_revoked(self, id: MemberId) -> bool:
        """Return whether an id is revoked."""
        held = self._held.get(id)
        return held is not None and held.revoked

    def get_unshared(self, id: MemberId) -> Revocation | None:
        """Return a revocation that is kept beside the shared ones, and is in no listing."""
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
        """Merge a verified revocation; return whether it is news, and kept.

        `member_s`: for how long its subject was on this node's list; None if it never was.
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
            self._held.pop(subject, None)
            return False
        self._held[subject] = revocation
        return is_news

    def pop_dropped(self) -> list[MemberId]:
        """Return the ids of which nothing is kept any more, each once."""
        dropped, self._dropped = self._dropped, []
        return [id for id in dict.fromkeys(dropped) if id not in self._held]

    def summaries(self, buckets: bytes) -> list[Summary]:
        """Return summaries of the shared revocations in some buckets of the view hash, in order of subjects."""
        wanted, held = frozenset(buckets), self._shared.held
        return [
            Summary(Topic.REVOCATION, id, held[id].version, self._shared.fingerprints[id])
            for id in sorted(held)
            if id[-1] in wanted
        ]

    def _forget(self, subject: MemberId) -> None:
        """Drop what the shared store dropped, unless its subject was a member here."""
        if subject not in self._former:
            self._held.pop(subject, None)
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
                self._held.pop(shortest, None)
                self._dropped.append(shortest)
