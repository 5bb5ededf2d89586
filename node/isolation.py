"""Detects that this node is cut off from its cluster, so that it does not report everyone else as dead.

A node cannot tell a silent peer from its own broken link. It trusts a failure if the peer announced its stop, its
port was closed, or another member responded during the suspicion. Any other failure is *unconfirmed*.

    CONNECTED --- an unconfirmed failure ---> UNCERTAIN --- no peer is left, or none responds for long ---> ISOLATED
        ^                                         |                                                            |
        +--- the rest return, or time out --- RECOVERING <--- a member responds -------------------------------+

Peers fail and return one at a time, so the view is partial in all three other states. A node with a single peer stays
CONNECTED: the failure of that peer is the likeliest explanation.

After a restart, the contacts that are not on the member list yet are *missing*, and count as unconfirmed failures.
Restarted nodes that find only each other stay isolated until they outnumber the missing members, or sync with a node
that has been running for a while and is not in the same position. Contacts whose absence is explained are *dismissed*.
They are stored, because the address book keeps failed members forever.
"""

import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import Enum
from math import inf
from typing import Final

import trio

from shoal.node.clock import unix_ms
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.evidence import PathResult
from shoal.protocol.swim.effects import Change, ChangeKind, Contact
from shoal.protocol.ulid import MemberId, format_ulid

PEERS_MIN: Final = 2
SILENCE_INTERVALS: Final = 30
"""Probe intervals without a response that make a node isolated, even before it has probed every member."""
RECOVERY_INTERVALS: Final = 15
"""Probe intervals to wait for the next member to return. Failed members are retried every ten."""
POLL_INTERVALS: Final = 0.25
"""How often to check for a response while the view is partial."""
ESTABLISHED_S: Final = 60.0
"""The uptime by which a node that restarted in isolation has published `ISOLATED_KEY`."""
ISOLATED_KEY: Final = b"i"
"""The fact that tells peers not to take this node's member list as complete."""

_log = logging.getLogger("shoal.catalog")


class Connectivity(Enum):
    """How far this node can trust its view. The value is the explanation for users."""

    CONNECTED = ""
    UNCERTAIN = "this node may be cut off from its cluster"
    ISOLATED = "this node is isolated from its cluster"
    RECOVERING = "this node is reconnecting to its cluster"


class Isolation:
    """Derives the `Connectivity` from member events. `run` serves its timeouts."""

    def __init__(self, context: Context, on_change: Callable[[], None]) -> None:
        """`on_change` is called after each change of `state`."""
        self.state = Connectivity.CONNECTED
        self.dismissed: set[MemberId] = set()
        """Contacts that exited, were forced to leave or were reaped. Like the other sets, at most one per contact."""
        self.save: Callable[[Iterable[MemberId]], None] = lambda _: None
        """Stores `dismissed`."""
        self.publish: Callable[[bytes, bytes | None], None] = lambda *_: None
        self._context = context
        self._on_change = on_change
        self._silent: set[MemberId] = set()
        """Members that failed without proof that they exited."""
        self._unconfirmed: set[MemberId] = set()
        """A subset of `_silent`."""
        self._missing: set[MemberId] = set()
        self._is_paused = False
        self._is_published = False
        self._give_up_at = -inf
        self._lost_at = -inf
        """When the latest unconfirmed suspicion began."""
        self._synced_at = -inf
        self._returned_at = -inf
        self._timer = trio.CancelScope()

    def is_unconfirmed(self, id: MemberId) -> bool:
        """Return whether a member may only seem failed because this node is cut off."""
        if self._context.membership.get(id) is None and self._context.book.get(id) is not None:
            is_awaited = id in self._missing and self.state is not Connectivity.CONNECTED
            if self._is_paused or is_awaited:  # its status dates from an earlier run
                return True
        return id in self._unconfirmed

    def missing(self) -> list[Contact]:
        """Return the members that this node is waiting for, but that are not on its member list."""
        unlisted = (id for id in self._missing | self._silent if self._context.membership.get(id) is None)
        return list(filter(None, map(self._context.book.get, sorted(unlisted))))

    def find_missing(self, text: str) -> list[MemberId]:
        """Return the missing members that have a name or ID."""
        return [one.id for one in self.missing() if text == one.name or text.upper() == format_ulid(one.id)]

    # --- inputs ---------------------------------------------------------------------------------

    def expect(self, remembered: Iterable[MemberId], give_up_at: float) -> None:
        """Wait for the members of an earlier run. Their absence is not reported as isolation before `give_up_at`."""
        unlisted = (id for id in remembered if self._context.membership.get(id) is None)
        self._missing, self._give_up_at = set(unlisted) - self.dismissed, give_up_at

    def set_paused(self, is_paused: bool) -> None:
        """Keep the current state while the catalog is not being served."""
        self._is_paused = is_paused
        self._advance()

    def reset(self) -> None:
        """Stop waiting for anyone: the node is alone by design."""
        for ids in (self._silent, self._unconfirmed, self._missing):
            ids.clear()
        self._advance()

    def dismiss(self, ids: Iterable[MemberId]) -> None:
        """Stop waiting for members, also in later runs."""
        self._dismiss(set(ids))
        self._advance()

    def handle_change(self, change: Change) -> None:
        """Follow a member's status."""
        id = change.id
        if id == self._context.own_id:
            return
        is_expired = change.kind is ChangeKind.REAP and change.status is Status.FAILED
        if is_expired and id in self._missing:  # the roster dropped it, which says nothing about this node's network
            return
        if id in self._missing or (id in self._unconfirmed and change.status is Status.ALIVE):
            self._missing.discard(id)
            self._returned_at = trio.current_time()
        if change.status is Status.ALIVE:
            self._silent.discard(id)
            self._unconfirmed.discard(id)
            if id in self.dismissed:
                self.dismissed.remove(id)
                self.save(self.dismissed)
        elif change.status is Status.LEFT or (
            change.kind is ChangeKind.REAP and self.state is not Connectivity.ISOLATED
        ):
            self._dismiss({id})
        elif change.kind is ChangeKind.FAILED:
            self._record_failure(change)

    def handle_members_changed(self) -> None:
        """Update the state after a batch of changes. Within a batch, the member list is ahead of its events."""
        self._advance()

    def handle_forgotten(self, id: MemberId) -> None:
        """Drop a member that was removed from the address book."""
        self._dismiss({id})
        self.dismissed.discard(id)

    def handle_synced(self, peer: MemberId) -> None:
        """Record that this node has everything that a live peer had."""
        self._synced_at = trio.current_time()
        member, fact = self._context.membership.get(peer), self._context.membership.facts.get(peer, ISOLATED_KEY)
        is_established = member is not None and unix_ms() - member.incarnation > ESTABLISHED_S * 1000
        if is_established and (fact is None or not fact.value):
            self._dismiss(set(self._missing))
        self._dismiss({one.id for one in self.missing() if self._context.membership.name_holder(one.name)})  # replaced
        self._advance()

    def _record_failure(self, change: Change) -> None:
        member = self._context.membership.get(change.id)
        paths = () if change.evidence is None else change.evidence.paths
        if member is None or member.record.stop_grace_s or any(path.result is PathResult.REFUSED for path in paths):
            self._dismiss({change.id})
            return
        self._silent.add(change.id)
        if self._heard_at <= member.gone_at or self.state is not Connectivity.CONNECTED:
            self._unconfirmed.add(change.id)
            self._lost_at = max(self._lost_at, member.gone_at)

    def _dismiss(self, ids: set[MemberId]) -> None:
        for waiting in (self._silent, self._unconfirmed, self._missing):
            waiting.difference_update(ids)
        if new := set(filter(self._context.book.get, ids - self.dismissed)):
            self.dismissed |= new
            self.save(self.dismissed)

    # --- state ----------------------------------------------------------------------------------

    async def run(self) -> None:
        """Serve the timeouts until canceled."""
        while True:
            self._advance()
            self._announce()
            poll_s = POLL_INTERVALS * self._context.settings.probe_interval_s
            with trio.CancelScope() as self._timer:
                await trio.sleep(inf if self.state is Connectivity.CONNECTED else poll_s)

    def _announce(self) -> None:
        is_wanted = self.state is Connectivity.ISOLATED and bool(self._missing)
        if is_wanted != self._is_published:
            with suppress(InvalidRequest):  # the quota of facts is used up
                self.publish(ISOLATED_KEY, b"\x01" if is_wanted else None)
                self._is_published = is_wanted

    @property
    def _heard_at(self) -> float:
        return max(self._context.answered_at, self._synced_at)

    def _due_state(self, now: float) -> Connectivity:
        peer_count, interval_s = self._context.membership.live_count - 1, self._context.settings.probe_interval_s
        if len(self._missing) >= max(PEERS_MIN, peer_count + 1):
            return Connectivity.ISOLATED if now >= self._give_up_at else Connectivity.UNCERTAIN
        if len(self._silent) + len(self._missing) + peer_count < PEERS_MIN:
            return Connectivity.CONNECTED
        if not peer_count:
            return Connectivity.ISOLATED if self._unconfirmed else Connectivity.CONNECTED
        if self._unconfirmed and self._heard_at <= self._lost_at:
            is_long = now - self._heard_at >= SILENCE_INTERVALS * interval_s
            return Connectivity.ISOLATED if is_long or self.state is Connectivity.ISOLATED else Connectivity.UNCERTAIN
        if self.state is not Connectivity.RECOVERING:
            return self.state if self.state is Connectivity.CONNECTED else Connectivity.RECOVERING
        is_whole = not (self._unconfirmed or self._missing) and self._synced_at >= self._returned_at
        is_over = is_whole or now - self._returned_at >= RECOVERY_INTERVALS * interval_s
        return Connectivity.CONNECTED if is_over else Connectivity.RECOVERING

    def _advance(self) -> None:
        if self._is_paused:
            return
        now = trio.current_time()
        before, self.state = self.state, self._due_state(now)
        if self.state is Connectivity.CONNECTED:
            self._unconfirmed.clear()
            if (self._missing or before is not self.state) and self._context.membership.live_count > 1:
                self._dismiss(self._missing | {contact.id for contact in self.missing()})
        if self.state is before:
            return
        if self.state is Connectivity.RECOVERING:
            self._returned_at = now
        if self.state is Connectivity.ISOLATED:
            _log.warning("%s: check its network, or force-leave the members that are gone for good", self.state.value)
        elif before is Connectivity.ISOLATED:
            _log.info("this node is no longer isolated")
        self._timer.cancel()
        self._on_change()
