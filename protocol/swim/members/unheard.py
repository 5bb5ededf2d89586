"""After an absence, a node passes on only the members that it has heard of since.

Suppose that host A is suspended, or its cable is out. B leaves, the cluster forgets it, and C joins. When A is back, it
still lists B, as alive or as failed. The older members have a tombstone for B and would ignore A, but C has none. It
would list B, send clients to B's address, and report B's failure.

A restarted node avoids this by starting with an empty list. A node that was only *absent*, which means suspended or
cut off, keeps its list, because its own clients are best served by it. But it treats every other member as *unheard*:

* It does not gossip the member's record, and sends nothing about the member in a sync.
* Its sync listing gives the member the version 0, so a peer that has the member responds with its record.
* That record, from any peer, ends the state. Usually the first sync settles every member.

A peer that lists nobody else is an exception. It is joining or restarting, and would take a shortened list for the
whole cluster. So it gets every member that no other peer has been found to lack.

A member that no peer lists fails by this node's own probes. It is dropped if a peer has a tombstone for it, or if an
older peer with a complete view does not know it (`node.view.peer_feed`). Otherwise it may have died while all of its
peers were absent too, so after `UNHEARD_INTERVALS` this node reports it like any other failure.
"""

from collections.abc import Iterable
from math import inf
from typing import Final

from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.timers import Timer, TimerQueue
from shoal.protocol.ulid import MemberId

SUSPENSION_INTERVALS: Final = 5
"""The shortest stall that counts as a suspension, in probe intervals. From about then on, peers may have declared this
node failed, and stopped telling it who leaves."""
UNHEARD_INTERVALS: Final = 45
"""As long as a large loss is doubted, and for the same reason: the rest of a rack or a cluster may return later."""
UNHEARD_VERSION: Final = 0
"""Lower than any incarnation."""


class UnheardMembers:
    """The listed members for which this node does not vouch. There are none unless it has just been absent."""

    def __init__(self, membership: Membership, timers: TimerQueue) -> None:
        self.absent_until = -inf
        """When this node was last found to be absent."""
        self._membership = membership
        self._settings = membership.settings
        self._timers = timers
        self._ids: set[MemberId] = set()
        self._known: frozenset[MemberId] = frozenset()
        """The members from before the absence."""
        self._unknown_to: dict[MemberId, set[MemberId]] = {}
        """For each peer that this node is syncing with, the unheard members that the peer does not list."""
        self._unknown_to_some: set[MemberId] = set()

    def __bool__(self) -> bool:
        return bool(self._ids)

    def __contains__(self, id: MemberId) -> bool:
        return id in self._ids

    @property
    def buckets(self) -> set[int]:
        """The buckets of the view hash that a sync must list, even if the peer's are the same."""
        return {id[-1] for id in self._ids}

    def is_withheld(self, id: MemberId, *, is_peer_alone: bool) -> bool:
        """Return whether a sync must send nothing about a member."""
        return id in self._ids and (not is_peer_alone or id in self._unknown_to_some)

    def was_known(self, id: MemberId) -> bool:
        """Return whether this node listed a member before its absence."""
        return id in self._known

    def is_suspension(self, stall_s: float) -> bool:
        """Return whether a time for which this node did not run is long enough to count."""
        return stall_s >= SUSPENSION_INTERVALS * self._settings.probe_interval_s

    def is_recent(self, now: float) -> bool:
        """Return whether the last absence ended less than `UNHEARD_INTERVALS` ago."""
        return now < self.absent_until + UNHEARD_INTERVALS * self._settings.probe_interval_s

    # --- inputs ---------------------------------------------------------------------------------

    def handle_absence(self, now: float) -> None:
        """Stop vouching for all other members."""
        self.absent_until = now
        self._known = frozenset(member.id for member in self._membership)
        self._unknown_to.clear()
        self._add(now, self._known)

    def handle_gossiped(self, now: float, id: MemberId) -> None:
        """Handle a member's new record. Just after a suspension, it may have waited in the socket all along."""
        if now - self.absent_until < self._settings.probe_timeout_s:
            self._add(now, [id])

    def _add(self, now: float, ids: Iterable[MemberId]) -> None:
        self._ids.update(ids)
        self._ids.discard(self._membership.own_id)
        if self._ids:
            self._timers.arm(now + self._settings.probe_timeout_s, Timer.UNHEARD)
            self._report_change()

    def discard(self, id: MemberId) -> None:
        """Handle a member that a peer has sent in a sync, or that is no longer listed."""
        if id in self._ids:
            self._ids.remove(id)
            if not self._ids:
                self._end()

    def advance(self, now: float, *, is_cut_off: bool) -> None:
        """Vouch for all listed members again if the time is up, or else set the timer for another attempt."""
        if is_cut_off:
            self.absent_until = now
        if self.is_recent(now):
            self._timers.arm(now + self._settings.probe_interval_s, Timer.UNHEARD)
        else:
            self._end()

    def _end(self) -> None:
        self._ids.clear()
        self._known = frozenset()
        self._unknown_to.clear()
        self._unknown_to_some.clear()
        self._timers.disarm(Timer.UNHEARD)
        self._report_change()

    def _report_change(self) -> None:
        """Have the driver read the list again, because it tells peers whether this node omits any member."""
        self._membership.record_change(self._membership.own_id)

    # --- members that a peer does not list ------------------------------------------------------

    def handle_lacking(self, peer: MemberId, ids: set[MemberId], *, is_alone: bool) -> None:
        """Handle the members that a sync has shown a peer to lack."""
        unknown = self._ids & ids
        self._unknown_to.setdefault(peer, set()).update(unknown)
        if not is_alone:
            self._unknown_to_some |= unknown

    def pop_unknown_to(self, peer: MemberId) -> list[MemberId]:
        """Return the unheard members that a peer did not list in its last sync with this node."""
        return sorted(self._ids & self._unknown_to.pop(peer, set()))
