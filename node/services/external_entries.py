"""The entries of external nodes that all members publish, and which of them counts.

Several members may hold an entry under one key. The newest counts (ties: that of the member with the larger id, which
has the same body unless two registered in the same millisecond), so members that received the same entries show the
same.
"""

from bisect import bisect_left, insort
from collections.abc import Hashable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import TypeVar

import trio

from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, Part
from shoal.protocol.catalog.manifest import CheckDigests, Manifest, external_token
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.text import fold_name

K = TypeVar("K", bound=Hashable)

AHEAD_MAX_MS = 100 * 365 * 86_400 * 1_000
"""A century: an entry dated further ahead is ignored, so that each can be followed by a later one."""
MANIFESTS_MAX = 8
"""Holders of one service whose manifests are considered. There is one more with each takeover."""


class ExternalEntries:
    """The entries of all members by key."""

    def __init__(self) -> None:
        self._held: dict[ExternalKey, dict[MemberId, ExternalEntry]] = {}
        self._ranks: dict[ExternalKey, list[tuple[int, MemberId]]] = {}
        """The time and the owner of each entry, sorted: the last one counts."""
        self._keys: dict[MemberId, set[ExternalKey]] = {}
        self._nodes: dict[str, set[ExternalKey]] = {}
        """The keys of a node's entries, by its name in lower case."""
        self._manifests: dict[tuple[ExternalKey, MemberId], Manifest] = {}
        """What each holder of a service publishes about its checks."""
        self._digests: dict[str, CheckDigests] = {}
        """Of the checks that count, by node."""
        self.changed = trio.Event()
        """Set when an entry changes, or a member joins, fails or leaves. The external registry resets it."""

    def __bool__(self) -> bool:
        """Return whether any member publishes an entry."""
        return bool(self._held)

    def put(
        self, owner: MemberId, key: ExternalKey, entry: ExternalEntry | None, manifest: Manifest | None = None
    ) -> bool:
        """Set what a member holds under a key, None: nothing. Return whether another body counts than before."""
        before = self.body(key)
        self.changed.set()
        self._remove(owner, key)
        if entry is not None:
            self._held.setdefault(key, {})[owner] = entry
            insort(self._ranks.setdefault(key, []), (entry.written_at, owner))
            self._keys.setdefault(owner, set()).add(key)
            self._nodes.setdefault(key.node, set()).add(key)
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
        digests = self._digests.setdefault(key.node, CheckDigests())
        digests.put(key.id, check, external_token(check))
        if not digests:
            del self._digests[key.node]

    def _remove(self, owner: MemberId, key: ExternalKey) -> None:
        held = self._held.get(key, {})
        entry = held.pop(owner, None)
        if entry is None:
            return
        self._manifests.pop((key, owner), None)
        ranks = self._ranks[key]
        del ranks[bisect_left(ranks, (entry.written_at, owner))]
        _discard(self._keys, owner, key)
        if not held:
            del self._held[key], self._ranks[key]
            _discard(self._nodes, key.node, key)

    def owners(self) -> list[MemberId]:
        """Return the members that hold an entry."""
        return list(self._keys)

    def keys_of(self, owner: MemberId) -> Iterable[ExternalKey]:
        """Return the keys under which a member holds an entry."""
        return tuple(self._keys.get(owner, ()))

    def newest(self, key: ExternalKey) -> ExternalEntry | None:
        """Return the entry that counts under a key; its body is empty where the newest change is a deregistration."""
        ranks = self._ranks.get(key)
        return None if ranks is None else self._held[key][ranks[-1][1]]

    def body(self, key: ExternalKey) -> bytes:
        """Return the body that counts under a key; empty: nothing is registered."""
        entry = self.newest(key)
        return b"" if entry is None else entry.body

    def holders(self, key: ExternalKey) -> Iterator[MemberId]:
        """Yield the members that hold the entry that counts, or an equal one."""
        newest = self.newest(key)
        for written_at, owner in reversed(self._ranks.get(key, ())):
            if newest is None or written_at != newest.written_at:
                return
            if self._held[key][owner] == newest:
                yield owner

    def compute_manifest(self, key: ExternalKey) -> Manifest:
        """Return the manifest of a service from the checks that this node knows."""
        digests = self._digests.get(key.node) or CheckDigests()
        return Manifest(digests.external_digest(key.id), digests.status(key.id))

    def manifests(self, key: ExternalKey) -> tuple[Manifest, ...]:
        """Return the manifests that the holders of a service publish; none if one of them runs an older release."""
        found = [self._manifests.get((key, owner)) for owner in islice(self.holders(key), MANIFESTS_MAX)]
        return () if None in found else tuple(filter(None, found))

    def standing(self, node: str) -> list[ExternalKey]:
        """Return the keys of a node under which something is registered, the node's own among them."""
        return [key for key in self._nodes.get(fold_name(node), ()) if self.body(key)]

    def keys(self) -> Iterable[ExternalKey]:
        """Return all keys under which a member holds an entry."""
        return tuple(self._held)

    def has_node(self, node: str) -> bool:
        """Return whether a node is registered."""
        return bool(self.body(ExternalKey(fold_name(node), Part.NODE)))


def _discard(keys: dict[K, set[ExternalKey]], holder: K, key: ExternalKey) -> None:
    """Remove a key from a holder's set, and an empty set with it."""
    keys[holder].discard(key)
    if not keys[holder]:
        del keys[holder]
