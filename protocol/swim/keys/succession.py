"""Tracks which keys a rotation supersedes: every key that is not proven to be newer.

The rotating node cannot list those keys, because an insider may have planted one, with any version, on a single or
absent member. Each node therefore keeps its own set of *earlier* keys per rotation. It contains the keys that the node
had when the rotation's key arrived, and those that arrived later from a sender that did not prove knowledge of that
key. Earlier keys are never forwarded, and are ended as soon as the rotation's key is in use.

Two concurrent rotations are each earlier than the other. `KeySharing.outranks` decides which one survives.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple, Self

from shoal.protocol.swim.keys.held_key import read_key_ids, read_rows
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import expect_bytes, expect_tuple
from shoal.protocol.wire.key_change import KEY_ID_SIZE


class Origin(NamedTuple):
    """Where a key change came from."""

    sponsor: MemberId
    """The member that is accountable for it."""
    known: frozenset[bytes] | None = None
    """The IDs of the keys that its sender has proven to know, or None for a local request."""
    sent: frozenset[bytes] = frozenset()
    """The IDs of the keys that arrived in the same message."""


class Succession:
    """The earlier keys of the last completed rotation and of those in progress, by the rotation's key ID."""

    __slots__ = ("_earlier",)

    def __init__(self) -> None:
        self._earlier: dict[bytes, set[bytes]] = {}

    def __contains__(self, key_id: bytes) -> bool:
        return key_id in self._earlier

    def __iter__(self) -> Iterator[bytes]:
        return iter(tuple(self._earlier))

    @property
    def earlier(self) -> frozenset[bytes]:
        """The IDs of the keys that any rotation will supersede."""
        return frozenset().union(*self._earlier.values())

    def begin(self, key_id: bytes, earlier: Iterable[bytes]) -> None:
        """Add a rotation, with the keys that precede it."""
        self._earlier[key_id] = set(earlier) - {key_id}

    def record_key(self, key_id: bytes, known: Collection[bytes]) -> None:
        """Mark a new key as earlier than each rotation, unless its sender knew that rotation's key or a later one."""
        for earlier in self._earlier.values():
            if earlier.issuperset(set(known) - {key_id}):
                earlier.add(key_id)

    def mark_earlier(self, key_id: bytes, rotation: bytes) -> None:
        """Mark a key as earlier than one rotation."""
        self._earlier[rotation].add(key_id)

    def finish(self, rotation: bytes, outranks: Callable[[bytes, bytes], bool]) -> list[bytes]:
        """Remove and return the keys that a rotation ends, now that its key is in use."""
        earlier = self._earlier.get(rotation, set())
        ended = [id for id in sorted(earlier) if not (rotation in self._earlier.get(id, ()) and outranks(id, rotation))]
        earlier.difference_update(ended)
        return ended

    def forget(self, rotation: bytes) -> None:
        """Forget the rotation to this key, if there is one."""
        self._earlier.pop(rotation, None)

    def keep_only(self, key_ids: Collection[bytes]) -> None:
        """Forget all earlier keys except these."""
        for earlier in self._earlier.values():
            earlier.intersection_update(key_ids)

    def rows(self) -> list[tuple[bytes, list[bytes]]]:
        """Return the stored form: [[rotation's key ID, [earlier ID, ...]], ...]."""
        return [(key_id, sorted(earlier)) for key_id, earlier in self._earlier.items()]

    @classmethod
    def read(cls, rows: object) -> Self:
        """Parse the output of `rows`.

        Raises:
            MalformedMessage: a field has the wrong type or size.
        """
        succession = cls()
        for row in read_rows(rows):
            key_id, earlier = expect_tuple(row, "rotation", 2)
            succession.begin(expect_bytes(key_id, "key id", KEY_ID_SIZE), read_key_ids(earlier))
        return succession
