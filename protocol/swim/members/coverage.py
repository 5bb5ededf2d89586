"""Whether this node's copy of one owner's facts is current. Whether whole members are missing is for `peer_table`.

    what the owner signs    the evidence
    digests                 the digest in its newest fact (`fact_digest`), and the fact version in its record
    only a count            the number of its facts, which shows a missing key but not an outdated value
    neither                 none

A process publishes its first count once it has restored its services, so a copy without that count is not complete.
"""

from enum import Enum, auto
from typing import Final

from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY, COUNT_KEY, IN_DOUBT_KEY
from shoal.protocol.swim.members.fact_store import Facts
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import COUNTS_FACTS, RELAYS_FACTS, Record

COUNT_SIZE: Final = 4


class Coverage(Enum):
    """The state of a copy. The first that applies is chosen."""

    OUTDATED = auto()
    """It lacks changes that the owner made before it signed its record."""
    REPUBLISHING = auto()
    """It has values of the owner's previous process, which the new one republishes or deletes."""
    UNVERIFIED = auto()
    """It has not matched a digest of the owner's current process yet."""
    GAP = auto()
    """It was in order, but a change after `FactDigest.verified_version` is known to be missing."""
    LOADING = auto()
    """The facts with which the owner started are not all here."""
    UNKNOWN = auto()
    """Nothing is known to be missing, but there is no digest to confirm that."""
    CURRENT = auto()

    @property
    def is_stale(self) -> bool:
        """Whether the copy may be from before the owner's record, and so from before a failure or a restart."""
        return self in (Coverage.OUTDATED, Coverage.REPUBLISHING, Coverage.UNVERIFIED)

    @property
    def is_behind(self) -> bool:
        """Whether the copy certainly lacks facts."""
        return self not in (Coverage.UNKNOWN, Coverage.CURRENT)


def coverage(facts: Facts, owner: Record) -> Coverage:
    """Return the state of this node's copy of a member's facts."""
    digest = facts.digest(owner.id)
    can_verify = digest.signed is not None and not facts.is_full  # a full store drops values, so they never match
    if can_verify:
        is_stale = digest.verified_version <= owner.begun or digest.verified_version < owner.fact_version
    else:
        is_stale = digest.newest_version < owner.fact_version or _has_earlier_values(facts, owner)
    if is_stale and owner.fact_version:
        return Coverage.OUTDATED
    if is_stale:
        return Coverage.REPUBLISHING if _has_earlier_values(facts, owner) else Coverage.UNVERIFIED
    if digest.has_gap:
        return Coverage.GAP
    if not _has_loaded(facts, owner):
        return Coverage.LOADING
    return Coverage.UNKNOWN if digest.signed is None else Coverage.CURRENT


def count_facts(facts: Facts, owner: MemberId) -> int:
    """Return the number that an owner publishes. Tombstones count, so only a new key or a compaction changes it."""
    uncounted = sum(facts.get(owner, key) is not None for key in (COUNT_KEY, IN_DOUBT_KEY))
    return facts.count_of(owner) - uncounted


def _has_earlier_values(facts: Facts, owner: Record) -> bool:
    restart_version = facts.restart_version(owner.id)
    # An owner without the relay tree hears of such values only in a sync, which omits the overflow store. A wait for
    # the values in that store might never end.
    held = facts.copy_of(owner.id) if owner.capabilities & RELAYS_FACTS else facts.of(owner.id).values()
    values = (fact for fact in held if fact.value and fact.key != COORDINATE_KEY)
    return restart_version >= 0 and any(fact.version <= restart_version for fact in values)


def _has_loaded(facts: Facts, owner: Record) -> bool:
    if not owner.capabilities & COUNTS_FACTS:
        return facts.count_of(owner.id) > 0
    count = facts.get(owner.id, COUNT_KEY)
    if count is None:
        return False
    if facts.digest(owner.id).signed is not None:
        return count.version > owner.begun
    return bool(count.value) and count_facts(facts, owner.id) >= int.from_bytes(count.value[:COUNT_SIZE])
