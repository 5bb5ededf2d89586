"""The external nodes that were registered with this node: stored, and published to all members.

An entry outlives the member that it was registered with. Where all that hold one have failed or left, the oldest live
member takes it over; where another member has a newer one, this node drops its own.

A deregistration is kept for thirty days, since a member that was away meanwhile brings its entries back. One that was
away for longer brings back what was deregistered, too.

Each service is published with a manifest of the checks that this node knows for it, whichever member holds them
(`protocol.catalog.manifest`), and is published again when they change.
"""

import logging
from collections.abc import Callable, Mapping

import trio

from shoal.node.clock import unix_ms
from shoal.node.services.external_entries import ExternalEntries
from shoal.node.services.inventory import FACT_OVERHEAD
from shoal.node.services.publisher import Publish
from shoal.node.storage.error import StoreError
from shoal.node.storage.external import ExternalStore
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, Part
from shoal.protocol.catalog.manifest import Manifest
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import MemberId
from shoal.scheduler import yield_if_busy

ENTRIES_MAX = 1_000
"""Held by one node. With deregistrations, services, checks and its coordinate it stays below the facts that a node may
publish."""
REMEMBERED_MAX = 1_000
"""Deregistrations that are published; of more the oldest are dropped."""
SIZE_MAX = 384 * 1_024
"""Bytes of them, beside `inventory.PUBLISHED_SIZE_MAX` for services and checks."""
REMEMBERED_MS = 30 * 86_400 * 1_000
"""For how long a deregistration is published."""
SETTLE_PAUSE_S = 1.0
"""Between two passes over the entries of all members, since members may change without end."""
ENTRIES_AT_ONCE = 512
"""Compared before other tasks run: a millisecond or two."""
TAKEN_AT_ONCE = 128
"""Taken over in one pass: each is signed and published. The next pass takes more."""

_log = logging.getLogger("shoal.catalog")


class ExternalRegistry:
    """The entries that this node holds, beside those of all members."""

    def __init__(
        self,
        store: ExternalStore,
        entries: ExternalEntries,
        publish: Publish,
        live_ids: Callable[[], tuple[MemberId, ...]],
        own_id: MemberId,
        unix_ms: Callable[[], int] = unix_ms,
    ) -> None:
        """Load the entries on the disk; `live_ids` returns all live members, this one too unless it has left.

        Raises:
            StoreError: the database cannot be read.
        """
        self._store = store
        self._entries = entries
        self._publish = publish
        self._live_ids = live_ids
        self._own_id = own_id
        self._unix_ms = unix_ms
        self._own = store.load()
        self._manifests: dict[ExternalKey, Manifest] = {}
        """As last published, for each service that this node holds."""
        self._turn = trio.Lock()

    def publish_all(self) -> None:
        """Publish every entry that this node holds."""
        for key, entry in sorted(self._own.items(), key=lambda item: item[0].part is Part.SERVICE):  # checks first
            self._publish_entry(key, entry)

    async def save(self, bodies: Mapping[ExternalKey, bytes]) -> None:
        """Register or replace bodies by key, in the whole cluster; an empty body deregisters. All or nothing.

        Raises:
            InvalidRequest: this node would hold too much.
            StoreError: the disk does not take it; nothing changed.
        """
        async with self._turn:
            edit = {key: self._follow(key, body) for key, body in bodies.items() if self._entries.body(key) != body}
            if edit:
                await self._save(edit)

    def _follow(self, key: ExternalKey, body: bytes) -> ExternalEntry:
        """Return an entry that is newer than all known ones."""
        newest = self._entries.newest(key)
        return ExternalEntry(max(self._unix_ms(), 0 if newest is None else newest.written_at + 1), body)

    async def _save(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        self._check_room(edit)
        edit = {**self._surplus(edit), **edit}
        with trio.CancelScope(shield=True):  # else it would be on the disk, and not published
            await self._store.save(edit)
            for key, entry in edit.items():
                await yield_if_busy()  # each is signed
                if entry is None:
                    self._own.pop(key, None)
                else:
                    self._own[key] = entry
                self._publish_entry(key, entry)
            await self._refresh_manifests()

    async def _refresh_manifests(self) -> None:
        """Publish again the services whose checks have changed."""
        for key, published in tuple(self._manifests.items()):
            if self._entries.compute_manifest(key) != published:
                await yield_if_busy()
                self._publish_entry(key, self._own[key])

    def _check_room(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        """Check that all entries fit. A deregistration is always allowed.

        Raises:
            InvalidRequest: they do not.
        """
        room = _Usage({**self._own, **edit})
        grows = any(entry is not None and entry.body for entry in edit.values())
        if grows and (room.count > ENTRIES_MAX or room.size > SIZE_MAX):
            raise InvalidRequest(
                f"this node would hold {room.count} entries of external nodes in {room.size} bytes, "
                f"at most {ENTRIES_MAX} in {SIZE_MAX}: register some with another node"
            )

    def _surplus(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> dict[ExternalKey, None]:
        """Return the oldest deregistrations beyond the limit once an edit is made."""
        held = {key: entry for key, entry in self._own.items() if not entry.body and key not in edit}
        added = sum(entry is not None and not entry.body for entry in edit.values())
        count = max(0, len(held) + added - REMEMBERED_MAX)
        return dict.fromkeys(sorted(held, key=lambda key: held[key].written_at)[:count])

    def _publish_entry(self, key: ExternalKey, entry: ExternalEntry | None) -> None:
        self._manifests.pop(key, None)
        metadata = b""
        if key.part is Part.SERVICE and entry is not None and entry.body:
            self._manifests[key] = self._entries.compute_manifest(key)
            metadata = self._manifests[key].encode()
        try:
            self._publish(key.encode(), None if entry is None else entry.encode(), metadata)
        except InvalidRequest as error:  # it is stored: that it cannot be published must not undo it
            _log.warning("an entry of the external node %r cannot be published: %s", key.node, error)

    # --- entries of other members ---------------------------------------------------------------

    async def run(self) -> None:
        """Settle after each change, until cancelled."""
        while True:
            await self._entries.changed.wait()
            self._entries.changed = trio.Event()
            if self._entries:
                await self.settle()
                await trio.sleep(SETTLE_PAUSE_S)
                async with self._turn:  # the entries of a removed member go over several loop iterations
                    await self._refresh_manifests()

    async def settle(self) -> None:
        """Drop entries that others have replaced, and take over those that no live member holds."""
        async with self._turn:
            await self._refresh_manifests()
            outdated = self._outdated()
            edit = {**await self._find_orphans({**self._own, **outdated}), **outdated}
            try:
                if edit:
                    await self._save(edit)
            except (InvalidRequest, StoreError) as error:
                _log.warning("entries of external nodes cannot be taken over: %s", error)

    def _outdated(self) -> dict[ExternalKey, None]:
        """Return this node's entries that another member has replaced, and deregistrations older than thirty days."""
        oldest_ms = self._unix_ms() - REMEMBERED_MS
        found: dict[ExternalKey, None] = {}
        for key, entry in self._own.items():
            newest = self._entries.newest(key)
            is_replaced = newest is not None and newest.written_at > entry.written_at
            if is_replaced or (not entry.body and entry.written_at < oldest_ms):
                found[key] = None
        return found

    async def _find_orphans(self, own: Mapping[ExternalKey, ExternalEntry | None]) -> dict[ExternalKey, ExternalEntry]:
        """Return entries that no live member holds and that fit beside `own`, if this node is the oldest live one."""
        live = self._live_ids()
        if not live or min(live) != self._own_id:
            return {}
        living = frozenset(live)
        oldest_ms = self._unix_ms() - REMEMBERED_MS
        room = _Usage(own)
        found: dict[ExternalKey, ExternalEntry] = {}
        for number, key in enumerate(self._entries.keys(), 1):
            entry = self._entries.newest(key)  # None: it was dropped while other tasks ran
            counts = entry is not None and (entry.body or entry.written_at >= oldest_ms)
            if entry is not None and counts and living.isdisjoint(self._entries.holders(key)) and room.add(key, entry):
                found[key] = entry
                if len(found) == TAKEN_AT_ONCE:
                    self._entries.changed.set()
                    break
            if not number % ENTRIES_AT_ONCE:
                await trio.lowlevel.checkpoint()
        return found


class _Usage:
    """How much of one node's limits some entries use."""

    def __init__(self, entries: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        held = {key: entry for key, entry in entries.items() if entry is not None}
        standing = {key: entry for key, entry in held.items() if entry.body}
        self.count = len(standing)
        self.size = sum(_size(key, entry) for key, entry in standing.items())
        self._remembered = len(held) - len(standing)

    def add(self, key: ExternalKey, entry: ExternalEntry) -> bool:
        """Add one more entry if it fits; return whether it does."""
        if not entry.body:
            self._remembered += 1
            return self._remembered <= REMEMBERED_MAX
        size = _size(key, entry)
        if self.count >= ENTRIES_MAX or self.size + size > SIZE_MAX:
            return False
        self.count += 1
        self.size += size
        return True


def _size(key: ExternalKey, entry: ExternalEntry) -> int:
    return len(key.encode()) + len(entry.encode()) + FACT_OVERHEAD
