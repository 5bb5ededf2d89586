"""Decides whether another member with this node's name may be its replacement.

A join is rejected while the name's owner responds, so a newer namesake was admitted while this node was silent. It is
either a replacement, or a duplicate that slipped in during a reboot. The length of the silence tells them apart. Only
this node's own record of it counts, so that nobody can expel a running host by taking its name.

An *absence* begins when this node leaves, or is down or suspended for `OFF_MIN_S`. It is stored, so a quick reboot does
not end it. It ends once the node has had peers for `WATCH_S`, because after a power cut the replacement may be the last
host to boot. Even during an absence, two kinds of namesake are no replacement:

* A *rival*, which this node has seen running at some other time. That is a name conflict, which status reports.
* One that was created after this node was back among its peers.
"""

from math import inf
from typing import Final

import msgspec
from msgspec.structs import replace

from shoal.node.clock import unix_ms
from shoal.node.runtime.host import current_host
from shoal.node.storage.downtime import measure_downtime_s
from shoal.node.storage.members import ClockReading
from shoal.node.storage.new_files import JOURNAL_NAME
from shoal.node.storage.state import State
from shoal.node.storage.write_queue import Durability, Urgency
from shoal.node.transport.driver import Driver
from shoal.protocol.swim.own_record import RESERVE_STEP
from shoal.protocol.ulid import MemberId, ulid_time_ms

OFF_MIN_S: Final = 300.0
"""Longer than a restart, or than a reboot of most hosts."""
WATCH_S: Final = 600.0
"""How much later than this node a replacement may boot."""
BACK_S: Final = 10.0
"""For how long this node must have had peers to count as back. By then it has their member list."""
RIVALS_MAX: Final = 16
"""Only the latest rivals are stored. Even two are rare."""


class _Stored(msgspec.Struct, frozen=True):
    is_open: bool = False
    back_ms: int | None = None
    """The Unix time at which the node was back among its peers, if it is."""
    rivals: tuple[MemberId, ...] = ()


class _Stop(msgspec.Struct, frozen=True):
    clock: ClockReading
    incarnation: int
    """It identifies the run, because every later start raises the stored reserve by more than `RESERVE_STEP`."""


class Absence:
    """This node's latest absence. Call `start` before the startup transaction is committed."""

    def __init__(self, driver: Driver, state: State) -> None:
        self._driver = driver
        self._membership = driver.engine.membership
        self._state = state
        stored = state.store.load_json("absence", _Stored)
        if stored is None:  # earlier releases stored rivals only as contacts
            name = driver.engine.local.profile.name
            stored = _Stored(rivals=tuple(one.id for one in state.contacts if one.name == name)[-RIVALS_MAX:])
        self._stored = stored
        self._uptime_s = current_host().uptime_s
        self._ran_at = self._uptime_s()
        self._has_peers_since = inf

    @property
    def is_open(self) -> bool:
        """Whether a replacement may yet appear."""
        return self._stored.is_open

    def start(self) -> None:
        """Begin an absence if this node had left or was down for long."""
        state = self._state
        stop = state.store.load_json("stop", _Stop)
        stopped = stop.clock if stop is not None and state.reserve <= stop.incarnation + RESERVE_STEP else None
        if state.left:
            self.handle_leave()
        elif measure_downtime_s(stopped, state.store.load_member_clock(), state.data_dir / JOURNAL_NAME) >= OFF_MIN_S:
            self._begin()

    def record_stop(self) -> None:
        """Store the time from which the next start measures its downtime."""
        self.advance()
        if not self._state.store.failure:
            stop = _Stop(ClockReading.take(self._driver.now), self._driver.engine.local.incarnation)
            self._state.store.put_meta("stop", msgspec.json.encode(stop), Durability.CRASH, Urgency.SOON)

    def handle_leave(self) -> None:
        """Begin an absence. A node that leaves gives up its name, also to a rival."""
        self._has_peers_since = inf
        self._store(_Stored(is_open=True))

    def _begin(self) -> None:
        self._has_peers_since = inf
        self._store(replace(self._stored, is_open=True, back_ms=None))

    def advance(self) -> None:
        """Notice a suspension, or the end of the absence. Call this every few seconds, and before any decision."""
        ran_at, self._ran_at = self._ran_at, self._uptime_s()
        if self._ran_at - ran_at >= OFF_MIN_S:
            self._begin()
        now = self._driver.now
        if not self.is_open or self._membership.live_count <= 1:
            self._has_peers_since = inf
            return
        self._has_peers_since = min(self._has_peers_since, now)
        if now - self._has_peers_since >= WATCH_S:
            self._store(replace(self._stored, is_open=False, back_ms=None))
        elif now - self._has_peers_since >= BACK_S and self._stored.back_ms is None:
            # This machine's clock may be far behind. An incarnation begins at the Unix time of its member's start.
            back_ms = max(unix_ms(), *(member.incarnation for member in self._membership))
            self._store(replace(self._stored, back_ms=back_ms))

    def may_be_replacement(self, id: MemberId) -> bool:
        """Return whether this node must yield to a namesake, if that is running."""
        stored = self._stored
        is_newer_stranger = id > self._membership.own_id and id not in stored.rivals
        predates_return = stored.back_ms is None or ulid_time_ms(id) <= stored.back_ms
        return stored.is_open and is_newer_stranger and predates_return

    def add_rivals(self, ids: list[MemberId]) -> None:
        """Record running namesakes to which this node does not yield, so that no later absence changes that."""
        rivals = tuple(dict.fromkeys((*self._stored.rivals, *ids[:RIVALS_MAX])))
        self._store(replace(self._stored, rivals=rivals[-RIVALS_MAX:]))

    def _store(self, stored: _Stored) -> None:
        if stored != self._stored:
            self._stored = stored
            self._state.store.put_meta("absence", msgspec.json.encode(stored))
