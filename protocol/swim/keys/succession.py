"""Which keys a rotation ends: all that are not shown to come after it.

The node that rotates cannot name them. An insider may have given a key to one member alone, or to one that is away, and
with any version. So each node keeps, for the key of each rotation, the ids of its *earlier* keys: those that it had
when that key came, and those that came since from somebody who did not prove to know it. It sends these to nobody, and
ends them as soon as the key of the rotation is in use. So a peer that knows that key never passes an earlier one on.

Two rotations that did not know of each other are earlier than each other. Then one outranks the other, and stays.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple, Self

from shoal.protocol.swim.keys.held_key import read_key_ids, read_rows
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import expect_bytes, expect_tuple
from shoal.protocol.wire.key_change import KEY_ID_SIZE


class Origin(NamedTuple):
    """Where a change of keys comes from."""

    sponsor: MemberId
    """Who answers for it."""
    known: frozenset[bytes] | None = None
    """Ids of the keys that its sender proved to know; None for a request to this node itself."""
    sent: frozenset[bytes] = frozenset()
    """Ids of the keys that came in the same message."""


class Succession:
    """The rotations that one keyring knows, by the id of their key: the last one in use, and those under way."""

    __slots__ = ("_earlier",)

    def __init__(self) -> None:
        self._earlier: dict[bytes, set[bytes]] = {}

    def __contains__(self, key_id: bytes) -> bool:
        return key_id in self._earlier

    def __iter__(self) -> Iterator[bytes]:
        return iter(tuple(self._earlier))

    @property
    def earlier(self) -> frozenset[bytes]:
        """Ids of the keys that some rotation is going to end."""
        return frozenset().union(*self._earlier.values())

    def begin(self, key_id: bytes, earlier: Iterable[bytes]) -> None:
        """Add a rotation, with the keys that were here before it."""
        self._earlier[key_id] = set(earlier) - {key_id}

    def note_key(self, key_id: bytes, known: Collection[bytes]) -> None:
        """Count a new key as earlier than each rotation of which its sender knew neither the key nor a later one."""
        for earlier in self._earlier.values():
            if earlier.issuperset(set(known) - {key_id}):
                earlier.add(key_id)

    def note_earlier(self, key_id: bytes, rotation: bytes) -> None:
        """Count a key as earlier than one rotation."""
        self._earlier[rotation].add(key_id)

    def finish(self, rotation: bytes, outranks: Callable[[bytes, bytes], bool]) -> list[bytes]:
        """Return the keys that a rotation ends now that its key is in use, and forget them."""
        earlier = self._earlier.get(rotation, set())
        ended = [id for id in sorted(earlier) if not (rotation in self._earlier.get(id, ()) and outranks(id, rotation))]
        earlier.difference_update(ended)
        return ended

    def forget(self, rotation: bytes) -> None:
        """Forget a rotation, if there is one of this key."""
        self._earlier.pop(rotation, None)

    def keep_only(self, key_ids: Collection[bytes]) -> None:
        """Forget the earlier keys that are not here any more."""
        for earlier in self._earlier.values():
            earlier.intersection_update(key_ids)

    def rows(self) -> list[tuple[bytes, list[bytes]]]:
        """Return the form on the disk: [[id of a rotation's key, [earlier id, ...]], ...]."""
        return [(key_id, sorted(earlier)) for key_id, earlier in self._earlier.items()]

    @classmethod
    def read(cls, rows: object) -> Self:
        """Read what `rows` returned.

        Raises:
            MalformedMessage: a field of another type or size.
        """
        succession = cls()
        for row in read_rows(rows):
            key_id, earlier = expect_tuple(row, "rotation", 2)
            succession.begin(expect_bytes(key_id, "key id", KEY_ID_SIZE), read_key_ids(earlier))
        return succession
