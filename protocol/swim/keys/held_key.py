"""The values that make up a keyring, their stored form, and the order in which excess keys are evicted."""

from collections import Counter
from collections.abc import Callable, Iterable
from math import inf
from typing import NamedTuple

from shoal.protocol.ulid import ULID_SIZE, MemberId
from shoal.protocol.wire.field import expect_blob, expect_bool, expect_bytes, expect_chunks, expect_int, expect_tuple
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_ID_SIZE, KEY_VERSION_MAX, KeyChange, KeyStep
from shoal.protocol.wire.statement import RECORD_SIZE_MAX, decode_statement

ADMITTED_MAX = 16_384
"""The limit on the members that may receive a key or use a former one. It matches the largest cluster."""

KnownS = Callable[[MemberId], float]
"""Returns how many seconds this node has known a member. It is infinite for the node itself."""
Changes = dict[tuple[KeyStep, bytes], KeyChange]
"""The newest change of each step and key id."""


class HeldKey(NamedTuple):
    """An installed key."""

    key: bytes
    added: int
    """The version of its ADD."""
    used: int
    """The highest version of a USE, or 0 if it has never been primary."""
    sponsor: MemberId | None
    """The member that is accountable for it (`KeySharing.sponsor`), or None for a key from the key file."""

    def is_filed_after(self, change: KeyChange) -> bool:
        """Return whether this key came from the key file, has been primary, and is newer than a change."""
        return self.sponsor is None and self.used > 0 and self.added > change.version


class KeyLine(NamedTuple):
    """The public description of a key."""

    key_id: bytes
    stamp: int
    """When it was added, unix ms."""
    in_use: bool


class FormerKey(NamedTuple):
    """A retired key, and the members that may still use it."""

    one: HeldKey
    changes: Changes
    """Its ADD and USE changes."""
    members: frozenset[MemberId]
    is_ended: bool = False
    """Whether a rotation has superseded it. If so, a revoked member may know it."""

    @property
    def key(self) -> bytes:
        """The key itself."""
        return self.one.key


def rank_by_share(keys: Iterable[HeldKey], known_s: KnownS) -> Callable[[HeldKey], tuple[int, float]]:
    """Return a sort key that ranks keys by their sponsor's number of keys, then by how new the sponsor is."""
    counts = Counter(one.sponsor for one in keys if one.sponsor is not None)

    def rank(one: HeldKey) -> tuple[int, float]:
        return (0, -inf) if one.sponsor is None else (counts[one.sponsor], -known_s(one.sponsor))

    return rank


# --- stored form: each reader raises MalformedMessage for an invalid field ---------------------


def held_row(one: HeldKey) -> tuple[bytes, int, int, bytes]:
    """Return [key, added, used, sponsor or empty bytes]."""
    return one.key, one.added, one.used, one.sponsor or b""


def read_held(row: object) -> HeldKey:
    """Parse the output of `held_row`."""
    key, added, used, sponsor = expect_tuple(row, "stored key", 4)
    return HeldKey(
        expect_bytes(key, "key", CLUSTER_KEY_SIZE),
        expect_int(added, "stamp", KEY_VERSION_MAX),
        expect_int(used, "stamp", KEY_VERSION_MAX),
        MemberId(expect_bytes(sponsor, "member id", ULID_SIZE)) if sponsor else None,
    )


def former_row(former: FormerKey) -> tuple[object, ...]:
    """Return [held key, [change, ...], ids of members, whether a rotation ended it]."""
    changes = [change.raw for change in former.changes.values()]
    return held_row(former.one), changes, b"".join(sorted(former.members)), former.is_ended


def read_former(row: object) -> FormerKey:
    """Parse the output of `former_row`. Rows from earlier versions lack the last field."""
    whole = (*row, False) if type(row) is tuple and len(row) == 3 else row
    one, changes, members, is_ended = expect_tuple(whole, "former key", 4)
    admitted = frozenset(expect_chunks(members, "member IDs", ULID_SIZE, ADMITTED_MAX))
    return FormerKey(read_held(one), read_changes(changes), admitted, expect_bool(is_ended, "ended"))


def read_changes(raws: object) -> Changes:
    """Read an array of signed changes."""
    statements = [decode_statement(expect_blob(raw, "key change", RECORD_SIZE_MAX)) for raw in read_rows(raws)]
    return {(change.step, change.key_id): change for change in statements if isinstance(change, KeyChange)}


def read_key_ids(ids: object) -> list[bytes]:
    """Read an array of key ids."""
    return [expect_bytes(key_id, "key id", KEY_ID_SIZE) for key_id in read_rows(ids)]


def read_rows(rows: object) -> tuple[object, ...]:
    """Return the items of an array, or nothing for any other value."""
    return rows if type(rows) is tuple else ()
