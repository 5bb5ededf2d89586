"""Stores and publishes the external nodes that were registered with this node.

An entry outlives the member that it was registered with: when all its holders have failed or left, the oldest live
member that can read it takes it over.
This node drops its own entry when another member publishes a newer one.

A deregistration leaves a tombstone for at least thirty days, because a member that was away brings its entries back. A
member that returns later than that revives what was deregistered.

Each service is published with a manifest of all its known checks, whichever member holds them
(`protocol.catalog.manifest`), and is published again when they change.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

import trio

from shoal.node.clock import unix_ms
from shoal.node.runtime.host import current_host
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.external_collisions import Collision, find_collision
from shoal.node.services.external_entries import ExternalEntries
from shoal.node.services.publisher import Publish, try_publish
from shoal.node.storage.error import StoreError
from shoal.node.storage.external import ExternalStore
from shoal.protocol.catalog.bounds import FACT_SIZE_MAX
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.manifest import Manifest
from shoal.protocol.catalog.parts import published_size
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.ulid import MemberId

ENTRIES_MAX = 1_000
"""Per node. Together with tombstones, services and checks, this stays below the limit on a node's facts."""
TOMBSTONES_MAX = 1_000
"""Beyond this, the oldest tombstones are dropped."""
SIZE_MAX = 384 * 1_024
"""Bytes of entries, in addition to `inventory.PUBLISHED_SIZE_MAX`."""
TOMBSTONE_MS = 30 * 86_400 * 1_000
RECONCILE_INTERVAL_S = 1.0
"""Rate limit for passes over all entries, because membership can change constantly."""
ENTRIES_PER_ITERATION = 512
"""Entries compared without yielding to other tasks: one or two milliseconds."""
TAKEOVERS_PER_PASS = 128
"""Each takeover needs a signature. The next pass continues with the rest."""

_log = logging.getLogger("shoal.catalog")


class ExternalRegistry:
    """This node's entries for external nodes. `entries` has those of all members."""

    def __init__(
        self,
        store: ExternalStore,
        entries: ExternalEntries,
        publish: Publish,
        live_ids: Callable[[], tuple[MemberId, ...]],
        own_id: MemberId,
        unix_ms: Callable[[], int] = unix_ms,
        require_large_values: Callable[[str], None] = lambda _: None,
        require_unused_keys: Callable[[Iterable[bytes]], None] = lambda _: None,
        publish_output: Publish | None = None,
        wait_for_allowance: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint_if_cancelled,
        reads_scopes: Callable[[MemberId], bool] = lambda _: True,
        datacenters: Callable[[], Mapping[MemberId, str]] = dict,
        is_behind: Callable[[MemberId], bool] = lambda _: False,
    ) -> None:
        """Load the stored entries. `live_ids` returns all live members, including this one unless it has left.

        `publish_output`, if given, is called instead of `publish` when only the output of a check has changed.
        Any other entry is published before its write returns, so a write waits for `wait_for_allowance` first.

        Raises:
            StoreError: the database cannot be read.
        """
        self._require_large_values = require_large_values
        """Raises InvalidRequest if a member cannot read a large entry."""
        self._require_unused_keys = require_unused_keys
        """Raises InvalidRequest if one of the keys holds a raw value."""
        self._store = store
        self._entries = entries
        self._publish = publish
        self._publish_output = publish_output or publish
        self._wait_for_allowance = wait_for_allowance
        self._live_ids = live_ids
        self._reads_scopes = reads_scopes
        """Returns whether a member can take over entries with scoped keys."""
        self._datacenters = datacenters
        """Returns the lowercase datacenter of each listed member."""
        self._is_behind = is_behind
        """Returns whether this node still lacks facts of a live member."""
        self._own_id = own_id
        self._unix_ms = unix_ms
        self._started_ms = unix_ms()
        self._started_uptime_s = current_host().uptime_s()
        self._own = store.load()
        self._manifests: dict[ExternalKey, Manifest] = {}
        """The last published manifest of each service that this node holds."""
        self._lock = trio.Lock()

    def publish_all(self) -> None:
        """Publish every entry that this node holds."""
        for key, entry in sorted(self._own.items(), key=lambda item: item[0].part is Part.SERVICE):  # checks first
            self._publish_entry(key, entry)

    def large_nodes(self) -> list[str]:
        """Return the external nodes for which this node holds an entry that older releases cannot read."""
        return sorted({key.node for key, entry in self._own.items() if _describe_excess(key, entry.body)})

    def scoped_nodes(self) -> list[ExternalKey]:
        """Return the scoped keys under which this node holds an external node's own entry."""
        return [key for key, entry in self._own.items() if key.scope and key.part is Part.NODE and entry.body]

    def stored_datacenters(self) -> set[str]:
        """Return the lowercase datacenters of the external nodes that this node holds."""
        found = set()
        for key, entry in self._own.items():
            if key.part is Part.NODE and entry.body:
                with suppress(MalformedMessage):
                    found.add(ExternalNode.decode(entry.body).datacenter.lower())
        return found

    async def save(self, bodies: Mapping[ExternalKey, bytes]) -> None:
        """Atomically register or replace entries for the whole cluster. An empty body deregisters.

        Raises:
            InvalidRequest: this node's limits would be exceeded, or a member cannot read a large entry.
            StoreError: the write failed, and nothing changed.
        """
        async with self._lock:
            await self._wait_for_allowance()
            edit = {key: self._next_entry(key, body) for key, body in bodies.items() if self._body(key) != body}
            for key, entry in edit.items():
                if excess := _describe_excess(key, entry.body):
                    self._require_large_values(excess)
            self._require_unused_keys(key.encode() for key in edit)
            if edit:
                await self._save(edit)

    async def try_move(self, name: str, bodies: Mapping[ExternalKey, bytes]) -> bool:
        """Save the edit that moves a node; log the error and return False if that fails."""
        try:
            await self.save(bodies)
        except (InvalidRequest, StoreError) as error:
            _log.warning("cannot move the external node %a: %s", name, error)
            return False
        return True

    def _newest(self, key: ExternalKey) -> ExternalEntry | None:
        """Return the newest entry of any member. This node's own may have output that is not published yet."""
        listed = self._entries.newest(key)
        own = self._own.get(key)
        is_waiting = own is not None and (listed is None or own.written_at > listed.written_at)
        return own if is_waiting else listed

    def _body(self, key: ExternalKey) -> bytes:
        newest = self._newest(key)
        return b"" if newest is None else newest.body

    def _next_entry(self, key: ExternalKey, body: bytes) -> ExternalEntry:
        """Return an entry that is newer than all known ones."""
        newest = self._newest(key)
        return ExternalEntry(max(self._unix_ms(), 0 if newest is None else newest.written_at + 1), body)

    async def _save(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        self._check_limits(edit)
        edit = {**self._surplus(edit), **edit}
        with trio.CancelScope(shield=True):  # what is on disk must also be published
            await self._store.save(edit)
            for key, entry in edit.items():
                await yield_if_busy()  # each is signed
                is_only_output = self._changes_only_output(key, entry)
                if entry is None:
                    self._own.pop(key, None)
                else:
                    self._own[key] = entry
                if entry is not None and is_only_output:
                    try_publish(self._publish_output, key.encode(), entry.encode())
                else:
                    self._publish_entry(key, entry)
            await self._refresh_manifests()

    def _changes_only_output(self, key: ExternalKey, entry: ExternalEntry | None) -> bool:
        """Return whether an entry differs only in a check's output from the newest one, which this node holds."""
        before = self._own.get(key)
        if key.part is not Part.CHECK or entry is None or before is None or self._body(key) != before.body:
            return False
        try:
            check = Check.decode(key.id, entry.body)
            return replace(Check.decode(key.id, before.body), output=check.output) == check
        except MalformedMessage:  # one of them is a deregistration
            return False

    async def _refresh_manifests(self) -> None:
        """Republish the services whose checks have changed."""
        for key, published in tuple(self._manifests.items()):
            if self._entries.compute_manifest(key) != published:
                await yield_if_busy()
                self._publish_entry(key, self._own[key])

    def _check_limits(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        """Raise InvalidRequest if an edit exceeds the limits. A deregistration is always allowed."""
        usage = _Usage({**self._own, **edit})
        grows = any(entry is not None and entry.body for entry in edit.values())
        if grows and (usage.count > ENTRIES_MAX or usage.size > SIZE_MAX):
            raise InvalidRequest(
                f"this node would have {usage.count} external node entries totaling {usage.size} bytes (the limits "
                f"are {ENTRIES_MAX} entries and {SIZE_MAX} bytes): register some with another node"
            )

    def _surplus(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> dict[ExternalKey, None]:
        """Return the oldest tombstones that an edit pushes over the limit."""
        held = {key: entry for key, entry in self._own.items() if not entry.body and key not in edit}
        added = sum(entry is not None and not entry.body for entry in edit.values())
        count = max(0, len(held) + added - TOMBSTONES_MAX)
        return dict.fromkeys(sorted(held, key=lambda key: held[key].written_at)[:count])

    def _publish_entry(self, key: ExternalKey, entry: ExternalEntry | None) -> None:
        self._manifests.pop(key, None)
        metadata = b""
        if key.part is Part.SERVICE and entry is not None and entry.body:
            self._manifests[key] = self._entries.compute_manifest(key)
            metadata = self._manifests[key].encode()
        try_publish(self._publish, key.encode(), None if entry is None else entry.encode(), metadata)

    # --- entries of other members ---------------------------------------------------------------

    async def run(self) -> None:
        """Reconcile after each change of an entry or of a member's status, until canceled."""
        while True:
            await self._entries.changed.wait()
            self._entries.changed = trio.Event()
            self._entries.holder_lost = trio.Event()
            if self._entries:
                await self.reconcile()
                with trio.move_on_after(RECONCILE_INTERVAL_S):
                    await self._entries.holder_lost.wait()  # its entries are lost if it is pruned before a takeover
                async with self._lock:  # the entries of a removed member go over several loop iterations
                    await self._refresh_manifests()

    async def reconcile(self) -> None:
        """Drop entries that others have replaced, and take over those that no live member holds."""
        async with self._lock:
            await self._refresh_manifests()
            await self._separate_collisions()
            outdated = self._outdated()
            edit = {**await self._find_orphans({**self._own, **outdated}), **outdated}
            try:
                if edit:
                    await self._save(edit)
            except (InvalidRequest, StoreError) as error:
                _log.warning("cannot take over external node entries: %s", error)

    def _collisions(self) -> dict[tuple[str, bytes], Collision]:
        """Return the collisions that involve this node's entries, by name and scope."""
        found = {}
        for name, scope in dict.fromkeys((key.node, key.scope) for key in self._own):
            node = ExternalKey(name, Part.NODE, scope=scope)
            if collision := find_collision(self._entries, node, self._datacenters, self._reads_scopes):
                found[name, scope] = collision
        return found

    async def _separate_collisions(self) -> None:
        """Move this node's entries away from keys that another datacenter has won."""
        for collision in self._collisions().values():
            await yield_if_busy()
            live = set(filter(self._reads_scopes, self._live_ids()))
            edit = collision.move(self._entries, self._own, self._own_id, live)
            try:
                if edit:
                    self._require_unused_keys(key.encode() for key in edit)
                    await self._save(edit)
            except (InvalidRequest, StoreError) as error:
                _log.warning("cannot separate the external nodes named %a: %s", collision.node.node, error)

    def _tombstone_cutoff_ms(self) -> float:
        """Return the time before which tombstones have expired both by the wall clock and by this run's duration."""
        run_ms = (current_host().uptime_s() - self._started_uptime_s) * 1_000
        return 0 if run_ms < TOMBSTONE_MS else min(self._unix_ms(), self._started_ms + run_ms) - TOMBSTONE_MS

    def _outdated(self) -> dict[ExternalKey, None]:
        """Return this node's entries that another member has replaced, and deregistrations older than thirty days."""
        oldest_ms = self._tombstone_cutoff_ms()
        found: dict[ExternalKey, None] = {}
        collisions = self._collisions()
        for key, entry in self._own.items():
            if (key.node, key.scope) in collisions:  # the newer entry may belong to another datacenter
                continue
            newest = self._entries.newest(key)
            is_replaced = newest is not None and newest.written_at > entry.written_at
            if is_replaced and any(map(self._is_behind, self._entries.holders(key))):
                self._entries.changed.set()  # check again: the missing facts may reveal a collision
            elif is_replaced or (not entry.body and entry.written_at < oldest_ms):
                found[key] = None
        return found

    async def _find_orphans(self, own: Mapping[ExternalKey, ExternalEntry | None]) -> dict[ExternalKey, ExternalEntry]:
        """Return the entries without a live holder that this node must take over, and that fit beside `own`."""
        live = self._live_ids()
        if min(filter(self._reads_scopes, live), default=None) != self._own_id:
            return {}
        is_oldest = min(live) == self._own_id  # otherwise a member of an older release takes over the plain keys
        living = frozenset(live)
        oldest_ms = self._tombstone_cutoff_ms()
        usage = _Usage(own)
        found: dict[ExternalKey, ExternalEntry] = {}
        for number, key in enumerate(self._entries.keys(), 1):
            entry = self._entries.newest(key)  # None if it was dropped while other tasks ran
            is_heir = is_oldest or bool(key.scope)
            counts = is_heir and entry is not None and (entry.body or entry.written_at >= oldest_ms)
            if entry is not None and counts and living.isdisjoint(self._entries.holders(key)) and usage.add(key, entry):
                found[key] = entry
                if len(found) == TAKEOVERS_PER_PASS:
                    self._entries.changed.set()
                    break
            if not number % ENTRIES_PER_ITERATION:
                await trio.lowlevel.checkpoint()
        return found


class _Usage:
    """How much of one node's limits some entries use."""

    def __init__(self, entries: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        held = {key: entry for key, entry in entries.items() if entry is not None}
        registered = {key: entry for key, entry in held.items() if entry.body}
        self.count = len(registered)
        self.size = sum(_size(key, entry) for key, entry in registered.items())
        self._tombstones = len(held) - len(registered)

    def add(self, key: ExternalKey, entry: ExternalEntry) -> bool:
        """Add one more entry if it fits; return whether it does."""
        if not entry.body:
            self._tombstones += 1
            return self._tombstones <= TOMBSTONES_MAX
        size = _size(key, entry)
        if self.count >= ENTRIES_MAX or self.size + size > SIZE_MAX:
            return False
        self.count += 1
        self.size += size
        return True


def _size(key: ExternalKey, entry: ExternalEntry) -> int:
    return published_size(key.encode(), entry.encode())


def _describe_excess(key: ExternalKey, body: bytes) -> str:
    """Say how an entry exceeds the limits of older releases, if it does."""
    if key.part is Part.NODE and len(body) > FACT_SIZE_MAX:
        return f"external node {key.node!r} has {len(body)} bytes with meta, but the limit is {FACT_SIZE_MAX}"
    try:
        return Service.decode(key.id, body).describe_excess() if key.part is Part.SERVICE and body else ""
    except MalformedMessage:  # taken over from another member; no release lists it
        return ""
