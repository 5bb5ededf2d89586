"""The records that this node publishes as facts.

A member may publish only so many facts, and its own services must always fit. Records therefore give way: when the
quota is nearly used up, the oldest are *displaced*, which means withdrawn. They stay on every member's disk.

Facts do not survive a restart. If A carried a record and came back without it, a newcomer could miss that record until
another member volunteered. The outbox therefore stores a list of what it publishes, and the next run starts from that.
"""

from collections.abc import Container, Iterable
from hashlib import blake2b
from typing import Any, Final, NamedTuple, Protocol

from shoal.node.records.store import RecordStore
from shoal.node.storage.records import RecordRows
from shoal.node.transport.driver import Driver
from shoal.protocol.swim.facts.pacer import Priority

USAGE_MAX: Final = 0.95
"""The share of its quota beyond which a node withdraws records. The rest holds the largest single value."""
DIGEST_SIZE: Final = 8
UNSAVED_SHARE: Final = 1 / 128
"""The share of the list that has to change before it is saved. A change then costs about 1 KiB of writes on average."""

Item = tuple[RecordStore[Any, Any], Any]
"""A kind, and the key of one of its records."""


class Publish(Protocol):
    """Publishes one fact of this node, or deletes it with None."""

    def __call__(self, key: bytes, value: bytes | None, metadata: bytes, priority: Priority, /) -> None:
        """Raise InvalidRequest if the quota of facts is used up."""


class _Published(NamedTuple):
    record: object
    metadata: bytes
    key_digest: bytes
    since: float


class Outbox:
    """Publishes and withdraws records."""

    def __init__(self, driver: Driver, rows: RecordRows, publish: Publish) -> None:
        self.displaced: set[Item] = set()
        """The records that were withdrawn for lack of quota. `Carriers` clears it."""
        self._driver = driver
        self._rows = rows
        self._publish = publish
        self._published: dict[Item, _Published] = {}
        """Oldest first."""
        self._expendable: dict[Item, None] = {}
        """Those among them that give way first."""
        self._unsaved_count = 1
        """Changes since the list was saved. The start counts as one, since the stored list is the previous run's."""

    def __contains__(self, item: Item) -> bool:
        return item in self._published

    @property
    def usage(self) -> float:
        """The share of its quota of facts that this node uses, for records and for everything else."""
        return self._driver.engine.fact_pacer.usage

    def is_outdated(self, item: Item) -> bool:
        """Return whether this node publishes an earlier version of a record than it stores."""
        store, key = item
        return store.supersedes(store.get(key), self._published[item].record)

    def publish(self, item: Item, priority: Priority = Priority.CHANGE) -> None:
        """Publish the newest version of a record, unless this node already does. A minor change may wait.

        Raises:
            InvalidRequest: facts other than records have used up the quota.
        """
        store, key = item
        record = store.get(key)
        metadata = store.metadata(key)
        before = self._published.get(item)
        is_unchanged = before is not None and (before.record, before.metadata) == (record, metadata)
        if record is None or is_unchanged:
            return
        if before is not None and before.metadata == metadata and store.is_minor(key, before.record, record):
            priority = Priority.OUTPUT
        self.make_room()
        fact_key = store.encode_key(key)
        self._publish(fact_key, store.encode(record), metadata, priority)
        if before is None:
            self._unsaved_count += 1
        self._published.pop(item, None)  # it becomes the newest
        self._published[item] = _Published(record, metadata, _digest(fact_key), self._driver.now)
        self._expendable.pop(item, None)
        if store.is_expendable(record):
            self._expendable[item] = None

    def withdraw(self, item: Item) -> None:
        """Stop publishing a record, if this node does."""
        if self._published.pop(item, None) is not None:
            store, key = item
            self._expendable.pop(item, None)
            self._unsaved_count += 1
            self._publish(store.encode_key(key), None, b"", Priority.CHANGE)
            store.on_change(key)

    def make_room(self) -> None:
        """Withdraw the oldest records while the quota is nearly used up. Call it before publishing any other fact."""
        while self._published and self.usage > USAGE_MAX:
            self.displace_oldest()

    @property
    def has_expendable(self) -> bool:
        """Whether this node publishes a record that no lookup needs."""
        return bool(self._expendable)

    @property
    def oldest_since(self) -> float | None:
        """When the record that gives way next was published, if there is any."""
        return self._published[self._oldest].since if self._published else None

    @property
    def _oldest(self) -> Item:
        return next(iter(self._expendable or self._published))

    def displace_oldest(self) -> None:
        """Withdraw the oldest record to make room. It stays on the disk of every member that has received it."""
        item = self._oldest
        self.displaced.add(item)
        self.withdraw(item)

    # --- restarts -------------------------------------------------------------------------------

    def carried_before(self, items: Iterable[Item], formerly_own: Container[RecordStore[Any, Any]]) -> list[Item]:
        """Return the records that the previous run published.

        Releases up to 0.6.0 stored no list of them, and published all that they stored of the kinds in `formerly_own`.
        """
        stored = self._rows.load_carried()
        if stored is None:
            return [item for item in items if item[0] in formerly_own]
        digests = {stored[start : start + DIGEST_SIZE] for start in range(0, len(stored), DIGEST_SIZE)}
        return [(store, key) for store, key in items if _digest(store.encode_key(key)) in digests]

    def save_if_due(self) -> None:
        """Save the list once enough of it has changed.

        It is a single row, so saving it after every change would cost time in proportion to its length. If a crash
        loses the latest changes, those records are carried again after the first sync.
        """
        if self._unsaved_count >= UNSAVED_SHARE * len(self._published):
            self.save()

    def save(self) -> None:
        """Queue the list for the next write, if it has changed."""
        if self._unsaved_count:
            self._unsaved_count = 0
            self._rows.put_carried(b"".join(one.key_digest for one in self._published.values()))


def _digest(key: bytes) -> bytes:
    return blake2b(key, digest_size=DIGEST_SIZE).digest()
