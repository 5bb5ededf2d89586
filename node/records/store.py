"""The records of one kind that this node knows. For each key the newest version wins, whichever member publishes it.

Records travel in the facts of members, but must outlive those members. The store therefore keeps two things apart:

* The *record* is the newest version that this node has seen. It is saved on disk, and readers use it.
* A *copy* is the version that one member currently publishes. `carriers` counts the copies to decide whether this node
  should publish one too.

Suppose that A publishes version 1, and B publishes version 2. The record is version 2, and B is its only *holder*. If B
is removed, its copy goes, but the record stays at version 2.

Withdrawing a fact thus never deletes a record. Each *kind* of record, such as tokens or external entries, defines its
own end: a newer version such as a tombstone, or a rule that every node applies for itself, such as an expiry.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Final, Protocol

from shoal.node.records.ranking import Placement, ring_position
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.bounded import discard_from
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId

CARRIERS: Final = 2
"""With two, a node that joins while one carrier is being replaced still receives the record in its first sync."""


class Save(Protocol):
    """Queues a record's row for the disk, or with None its deletion."""

    def __call__(self, key: bytes, value: bytes | None, *, is_urgent: bool) -> None:
        """Queue the row. One that is not urgent waits up to a minute to share another write."""


class RecordStore[K, R](ABC):
    """A subclass defines a kind: its encoding, the order of its versions, and who carries it."""

    def __init__(self) -> None:
        self.save: Save | None = None
        """Set it once the stored records have been merged."""
        self.on_change: Callable[[K], None] = lambda _: None
        """Called when a record or one of its copies has changed. `Carriers.add` sets it."""
        self._records: dict[K, R] = {}
        self._copies: dict[K, dict[MemberId, R]] = {}
        """What each member publishes under a key. The fact store bounds its size."""
        self._keys: dict[MemberId, dict[K, None]] = {}
        """The keys of `_copies`, by member."""

    # --- the kind -------------------------------------------------------------------------------

    @abstractmethod
    def encode_key(self, key: K) -> bytes:
        """Return the key of a record's fact."""

    @abstractmethod
    def encode(self, record: R) -> bytes:
        """Return the value of a record's fact."""

    @abstractmethod
    def supersedes(self, record: R, other: R) -> bool:
        """Return whether a version is newer than another of the same key."""

    def admits(self, key: K, record: R) -> bool:
        """Return whether a new version is still valid, and within the kind's limits."""
        return True

    def is_minor(self, key: K, before: R, after: R) -> bool:
        """Return whether a change is too slight to be worth a disk write, or to go ahead of other changes."""
        return False

    def carriers_wanted(self, record: R) -> int:
        """Return how many live members should publish a record."""
        return CARRIERS

    def is_expendable(self, record: R) -> bool:
        """Return whether a record should give way to others in a full quota, because no lookup needs it."""
        return False

    def placement(self, key: K) -> Placement:
        """Return which members should publish a record. By default, keys are spread over all of them."""
        return Placement(ring_position(self.encode_key(key)))

    def metadata(self, key: K) -> bytes:
        """Return the metadata that this node publishes with a record."""
        return b""

    def _handle_replaced(self, key: K, before: R | None, after: R | None) -> None:  # noqa: B027
        """Update the kind's indexes and readers."""

    # --- records --------------------------------------------------------------------------------

    def __len__(self) -> int:
        return len(self._records)

    def get(self, key: K) -> R | None:
        """Return the newest version of a record."""
        return self._records.get(key)

    def keys(self) -> tuple[K, ...]:
        """Return the keys of all records, in the order in which they were first merged."""
        return tuple(self._records)

    def items(self) -> tuple[tuple[K, R], ...]:
        """Return all records with their keys, in the same order."""
        return tuple(self._records.items())

    def accepts(self, key: K, record: R) -> bool:
        """Return whether `merge` would store a version."""
        held = self._records.get(key)
        is_newer = held is None or self.supersedes(record, held)
        return is_newer and self.admits(key, record)

    def merge(self, key: K, record: R, *, is_saved: bool = False) -> bool:
        """Store a version if it is the newest, and return whether it is. `is_saved` means that it is on disk."""
        if not self.accepts(key, record):
            return False
        before = self._records.get(key)
        self._records[key] = record
        if self.save is not None and not is_saved:
            self.queue_row(key, is_urgent=before is None or not self.is_minor(key, before, record))
        self._handle_replaced(key, before, record)
        self.on_change(key)
        return True

    def discard(self, key: K) -> None:
        """Forget a record. `admits` must reject it from now on, or a copy will bring it back."""
        before = self._records.pop(key, None)
        if before is None:
            return
        self.queue_row(key)
        self._handle_replaced(key, before, None)
        self.on_change(key)

    def queue_row(self, key: K, *, is_urgent: bool = True) -> None:
        """Queue the current state of a key for the disk."""
        if self.save is not None:
            record = self._records.get(key)
            self.save(self.encode_key(key), None if record is None else self.encode(record), is_urgent=is_urgent)

    # --- copies ---------------------------------------------------------------------------------

    def put_copy(self, owner: MemberId, key: K, record: R | None) -> None:
        """Merge the version that a member publishes, or record with None that it publishes none."""
        if record is not None:
            held = self._records.get(key)
            # A copy that equals the record shares its object, so the value is in memory only once.
            self._copies.setdefault(key, {})[owner] = held if held is not None and held == record else record
            self._keys.setdefault(owner, {})[key] = None
            if not self.merge(key, record):
                self.on_change(key)
        elif owner in self._copies.get(key, ()):
            del self._copies[key][owner]
            if not self._copies[key]:
                del self._copies[key]
            discard_from(self._keys, owner, key)
            self.on_change(key)

    def copies(self, key: K) -> Mapping[MemberId, R]:
        """Return the version that each listed member publishes, whether or not it is the newest."""
        return self._copies.get(key, {})

    def holders(self, key: K) -> list[MemberId]:
        """Return the listed members that publish the newest version."""
        record = self._records.get(key)
        if record is None:
            return []
        return [owner for owner, copy in self.copies(key).items() if not self.supersedes(record, copy)]

    def owners(self) -> list[MemberId]:
        """Return the members that publish a copy."""
        return list(self._keys)

    def keys_of(self, owner: MemberId) -> tuple[K, ...]:
        """Return the keys under which a member publishes a copy."""
        return tuple(self._keys.get(owner, ()))


class PlainStore[R](RecordStore[bytes, R]):
    """A kind whose keys are those of its facts."""

    prefix: bytes
    key_sizes: tuple[int, ...]
    """How many bytes may follow the prefix."""

    @abstractmethod
    def decode(self, key: bytes, value: bytes) -> R:
        """Decode and validate the value of a fact, or raise MalformedMessage."""

    def encode_key(self, key: bytes) -> bytes:
        """Return the key unchanged."""
        return key

    def is_key(self, key: bytes) -> bool:
        """Return whether the key of a fact belongs to this kind."""
        return key.startswith(self.prefix) and len(key) - len(self.prefix) in self.key_sizes

    def put_fact(self, owner: MemberId, key: bytes, value: bytes) -> None:
        """Apply a member's fact. One that is empty or malformed withdraws its copy."""
        record = None
        with suppress(MalformedMessage):
            record = self.decode(key, value) if value else None
        self.put_copy(owner, key, record)

    def restore(self, rows: Iterable[tuple[bytes, bytes]], save: Save, supervisor: Supervisor) -> None:
        """Merge this kind's stored rows, and delete those that are damaged or no longer valid. A bug deletes none."""
        for key, value in rows:
            if not self.is_key(key):
                continue
            with supervisor.contain(__name__):
                with suppress(MalformedMessage):
                    self.merge(key, self.decode(key, value))
                if key not in self._records:
                    save(key, None, is_urgent=False)
        self.save = save
