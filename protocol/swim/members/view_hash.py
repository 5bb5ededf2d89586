"""The view hash: one digest for all that a member list holds, made when it is needed.

Each member, revocation and fact has a mark: 16 bytes of BLAKE2b over what all must agree on. A mark lies in the bucket
of its id's last byte (the first bytes are time, and cluster). A bucket's digest is BLAKE2b-16 over its marks in rising
order, and the digest of the list is BLAKE2b-16 over the 256 digests of the buckets: so neither depends on the order in
which anything arrived, and nobody can choose marks that make up for others, as they could where marks were added up.

A change costs a search in its bucket; digests are made when they are next needed. Local verdicts are not in them: two
nodes that hold the same statements agree even while their timers do not.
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
"""Of what is not held."""
_BUCKET_PERSON = b"shoal-bucket"
_VIEW_PERSON = b"shoal-view"


def entry_fingerprint(entry: MemberState) -> bytes:
    """Return an entry's mark: (id, incarnation, digest of its record, accused?, left?).

    Without the digest two records that an equivocator signed with one incarnation would stay apart for ever.
    """
    record = entry.record
    flags = (1 if entry.accusations else 0) | (2 if entry.is_left_or_evicted else 0)
    text = record.id + record.incarnation.to_bytes(8, "big") + statement_digest(record) + bytes((flags,))
    return blake2b(text, digest_size=DIGEST_SIZE).digest()


def bucket_digest(fingerprints: Sequence[bytes]) -> bytes:
    """Return the digest of a bucket that holds these marks, in rising order."""
    return blake2b(b"".join(fingerprints), digest_size=DIGEST_SIZE, person=_BUCKET_PERSON).digest()


class SharedFingerprints(NamedTuple):
    """The marks and digests of a list, for others to begin with; never changed."""

    fingerprints: tuple[tuple[bytes, ...], ...]
    digests: tuple[bytes, ...]


EMPTY_FINGERPRINTS = SharedFingerprints(((),) * BUCKET_COUNT, (bucket_digest(()),) * BUCKET_COUNT)


_NO_FINGERPRINTS: frozenset[bytes] = frozenset()


class ViewHash:
    """The marks of one list, and their digests."""

    __slots__ = ("_changed", "_digest", "_digests", "_fingerprints", "_gone", "_hint")

    def __init__(self, view: SharedFingerprints = EMPTY_FINGERPRINTS) -> None:
        """Begin with the marks of a list that others may begin with too."""
        self._fingerprints: list[list[bytes] | tuple[bytes, ...]] = list(view.fingerprints)
        """By bucket, in rising order. A tuple is shared, and copied before the first change."""
        self._digests = view.digests
        self._gone: dict[int, set[bytes]] = {}
        """Marks that were removed and are still in their buckets: thousands go at once."""
        self._changed: set[int] = set()
        """Buckets whose digests are out of date."""
        self._digest = b""
        """Empty while it is out of date."""
        self._hint = 0

    @property
    def digest(self) -> bytes:
        """16 bytes, the same on two lists if and only if they hold the same."""
        if not self._digest:
            self._refresh()
        return self._digest

    @property
    def hint(self) -> int:
        """The first 8 bytes of it, as acks show them: enough to see that a sync is worth it, proof of nothing."""
        if not self._digest:
            self._refresh()
        return self._hint

    def share(self) -> SharedFingerprints:
        """Return the marks as another may begin with them."""
        self._refresh()
        return SharedFingerprints(tuple(tuple(fingerprints) for fingerprints in self._fingerprints), self._digests)

    def replace(self, id: MemberId, old: bytes, new: bytes) -> None:
        """Exchange a mark; NO_FINGERPRINT stands for not being held."""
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
        """Remove many marks, by their buckets."""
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
