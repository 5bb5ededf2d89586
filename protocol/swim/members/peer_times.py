"""Per-member measurements: round-trip times, and when the member's view last matched ours.

They share one object per member because cache misses dominate the cost of a probe in a large cluster.
"""

from collections.abc import Callable, Iterator
from math import inf

from shoal.protocol.ulid import MemberId

RTT_WEIGHT = 0.25
"""Weight of a new sample in the moving average."""


class PeerTimes:
    """This node's measurements of one member."""

    __slots__ = ("agreed_at", "is_relayed", "is_silent", "lagged_at", "latest_s", "resumed_at", "rtt_s")

    def __init__(self) -> None:
        self.rtt_s: float | None = None
        """Smoothed round trip of this node's probes, in seconds; None before the first."""
        self.latest_s: tuple[float, ...] = ()
        """The most recent samples for network coordinates, oldest first."""
        self.agreed_at = -inf
        """When the member last reported the same view hash as ours."""
        self.is_silent = False
        """Whether its last probe failed and it has not answered one in time since."""
        self.is_relayed = False
        """Whether a relay answered a probe for it, and it has not answered one in time since."""
        self.lagged_at = -inf
        """When it last showed that it is alive but may be behind: in a record, or by responding late to a join."""
        self.resumed_at = -inf
        """When it last refuted a suspicion during which its host accepted a connection."""

    def add(self, rtt_s: float) -> None:
        """Add a sample to the moving average."""
        self.is_silent = self.is_relayed = False
        held = self.rtt_s
        self.rtt_s = rtt_s if held is None else held + RTT_WEIGHT * (rtt_s - held)


class TimesTable:
    """`PeerTimes` by member id, for the members that were probed or have responded."""

    __slots__ = ("_held", "differing", "find")

    def __init__(self) -> None:
        self._held: dict[MemberId, PeerTimes] = {}
        self.find: Callable[[MemberId], PeerTimes | None] = self._held.get
        """Return a member's times; None if nothing was measured."""
        self.differing: set[MemberId] = set()
        """The members whose view hash differed while gossip was quiet, until a sync reconciles the views."""

    def __len__(self) -> int:
        return len(self._held)

    def __iter__(self) -> Iterator[MemberId]:
        return iter(self._held)

    def of(self, id: MemberId) -> PeerTimes:
        """Return a member's entry, creating it if necessary."""
        held = self._held.get(id)
        if held is None:
            held = self._held[id] = PeerTimes()
        return held

    def has_lagged_since(self, id: MemberId, at: float) -> bool:
        """Return whether a member has shown after a given time that it may be behind."""
        times = self.find(id)
        return times is not None and times.lagged_at > at

    def rtt_s(self, id: MemberId) -> float | None:
        """Return a member's smoothed round-trip time, if measured."""
        held = self._held.get(id)
        return None if held is None else held.rtt_s

    def forget(self, id: MemberId) -> None:
        """Drop the entry of a member that was removed from the list."""
        self._held.pop(id, None)
        self.differing.discard(id)
