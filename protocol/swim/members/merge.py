"""Merging the signed statements about one member, with the same result in any order.

A state consists of the subject's record with the highest incarnation (on a tie, a leave wins, then the larger digest).
For that incarnation it also has up to 8 accusations (one per accuser, lowest hash first) and at most one eviction, the
statement behind a force-leave (a prune wins, then the smaller digest). A higher incarnation discards both.

`merge` is commutative, associative, idempotent and monotonic, even if the subject signs two records with the same
incarnation. Property tests check this.
"""

from bisect import bisect_left
from dataclasses import dataclass, replace
from hashlib import blake2b

from shoal.protocol.wire.statement import Accusation, Eviction, MemberStatement, Record, statement_digest

ACCUSATIONS_MAX = 8
"""More than any profile needs (alpha - 1). It bounds the cost however many members accuse."""


@dataclass(frozen=True, slots=True)
class MemberState:
    """The current signed statements about one member."""

    record: Record
    accusations: tuple[Accusation, ...] = ()
    eviction: Eviction | None = None

    @property
    def is_left_or_evicted(self) -> bool:
        """Whether the subject has left or has an eviction, which takes effect once it fails."""
        return self.record.has_left or self.eviction is not None


def record_rank(record: Record) -> tuple[int, bool, bytes]:
    """Return the sort key for a subject's records. The highest one wins."""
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
    """Merge one statement about the same subject. Return the same object if nothing changed.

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
    """Return the same result as `merge`, using the sort order to compute about five hashes instead of eighteen."""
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
    """Rank an accuser by a hash of accuser, subject and incarnation, none of which it can vary to rank higher."""
    text = accusation.accuser + accusation.subject + accusation.incarnation.to_bytes(8, "big")
    return blake2b(text, digest_size=16).digest()


def _eviction_rank(eviction: Eviction) -> tuple[bool, bytes]:
    return (not eviction.prune, statement_digest(eviction))
