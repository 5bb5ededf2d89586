"""The merge: what two members' statements about a third make together, in whatever order they arrive.

A state is a subject's record of the largest incarnation (ties: a leave beats alive, then the larger digest), and for
that incarnation the accusations (one per accuser, at most 8, the smallest by digest) and at most one eviction, the
signature of a force leave (prune beats plain, then the smaller digest). A larger incarnation drops both. `merge` is
commutative, associative and idempotent, even against a subject who signs two records with one incarnation, and never
moves down: property tests prove it.
"""

from bisect import bisect_left
from dataclasses import dataclass, replace
from hashlib import blake2b

from shoal.protocol.wire.statement import Accusation, Eviction, MemberStatement, Record, statement_digest

ACCUSATIONS_MAX = 8
"""More than any profile needs (alpha - 1); it limits the cost, however many accuse."""


@dataclass(frozen=True, slots=True)
class MemberState:
    """All that is signed and current about one member."""

    record: Record
    accusations: tuple[Accusation, ...] = ()
    eviction: Eviction | None = None

    @property
    def is_left_or_evicted(self) -> bool:
        """Whether the subject has left, or an eviction is held (which shows only once failed)."""
        return self.record.has_left or self.eviction is not None


def record_rank(record: Record) -> tuple[int, bool, bytes]:
    """Return the order of a subject's records: the larger supersedes."""
    return (record.incarnation, record.has_left, statement_digest(record))


def merge(one: MemberState, other: MemberState) -> MemberState:
    """Join two entries about the same subject."""
    if one.record.raw == other.record.raw:
        record = one.record
    else:
        record = max(one.record, other.record, key=record_rank)
    current = [entry for entry in (one, other) if entry.record.incarnation == record.incarnation]
    accusations = _smallest([a for entry in current for a in entry.accusations])
    evictions = [entry.eviction for entry in current if entry.eviction]
    return MemberState(record, accusations, min(evictions, key=_eviction_rank) if evictions else None)


def add_statement(entry: MemberState, statement: MemberStatement) -> MemberState:
    """Merge one statement about the same subject; the very same entry comes back if nothing changed.

    An accusation or eviction of another incarnation than the record's changes nothing: below, it is
    refuted already; above, there is no such record.
    """
    if isinstance(statement, Record):
        if statement.raw == entry.record.raw or record_rank(statement) <= record_rank(entry.record):
            return entry
        return merge(entry, MemberState(statement))
    if statement.incarnation != entry.record.incarnation:
        return entry
    if isinstance(statement, Accusation):
        if statement.accuser == statement.subject or statement in entry.accusations:
            return entry
        return _add_accusation(entry, statement)
    if entry.eviction and _eviction_rank(entry.eviction) <= _eviction_rank(statement):
        return entry
    return replace(entry, eviction=statement)


def _add_accusation(entry: MemberState, accusation: Accusation) -> MemberState:
    """Return what `merge` would, with four or five hashes in place of eighteen: the accusations held are in order."""
    held = entry.accusations
    index = bisect_left(held, _accuser_rank(accusation), key=_accuser_rank)
    replaces = index < len(held) and held[index].accuser == accusation.accuser
    if index == ACCUSATIONS_MAX or (replaces and statement_digest(held[index]) <= statement_digest(accusation)):
        return entry
    accusations = (*held[:index], accusation, *held[index + replaces :])
    return MemberState(entry.record, accusations[:ACCUSATIONS_MAX], entry.eviction)


def _smallest(accusations: list[Accusation]) -> tuple[Accusation, ...]:
    by_accuser: dict[bytes, tuple[bytes, bytes, Accusation]] = {}
    for accusation in accusations:
        rank = (_accuser_rank(accusation), statement_digest(accusation), accusation)
        held = by_accuser.get(accusation.accuser)
        if held is None or rank[:2] < held[:2]:
            by_accuser[accusation.accuser] = rank
    ranked = sorted(by_accuser.values(), key=lambda rank: rank[:2])
    return tuple(accusation for _, _, accusation in ranked[:ACCUSATIONS_MAX])


def _accuser_rank(accusation: Accusation) -> bytes:
    """Order accusers by a hash of accuser, subject and incarnation: no accuser can vary it to get a better place."""
    text = accusation.accuser + accusation.subject + accusation.incarnation.to_bytes(8, "big")
    return blake2b(text, digest_size=16).digest()


def _eviction_rank(eviction: Eviction) -> tuple[bool, bytes]:
    return (not eviction.prune, statement_digest(eviction))
