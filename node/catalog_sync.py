"""Tracks whether the catalog is complete enough to serve. HTTP, embedding and readiness all use this state.

The catalog lives in memory, so a node starts with its own services only. A load balancer that read it then would drop
every other route. Front ends therefore serve cluster-wide reads only while `CatalogSync.is_readable`.

    WAITING --- a sync completes, or the node is alone by design ---> SYNCED
       |                                                                ^
       +--- no peer replies in GIVE_UP_S ---> LOCAL --- a sync ---------+

A node that returns after a leave starts over. A node that leaves in order to exit goes to STOPPING from any state,
because a leave empties its catalog.

A sync counts once the facts have arrived, not just the members. It proves little if the peer has just started too, as
the peer may lack the same facts. In that case the node also waits a few seconds for the other members that it
remembers.

A node can also lose its cluster later, or sync only with nodes that have lost it too. `isolation.py` detects both.
While `cut_off_reason` is set, front ends serve what they have, and return an error in place of an empty result.
"""

import logging
from collections.abc import Callable, Iterable
from enum import Enum, auto
from math import inf
from typing import Final

import trio

from shoal.node.clock import unix_ms
from shoal.node.isolation import Connectivity, Isolation
from shoal.protocol.swim.context import Context
from shoal.protocol.ulid import MemberId

READ_WAIT_S: Final = 3.0
"""How long a read waits for the sync before it fails; shorter than the 5 s timeout of common clients."""
GIVE_UP_S: Final = 30.0
"""How long the node waits for a sync before it serves its local view."""
ABSENT_WAIT_S: Final = 5.0
"""After a sync with a peer that has just started: how long to wait for a remembered member that neither side lists,
and then for a sync with that member."""
SPREAD_WAIT_S: Final = 1.0
"""After such a sync: how long to wait for the facts of a remembered member that the peer lists as live."""

_log = logging.getLogger("shoal.catalog")


class CatalogUnavailable(TimeoutError):
    """The catalog cannot be read now; the message says why."""


class SyncState(Enum):
    """How complete the catalog is."""

    WAITING = auto()
    """Other nodes are expected, and their facts have not arrived."""
    SYNCED = auto()
    """The facts of the cluster have arrived, or there are no other nodes by design."""
    LOCAL = auto()
    """Nobody answered in time. Reads get the local view, marked as such."""
    STOPPING = auto()
    """The node is leaving, and then exits."""


_UNREADABLE: Final = {
    SyncState.WAITING: "this node has not synced its catalog with the cluster yet",
    SyncState.STOPPING: "this node is leaving its cluster and shutting down",
}


class CatalogSync:
    """Tracks the first sync of the catalog. `run` serves its timeouts."""

    def __init__(self, context: Context, on_change: Callable[[], None]) -> None:
        """`on_change` is called after each change of `state`, which is SYNCED until `expect_peers`."""
        self.state = SyncState.SYNCED
        self.isolation = Isolation(context, self._notify)
        self._context = context
        self._on_change = on_change
        self._remembered = context.awaited
        """Members of an earlier run that this node has not synced with."""
        self._give_up_at = inf
        self._first_sync_at = inf
        self._changed = trio.Event()
        self._timer = trio.CancelScope()

    @property
    def is_readable(self) -> bool:
        """Whether cluster-wide reads may be served."""
        return self.state not in _UNREADABLE

    @property
    def is_partial(self) -> bool:
        """Whether the catalog may lack whole nodes."""
        return self.state is not SyncState.SYNCED or bool(self.cut_off_reason)

    @property
    def is_isolated(self) -> bool:
        """Whether this node has lost all of two or more peers to silence."""
        return self.isolation.state is Connectivity.ISOLATED

    @property
    def cut_off_reason(self) -> str:
        """Why an empty result must be reported as an error; empty if it can be trusted."""
        return self.isolation.state.value

    @property
    def unreadable_reason(self) -> str:
        """Why cluster-wide reads fail now; empty if they do not."""
        return _UNREADABLE.get(self.state, "")

    @property
    def unready_reason(self) -> str:
        """Why clients should be sent elsewhere; empty once a sync is imminent, because reads wait for that."""
        has_everyone = not any(map(self._is_absent, self._remembered))
        is_imminent = self.state is SyncState.WAITING and self._context.membership.live_count > 1 and has_everyone
        return "" if is_imminent else self.unreadable_reason

    async def wait_readable(self) -> None:
        """Wait while the node waits for its first sync, which takes `GIVE_UP_S` at most."""
        while self.state is SyncState.WAITING:
            await self._changed.wait()

    async def wait_changed(self) -> None:
        """Wait for the next change of the sync state or the connectivity."""
        await self._changed.wait()

    async def require_readable(self, timeout_s: float = READ_WAIT_S) -> None:
        """Wait until cluster-wide reads may be served.

        Raises:
            CatalogUnavailable: the node has not synced within `timeout_s`, or is shutting down.
        """
        with trio.move_on_after(timeout_s):
            await self.wait_readable()
        if not self.is_readable:
            raise CatalogUnavailable(self.unreadable_reason)

    # --- inputs ---------------------------------------------------------------------------------

    def expect_peers(self, remembered: Iterable[MemberId]) -> None:
        """Start waiting for a sync: the node has seeds or remembered members, or returns after a leave."""
        self._remembered.update(remembered)
        self._give_up_at, self._first_sync_at = trio.current_time() + GIVE_UP_S, inf
        self.isolation.expect(self._remembered, self._give_up_at)
        self._enter(SyncState.WAITING)

    def handle_synced(self, peer: MemberId) -> None:
        """Record that this node holds every fact that a peer held."""
        member = self._context.membership.get(peer)
        if member is None or not member.is_live:  # a node that has left knows nobody else
            return
        self.isolation.handle_synced(peer)
        if self.state is SyncState.SYNCED:
            return
        self._remembered.discard(peer)
        self._first_sync_at = min(self._first_sync_at, trio.current_time())
        # An incarnation is at least the Unix time of the start in ms, so this errs toward waiting.
        is_established = unix_ms() - member.record.incarnation > GIVE_UP_S * 1000
        if is_established:
            self._remembered.clear()
        self._advance()

    def handle_member_change(self) -> None:
        """Check again whether a remembered member is still missing."""
        if self._first_sync_at < inf:
            self._timer.cancel()

    def handle_alone(self) -> None:
        """Stop waiting: the node is alone by design."""
        self.isolation.reset()
        self._enter(SyncState.SYNCED)

    def dismiss(self, node: str) -> bool:
        """Stop waiting for a member that is not on the list, given its name or ID. Return False if there is none."""
        ids = self.isolation.find_missing(node)
        self.isolation.dismiss(ids)
        if ids and len(self._context.membership) == 1 and not self.isolation.missing():
            self.handle_alone()
        return bool(ids)

    def stop(self) -> None:
        """Fail all reads from now on."""
        self._enter(SyncState.STOPPING)

    # --- timeouts -------------------------------------------------------------------------------

    async def run(self) -> None:
        """Serve the timeouts until canceled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.isolation.run)
            while True:
                deadline = self._advance()
                with trio.CancelScope(deadline=deadline) as self._timer:
                    await trio.sleep_forever()

    def _advance(self) -> float:
        """Enter the state that is due; return the time of the next check."""
        self._timer.cancel()
        if self.state in (SyncState.SYNCED, SyncState.STOPPING):
            return inf
        now = trio.current_time()
        synced_at = max(map(self._expected_until, self._remembered), default=self._first_sync_at)
        if now >= synced_at:
            self._enter(SyncState.SYNCED)
            return inf
        if now >= self._give_up_at and self.state is SyncState.WAITING:
            _log.warning("no catalog sync within %g s: serving the local view until a member responds", GIVE_UP_S)
            self._enter(SyncState.LOCAL)
        return min(synced_at, self._give_up_at) if self.state is SyncState.WAITING else synced_at

    def _expected_until(self, id: MemberId) -> float:
        """Return until when the facts of a remembered member may still arrive."""
        member = self._context.membership.get(id)
        if member is not None and member.is_live:
            is_unheard = member.first_seen > self._first_sync_at and not self._context.membership.facts.of(id)
            return max(self._first_sync_at, member.first_seen) + (ABSENT_WAIT_S if is_unheard else SPREAD_WAIT_S)
        return self._first_sync_at + (ABSENT_WAIT_S if self._is_absent(id) else 0.0)

    def _is_absent(self, id: MemberId) -> bool:
        """Return whether a remembered member is neither listed nor known to be gone or replaced."""
        membership, contact = self._context.membership, self._context.book.get(id)
        return membership.get(id) is None and contact is not None and membership.name_holder(contact.name) is None

    def _enter(self, state: SyncState) -> None:
        self._timer.cancel()
        if self.state in (state, SyncState.STOPPING):
            return
        self.state = state
        if state is SyncState.SYNCED:
            self._remembered.clear()
            self._first_sync_at = inf
        self.isolation.set_paused(not self.is_readable)
        self._notify()

    def _notify(self) -> None:
        self._context.reports_syncs = self.is_partial and self.state is not SyncState.STOPPING
        self._changed.set()
        self._changed = trio.Event()
        self._on_change()
