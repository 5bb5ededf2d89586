"""Decides which of several concurrent invitations gets credit for a peer's arrival.

Exactly one invitation can claim each arrival. If this node itself rejoins its cluster, one invitation per peer can
claim that instead. The peer's record is kept, because the peer may be gone again by the time of the claim.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import msgspec

from shoal.protocol.bounded import put_bounded
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record

ARRIVALS_MAX = 1_024
"""Peers tracked at once. An invitation lasts at most 10 s, and no cluster grows that fast."""


class _Peer(msgspec.Struct):
    record: Record | None = None
    arrived: int = 0
    claimed: int = 0


class Arrivals:
    """A sequence-numbered log of arrivals, kept only while invitations are in progress."""

    def __init__(self) -> None:
        self._sequence = self._returned = self._watcher_count = 0
        self._peers: dict[MemberId, _Peer] = {}

    def __len__(self) -> int:
        return len(self._peers)

    @contextmanager
    def watch(self) -> Iterator[int]:
        """Track arrivals for the duration of the block. Yields the sequence number to pass as `since`."""
        self._watcher_count += 1
        try:
            yield self._sequence
        finally:
            self._watcher_count -= 1
            if not self._watcher_count:
                self._peers.clear()

    def record(self, record: Record) -> None:
        """Record that a failed, departed or unknown peer is now live."""
        if self._watcher_count:
            self._sequence += 1
            peer = self._touch(record.id)
            peer.record = record
            peer.arrived = self._sequence

    def record_return(self) -> None:
        """Record that this node is a member again."""
        self._returned = self._sequence = self._sequence + 1

    def came(self, id: MemberId, since: int) -> bool:
        """Return whether a peer arrived after `since`, even if it was claimed or has gone again."""
        return self._peers.get(id, _Peer()).arrived > since

    def find(self, id: MemberId) -> Record | None:
        """Return the record with which a peer last arrived."""
        return self._peers.get(id, _Peer()).record

    def claim(self, id: MemberId, since: int) -> bool:
        """Claim a peer's arrival, or this node's return, after `since`. Returns False if there is none left."""
        peer = self._touch(id)
        newest = max(self._returned, peer.arrived)
        if newest <= max(since, peer.claimed):
            return False
        peer.claimed = newest
        return True

    def _touch(self, id: MemberId) -> _Peer:
        peer = self._peers.pop(id, _Peer())
        put_bounded(self._peers, id, peer, ARRIVALS_MAX)
        return peer
