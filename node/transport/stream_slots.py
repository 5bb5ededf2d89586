"""The eviction policy for incoming streams.

Anyone can open streams and hold them for two minutes, and a key holder can do so under any number of identities.

* Unauthenticated streams have their own slots. A new one evicts the oldest.
* Authenticated slots are split evenly between members and non-members. Either group can borrow free slots from the
  other; the oldest non-member stream is evicted first.
* Among members, the one with the most streams loses its oldest, since an honest member has only one or two. Ties go
  against the member that we have known for the shortest time, which may be the newcomer.
"""

from collections import Counter
from collections.abc import Callable

from shoal.protocol.ulid import MemberId

PROVEN_MAX = 64
"""Concurrent authenticated streams."""
UNPROVEN_MAX = 64
"""Concurrent handshakes. Each takes a few milliseconds."""


class StreamSlots[T]:
    """Tracks incoming streams and picks the one to evict. The caller closes it."""

    def __init__(
        self, is_member: Callable[[MemberId], bool], known_s: Callable[[MemberId], float], proven_max: int = PROVEN_MAX
    ) -> None:
        """`known_s` returns for how long this node has known a member, in seconds."""
        self._is_member = is_member
        self._known_s = known_s
        self._proven_max = proven_max
        self._unproven: dict[T, None] = {}
        self._proven: dict[T, MemberId] = {}
        """Both have the oldest first."""

    def __len__(self) -> int:
        return len(self._unproven) + len(self._proven)

    def open(self, stream: T) -> T | None:
        """Add an unauthenticated stream. Returns the stream to evict, if any."""
        self._unproven[stream] = None
        if len(self._unproven) <= UNPROVEN_MAX:
            return None
        return self._drop(next(iter(self._unproven)))

    def prove(self, stream: T, peer: MemberId) -> T | None:
        """Mark a stream as authenticated. Returns the stream to evict, if any, which may be this one."""
        self._unproven.pop(stream, None)
        self._proven[stream] = peer
        return None if len(self._proven) <= self._proven_max else self._drop(self._find_surplus())

    def close(self, stream: T) -> None:
        """Remove a stream, if it is held."""
        self._unproven.pop(stream, None)
        self._proven.pop(stream, None)

    def _drop(self, stream: T) -> T:
        self.close(stream)
        return stream

    def _find_surplus(self) -> T:
        strangers = [stream for stream, peer in self._proven.items() if not self._is_member(peer)]
        if len(strangers) > self._proven_max // 2:
            return strangers[0]
        counts = Counter(peer for peer in self._proven.values() if self._is_member(peer))
        surplus = max(counts, key=lambda peer: (counts[peer], -self._known_s(peer)))
        return next(stream for stream, peer in self._proven.items() if peer == surplus)
