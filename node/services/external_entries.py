"""The entries for external nodes that all members publish, merged by last-writer-wins.

Several members may publish an entry under the same key. The newest one wins, and ties go to the member with the larger
ID, so members that have received the same entries list the same nodes.
"""

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import count, islice

import trio

from shoal.protocol.bounded import discard_from
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part, make_scope
from shoal.protocol.catalog.manifest import CheckDigests, Manifest, external_token
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.text import fold_name

AHEAD_MAX_MS = 100 * 365 * 86_400 * 1_000
"""Entries dated more than a century ahead are ignored, so that a later timestamp always exists."""
MANIFESTS_MAX = 8
"""How many holders' manifests are considered for one service. Each takeover adds a holder."""


class ExternalEntries:
    """All members' entries, indexed by key, by holder and by node."""

    def __init__(self) -> None:
        self._entries: dict[ExternalKey, dict[MemberId, ExternalEntry]] = {}
        self._ranks: dict[ExternalKey, list[tuple[int, MemberId]]] = {}
        """The timestamp and holder of each entry, sorted so that the winner is last."""
        self._keys: dict[MemberId, dict[ExternalKey, None]] = {}
        self._nodes: dict[MemberId, dict[ExternalKey, None]] = {}
        """Keys by node."""
        self._named: dict[str, dict[ExternalKey, None]] = {}
        """The keys of the nodes' own entries, by lowercase name."""
        self._manifests: dict[tuple[ExternalKey, MemberId], Manifest] = {}
        """The manifest that each holder publishes for a service."""
        self._digests: dict[MemberId, CheckDigests] = {}
        """Digests of the winning checks, by node."""
        self.changed = trio.Event()
        """Set when an entry changes, or a member joins, fails or leaves. The external registry resets it."""
        self.holder_lost = trio.Event()
        """Set when a member that holds entries fails or leaves. The external registry resets it."""

    def __bool__(self) -> bool:
        """Return whether any member publishes an entry."""
        return bool(self._entries)

    def put(
        self, owner: MemberId, key: ExternalKey, entry: ExternalEntry | None, manifest: Manifest | None = None
    ) -> bool:
        """Store a member's entry, or remove it with None. Return whether the winning body changed."""
        before = self.body(key)
        self.changed.set()
        self._remove(owner, key)
        if entry is not None:
            self._entries.setdefault(key, {})[owner] = entry
            insort(self._ranks.setdefault(key, []), (entry.written_at, owner))
            self._keys.setdefault(owner, {})[key] = None
            self._nodes.setdefault(key.node_id, {})[key] = None
            if key.part is Part.NODE:
                self._named.setdefault(key.node, {})[key] = None
            if manifest is not None:
                self._manifests[key, owner] = manifest
        is_changed = self.body(key) != before
        if is_changed and key.part is Part.CHECK:
            self._update_digests(key)
        return is_changed

    def _update_digests(self, key: ExternalKey) -> None:
        check = None
        with suppress(MalformedMessage):
            check = Check.decode(key.id, self.body(key))
        digests = self._digests.setdefault(key.node_id, CheckDigests())
        digests.put(key.id, check, external_token(check))
        if not digests:
            del self._digests[key.node_id]

    def _remove(self, owner: MemberId, key: ExternalKey) -> None:
        held = self._entries.get(key, {})
        entry = held.pop(owner, None)
        if entry is None:
            return
        self._manifests.pop((key, owner), None)
        ranks = self._ranks[key]
        del ranks[bisect_left(ranks, (entry.written_at, owner))]
        discard_from(self._keys, owner, key)
        if not held:
            del self._entries[key], self._ranks[key]
            discard_from(self._nodes, key.node_id, key)
            if key.part is Part.NODE:
                discard_from(self._named, key.node, key)

    def owners(self) -> list[MemberId]:
        """Return the members that hold an entry."""
        return list(self._keys)

    def keys_of(self, owner: MemberId) -> Iterable[ExternalKey]:
        """Return the keys under which a member holds an entry."""
        return tuple(self._keys.get(owner, ()))

    def owners_of(self, node: ExternalKey) -> set[MemberId]:
        """Return the members that hold any entry of a node."""
        return {owner for key in self._nodes.get(node.node_id, ()) for owner in self._entries[key]}

    def held(self, key: ExternalKey) -> Mapping[MemberId, ExternalEntry]:
        """Return each member's entry under a key, including those that have been replaced."""
        return self._entries.get(key, {})

    def newest(self, key: ExternalKey) -> ExternalEntry | None:
        """Return the winning entry. An empty body is a tombstone."""
        ranks = self._ranks.get(key)
        return None if ranks is None else self._entries[key][ranks[-1][1]]

    def body(self, key: ExternalKey) -> bytes:
        """Return the winning body; empty if nothing is registered."""
        entry = self.newest(key)
        return b"" if entry is None else entry.body

    def registered_at(self, key: ExternalKey) -> int:
        """Return the timestamp of the winning entry; -1 if nothing is registered."""
        entry = self.newest(key)
        return entry.written_at if entry is not None and entry.body else -1

    def holders(self, key: ExternalKey) -> Iterator[MemberId]:
        """Yield the members that publish the winning entry."""
        newest = self.newest(key)
        for written_at, owner in reversed(self._ranks.get(key, ())):
            if newest is None or written_at != newest.written_at:
                return
            if self._entries[key][owner] == newest:
                yield owner

    def compute_manifest(self, key: ExternalKey) -> Manifest:
        """Return the manifest of a service from the checks that this node knows."""
        digests = self._digests.get(key.node_id) or CheckDigests()
        return Manifest(digests.external_digest(key.id), digests.status(key.id))

    def manifests(self, key: ExternalKey) -> tuple[Manifest, ...]:
        """Return the manifests that the holders of a service publish; none if one of them runs an older release."""
        found = [self._manifests.get((key, owner)) for owner in islice(self.holders(key), MANIFESTS_MAX)]
        return () if None in found else tuple(filter(None, found))

    def registered_keys(self, node: ExternalKey) -> list[ExternalKey]:
        """Return the keys of everything that is registered for a node, including the node itself."""
        return [key for key in self._nodes.get(node.node_id, ()) if self.body(key)]

    def keys(self) -> Iterable[ExternalKey]:
        """Return all keys under which a member holds an entry."""
        return tuple(self._entries)

    def nodes_named(self, name: str) -> dict[ExternalKey, ExternalNode]:
        """Return the registered nodes of a name in all datacenters, ordered by scope."""
        found = {}
        for key in sorted(self._named.get(fold_name(name), ()), key=lambda key: key.scope):
            if body := self.body(key):
                with suppress(MalformedMessage):
                    found[key] = ExternalNode.decode(body)
        return found

    def find(self, name: str, datacenter: str) -> list[ExternalKey]:
        """Return the copies of a node in a datacenter, plain keys first."""
        return [key for key, node in self.nodes_named(name).items() if node.datacenter.lower() == datacenter.lower()]

    def unused_key(self, name: str, datacenter: str) -> ExternalKey:
        """Return a datacenter's first scoped key for a name that is free. A renamed datacenter keeps its scope."""
        keys = (ExternalKey(fold_name(name), Part.NODE, scope=make_scope(datacenter, attempt)) for attempt in count())
        return next(key for key in keys if not self.body(key))
