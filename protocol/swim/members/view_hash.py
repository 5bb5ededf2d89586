"""The view hash: a two-level Merkle digest of the member list, computed lazily.

Each member, revocation and fact has a fingerprint: 16 bytes of BLAKE2b over the state that all nodes must agree on.
Fingerprints are bucketed by the last byte of the id, since the first bytes are a timestamp. A bucket's digest is
BLAKE2b-16 over its sorted fingerprints, and the view's digest is BLAKE2b-16 over the 256 bucket digests. The result
does not depend on arrival order, and unlike with a sum, an attacker cannot pick fingerprints that cancel out.

A change costs one binary search. Local failure verdicts are not included, so two nodes with the same statements agree
even if their timers differ.
"""

from bisect import bisect_left, insort
from collections.abc import Mapping, Sequence, Set
from hashlib import blake2b
from typing import NamedTuple

from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import statement_digest

BUCKET_COUNT = 256
DIGEST_SIZE = 16
NO_FINGERPRINT = b""
"""Stands for an absent entry."""
_BUCKET_PERSON = b"shoal-bucket"
_VIEW_PERSON = b"shoal-view"


def entry_fingerprint(entry: MemberState) -> bytes:
    """Return the hash of (id, incarnation, record digest, accused?, left?).

    The record digest lets nodes converge when a member signs two different records with the same incarnation.
    """
    record = entry.record
    flags = (1 if entry.accusations else 0) | (2 if entry.is_left_or_evicted else 0)
    text = record.id + record.incarnation.to_bytes(8, "big") + statement_digest(record) + bytes((flags,))
    return blake2b(text, digest_size=DIGEST_SIZE).digest()


def bucket_digest(fingerprints: Sequence[bytes]) -> bytes:
    """Return the digest of a bucket's sorted fingerprints."""
    return blake2b(b"".join(fingerprints), digest_size=DIGEST_SIZE, person=_BUCKET_PERSON).digest()


class SharedFingerprints(NamedTuple):
    """An immutable snapshot of a ViewHash, from which others can start."""

    fingerprints: tuple[tuple[bytes, ...], ...]
    digests: tuple[bytes, ...]


EMPTY_FINGERPRINTS = SharedFingerprints(((),) * BUCKET_COUNT, (bucket_digest(()),) * BUCKET_COUNT)


_NO_FINGERPRINTS: frozenset[bytes] = frozenset()


class ViewHash:
    """The fingerprints of one member list, and their digests."""

    __slots__ = ("_changed", "_digest", "_digests", "_fingerprints", "_gone", "_hint")

    def __init__(self, view: SharedFingerprints = EMPTY_FINGERPRINTS) -> None:
        """Start from a snapshot."""
        self._fingerprints: list[list[bytes] | tuple[bytes, ...]] = list(view.fingerprints)
        """Sorted, by bucket. A tuple belongs to the snapshot, and is copied before its first change."""
        self._digests = view.digests
        self._gone: dict[int, set[bytes]] = {}
        """Fingerprints awaiting removal from their buckets, which is batched because thousands can go at once."""
        self._changed: set[int] = set()
        """Buckets whose digests are out of date."""
        self._digest = b""
        """Empty while it is out of date."""
        self._hint = 0

    @property
    def digest(self) -> bytes:
        """The 16-byte digest. Two lists have the same digest exactly when they have the same content."""
        if not self._digest:
            self._refresh()
        return self._digest

    @property
    def hint(self) -> int:
        """The first 8 bytes of the digest, as sent in acks. Only used to decide whether to sync."""
        if not self._digest:
            self._refresh()
        return self._hint

    def share(self) -> SharedFingerprints:
        """Return an immutable snapshot."""
        self._refresh()
        return SharedFingerprints(tuple(tuple(fingerprints) for fingerprints in self._fingerprints), self._digests)

    def replace(self, id: MemberId, old: bytes, new: bytes) -> None:
        """Replace a fingerprint. Pass NO_FINGERPRINT to insert or delete one."""
        if old == new:
            return
        bucket = id[-1]
        if bucket in self._gone:
            self._clean(bucket)
        fingerprints = self._fingerprints[bucket]
        if isinstance(fingerprints, tuple):
            fingerprints = self._fingerprints[bucket] = list(fingerprints)
        if old:
            del fingerprints[bisect_left(fingerprints, old)]
        if new:
            insort(fingerprints, new)
        self._changed.add(bucket)
        self._digest = b""

    def remove(self, fingerprints: Mapping[int, Set[bytes]]) -> None:
        """Remove many fingerprints, given by bucket."""
        for bucket, gone in fingerprints.items():
            self._gone.setdefault(bucket, set()).update(gone)
            self._changed.add(bucket)
            self._digest = b""

    def _clean(self, bucket: int) -> None:
        gone = self._gone.pop(bucket, _NO_FINGERPRINTS)
        if gone:
            self._fingerprints[bucket] = [
                fingerprint for fingerprint in self._fingerprints[bucket] if fingerprint not in gone
            ]

    def encode_buckets(self) -> bytes:
        """Return the digests of the 256 buckets, 16 bytes each."""
        self._refresh()
        return b"".join(self._digests)

    def differing_buckets(self, encoded: bytes) -> bytes:
        """Return the numbers of the buckets in which another list's 4,096 bytes differ, one byte each."""
        self._refresh()
        return bytes(
            bucket
            for bucket, digest in enumerate(self._digests)
            if digest != encoded[DIGEST_SIZE * bucket : DIGEST_SIZE * (bucket + 1)]
        )

    def _refresh(self) -> None:
        if self._digest:
            return
        if self._changed:
            digests = list(self._digests)
            for bucket in self._changed:
                self._clean(bucket)
                digests[bucket] = bucket_digest(self._fingerprints[bucket])
            self._digests = tuple(digests)
            self._changed.clear()
        self._digest = blake2b(b"".join(self._digests), digest_size=DIGEST_SIZE, person=_VIEW_PERSON).digest()
        self._hint = int.from_bytes(self._digest[:8], "big")
