"""The queue of claims that are waiting to be gossiped. Every outgoing packet piggybacks as many as fit.

Each claim is transmitted a bounded number of times (SWIM, section 4.1), and the least transmitted go first. A newer
record of a member replaces everything that was queued about it.
"""

from collections.abc import Iterator
from itertools import chain
from math import ceil, log10

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact, fact_id
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation, Eviction, Record, Revocation, Statement

BROADCASTS_MAX = 8_192
"""Beyond this size, the most transmitted claim is dropped. Syncs deliver what gossip does not."""
CATCH_UP_SIZE_MAX = 8_000
"""Queued bytes of records, or of accusations, beyond which a node that is catching up adds no more of them.

A sync that brings a few records may have repaired a loss that other members share, so those are passed on. One that
brings thousands, as after a restart, would keep the node gossiping for a quarter of an hour. This is about 32 records,
and more than `anti_entropy.CONGESTED_SIZE`, so a member that lacks them too syncs at once and fetches the rest."""
LOOK_AHEAD_MAX = 32
"""How many claims that do not fit are skipped before a packet counts as full."""
KEYS_FACTOR = 2
"""Multiplies the retransmit limit for key changes. The view hash does not cover them, so an ack does not reveal a
missed one."""
CLAIM_SIZE_MIN = 80
"""A lower bound on the size of a claim. The signature alone takes 64 bytes."""

BroadcastKey = tuple[MemberId | None, int, MemberId | None]
ACCUSATION_KIND = 2
KEYS_KIND = 4


RETRANSMITS_MIN = 6
"""Two gossip rounds to three members. memberlist's formula gives only 2 or 4 below ten members, which can lose a
confirmation and leave a suspicion at its maximum timeout."""


def retransmit_limit(mult: int, member_count: int) -> int:
    """Return how often each member sends each broadcast: mult * ceil(log10(n + 1)), and at least 6 times."""
    return max(RETRANSMITS_MIN, mult * ceil(log10(member_count + 1)))


def _key_of(statement: Statement) -> BroadcastKey:
    match statement:
        case Record():
            return (statement.id, 1, None)
        case Accusation():
            return (statement.subject, ACCUSATION_KIND, statement.accuser)
        case Eviction():
            return (statement.subject, 3, None)
        case KeyChange():
            return (None, KEYS_KIND, MemberId(bytes((statement.step,)) + statement.key_id))
        case Revocation():  # no subject in the key, so that a record cannot replace it
            return (None, 5, statement.subject)
        case Fact():
            return (None, 6, fact_id(statement.owner, statement.key))


class BroadcastQueue:
    """Claims keyed by (subject, kind, author), and grouped by their number of transmissions."""

    def __init__(self, broadcasts_max: int | None = None) -> None:
        self._broadcasts_max = BROADCASTS_MAX if broadcasts_max is None else broadcasts_max
        self._sent: dict[BroadcastKey, int] = {}
        self._classes: list[dict[BroadcastKey, tuple[Claim, int]]] = [{}]
        self._by_subject: dict[MemberId | None, set[BroadcastKey]] = {}
        self.size = 0
        """The encoded size of all queued claims, in bytes."""
        self.accusations_size = 0

    def __len__(self) -> int:
        return len(self._sent)

    @property
    def has_record_backlog(self) -> bool:
        """Whether the records that a sync brings are left to other members' syncs."""
        return self.size - self.accusations_size > CATCH_UP_SIZE_MAX

    @property
    def has_accusation_backlog(self) -> bool:
        """The same for the accusations of old failures."""
        return self.accusations_size > CATCH_UP_SIZE_MAX

    def add(self, claim: Claim, sent: int = 0) -> None:
        """Queue a claim as if it had been sent that often. A record replaces all queued claims about its subject."""
        if isinstance(claim.statement, Record):
            self.drop(claim.statement.id)
        self._put(_key_of(claim.statement), claim, encoded_claim_size(claim), sent)

    def record_heard(self, statement: Statement, limit: int) -> None:
        """Count a claim received from another member as one transmission, since that member is spreading it too.

        This node still sends it at least `RETRANSMITS_MIN` times.
        """
        key = _key_of(statement)
        sent = self._sent.get(key)
        if sent is not None and sent < limit - RETRANSMITS_MIN:
            held = self._classes[sent][key][0].statement
            if held.raw == statement.raw:
                self._count_sent(key, limit)

    def has_record(self, id: MemberId) -> bool:
        """Return whether a record of a member is queued."""
        return (id, 1, None) in self._sent

    def forget(self, statement: Record) -> None:
        """Remove any queued record of the same member."""
        self._remove(_key_of(statement))

    def forget_revocation(self, subject: MemberId) -> None:
        """Remove the revocation of an id from the queue."""
        self._remove((None, 5, subject))

    def drop(self, subject: MemberId) -> None:
        """Remove all queued claims about a member."""
        for key in list(self._by_subject.get(subject, ())):
            self._remove(key)

    def take(self, room: int, limit: int | None, *, reserve: int = 0) -> list[Claim]:
        """Select claims that fit in `room` bytes, least transmitted first, and count one transmission for each.

        A claim is removed after `limit` transmissions. If `limit` is None nothing is counted, because the receiver may
        be dead. Claims with only `reserve` transmissions left are skipped. Ages date from when the claim was queued, so
        they can be a few seconds too low.
        """
        below = None if limit is None or not reserve else max(0, limit - reserve)
        claims: list[Claim] = []
        taken: list[BroadcastKey] = []
        misses = 0
        for key, (broadcast, size) in self._fewest_first(below):
            if size > room:
                misses += 1
                if misses > LOOK_AHEAD_MAX or room < CLAIM_SIZE_MIN:
                    break
                continue
            room -= size
            taken.append(key)
            claims.append(broadcast)
        if limit is not None:
            for key in taken:
                self._count_sent(key, limit * KEYS_FACTOR if key[1] == KEYS_KIND else limit)
        return claims

    def _fewest_first(self, below: int | None = None) -> Iterator[tuple[BroadcastKey, tuple[Claim, int]]]:
        """Yield the queued claims, optionally only those with fewer than `below` transmissions."""
        return chain.from_iterable(map(dict.items, self._classes[:below]))

    def _put(self, key: BroadcastKey, broadcast: Claim, size: int, sent: int) -> None:
        self._remove(key)
        if len(self._sent) >= self._broadcasts_max:
            fullest = next(group for group in reversed(self._classes) if group)
            self._remove(next(iter(fullest)))
        self._file(key, (broadcast, size), sent)
        self._resize(key, size)
        self._by_subject.setdefault(key[0], set()).add(key)

    def _remove(self, key: BroadcastKey) -> None:
        sent = self._sent.pop(key, None)
        if sent is None:
            return
        self._resize(key, -self._classes[sent].pop(key)[1])
        keys = self._by_subject[key[0]]
        keys.discard(key)
        if not keys:
            del self._by_subject[key[0]]

    def _resize(self, key: BroadcastKey, delta: int) -> None:
        self.size += delta
        if key[1] == ACCUSATION_KIND:
            self.accusations_size += delta

    def _count_sent(self, key: BroadcastKey, limit: int) -> None:
        sent = self._sent[key]
        if sent + 1 >= limit:
            self._remove(key)
            return
        self._file(key, self._classes[sent].pop(key), sent + 1)

    def _file(self, key: BroadcastKey, broadcast: tuple[Claim, int], sent: int) -> None:
        while len(self._classes) <= sent:
            self._classes.append({})
        self._classes[sent][key] = broadcast
        self._sent[key] = sent
