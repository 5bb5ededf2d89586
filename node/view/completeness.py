"""Tells every front end whether it may serve a result, or must return an error because the result may be wrong.

A load balancer keeps its routes when a lookup fails, but drops them when a lookup succeeds without them. Suppose that
host B runs the service `web`, and a load balancer reads the catalog from host A. When A restarts, it lacks B's services
until it has synced. When A's firewall breaks, it declares B failed. In both cases `web` works, and A must not report
that it has no healthy instance.

Each member publishes its services and checks as signed key-value pairs, called *facts*. `peer_feed` reports how much of
that this node knows as a `View`. The view is *partial* while some peers are *in doubt*. A peer is in doubt if this node
awaits its facts, or if it failed in a *large loss*: more than half of the members went silent together, so the fault
may be this node's own. If all of two or more peers did, the node is *isolated*.

A front end asks one of three questions. Each returns the reason for an error, or an empty string:

    unreadable_reason   May I serve anything?              Not while the node waits for its first sync, or exits.
    partial_reason      May I say that nothing matches?    Not while the view is partial.
    unlistable_reason   May I list all services?           Not for a while after the node is left alone (`list_guard`).

The last two include the first. `is_readable` and `is_partial` are the first two as booleans.

A restart should fail no lookup, so DNS and HTTP *hold* a read while the catalog is on its way (`hold_s`). A node that
cannot sync holds nothing, because its clients are better off with an error that sends them to their next server.
"""

import logging
from collections.abc import Callable
from math import inf
from typing import Final

import trio

from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.node.view.datacenters import PeerDatacenters
from shoal.node.view.fact_count import Doubt
from shoal.node.view.list_guard import ListGuard
from shoal.node.view.member_list import MemberList
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.name_index import NameIndex
from shoal.protocol.swim.peer_table import FirstSync, View
from shoal.protocol.ulid import MemberId, format_ulid

SYNC_WAIT_S: Final = 3.0
"""How long reads are held for a sync to begin, or to bring more. It is shorter than common clients' timeout of 5 s."""

NOT_SYNCED: Final = "this node has not synced its catalog with the cluster yet"
STOPPING: Final = "this node is leaving its cluster and shutting down"
CATALOG_FULL: Final = "the catalog is full, so this node has dropped instances"
_REASONS: Final = {
    View.UNJOINED: NOT_SYNCED,
    View.PARTIAL: "this node may be cut off from its cluster",
    View.ISOLATED: "this node is isolated from its cluster",
}

_log = logging.getLogger("shoal.catalog")

OnChange = Callable[[Callable[[str], bool]], None]
"""Called when the view or the number of doubted peers changes. Its argument tells if a datacenter is unaffected."""


class CatalogUnavailable(TimeoutError):
    """The catalog cannot be read or changed now; the message says why."""


class Completeness:
    """The node's `View`. It is complete until its `PeerFeed` starts."""

    def __init__(
        self, driver: Driver, members: MemberList, state: State, grace_s: float | None, on_change: OnChange
    ) -> None:
        self.view = View.COMPLETE
        self._driver = driver
        self._context = driver.engine.context
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._members = members
        self._state = state
        self.datacenters = PeerDatacenters(self._peers)
        self.list_guard = ListGuard(driver, members, state, grace_s)
        self._trusted: frozenset[str] | None = None
        """The lowercase datacenters for which an empty result is true, or None for all."""
        self._on_change = on_change
        self._reported = self._summarize(Doubt.NONE)
        self._changed = trio.Event()

    @property
    def unreadable_reason(self) -> str:
        """Why no cluster-wide read may be served. A node that leaves in order to exit has emptied its catalog."""
        if self._context.standing.is_exiting:
            return STOPPING
        return NOT_SYNCED if self.view is View.WAITING else ""

    def partial_reason(self, datacenter: str | None = None) -> str:
        """Return why an empty result is an error. It covers one datacenter, in any case, or by default all."""
        if reason := self.unreadable_reason:
            return reason
        if self.view is View.COMPLETE or (datacenter is not None and datacenter.lower() in (self._trusted or ())):
            return ""
        return CATALOG_FULL if self.view is View.PARTIAL and self._membership.facts.is_full else _REASONS[self.view]

    def unlistable_reason(self, datacenter: str | None = None) -> str:
        """Return why a list of services is an error, even if it is not empty."""
        if not self.list_guard.is_failing:
            return self.unreadable_reason
        # A site that loses its uplink has all of its own members, and goes on listing their services.
        if datacenter is not None and not self.datacenters.may_lack(datacenter, self.list_guard.absent()):
            return self.unreadable_reason
        return self.partial_reason() or _REASONS[View.PARTIAL]

    @property
    def is_readable(self) -> bool:
        """Whether there is no `unreadable_reason`."""
        return not self.unreadable_reason

    @property
    def is_partial(self) -> bool:
        """Whether there is a `partial_reason` for any datacenter."""
        return bool(self.partial_reason())

    @property
    def is_isolated(self) -> bool:
        """Whether this node is probably cut off from its cluster."""
        return self.view is View.ISOLATED

    def require_membership(self) -> None:
        """Check that a write of one of the cluster's records can reach the cluster, now or after a reconnection.

        Raises:
            CatalogUnavailable: this node has left other members, or was revoked.
        """
        if self._context.standing.is_exiting:
            raise CatalogUnavailable(f"{STOPPING}: send the request to another member")
        # A node that left nobody behind is all that remains of its cluster.
        is_revoked = self._membership.revocations.is_revoked(self._context.own_id)
        if self._context.standing.has_left and (is_revoked or self._state.has_former_peers):
            raise CatalogUnavailable(
                "this node has left its cluster or was revoked, so no member would receive the change: "
                "send the request to a member, or rejoin first"
            )

    def require_known_absent(self, subject: str, datacenter: str | None = None) -> None:
        """Check that a record does not exist in the cluster, given that a write has not found it on this node.

        Args:
            subject: names the record in the error.
            datacenter: the one that the record would be in, or None if it belongs to the whole cluster.

        Raises:
            CatalogUnavailable: this node has left, or may have missed the record.
        """
        self.require_membership()
        if reason := self.partial_reason(datacenter) or self.unlistable_reason(datacenter):
            raise CatalogUnavailable(
                f"{reason}, so {subject} may exist without its knowledge: "
                "try again later, or send the request to another member"
            )

    def missing(self) -> list[MemberId]:
        """Return the peers in doubt. Those of a large loss may have been reaped."""
        return self._peers.doubted()

    def find_missing(self, text: str) -> Member | None:
        """Find a peer in doubt by any name that the member list would accept, even after it has been reaped."""
        missing = {one.id: one for one in map(self.datacenters.last_known.get, self.missing()) if one is not None}
        names = NameIndex()
        for member in missing.values():
            names.add(member.name, member.id, live=False)
        return names.find(text, missing.get)

    def name_of(self, id: MemberId) -> str:
        """Return the name of a peer in doubt."""
        if (member := self._members.known(id)) is not None:
            return self._members.shown_name(member)
        reaped = self.datacenters.last_known.get(id)
        return format_ulid(id) if reaped is None else reaped.name

    def is_unconfirmed(self, id: MemberId) -> bool:
        """Return whether a member may only seem failed, because this node is cut off or has not synced yet."""
        return self._peers.is_doubted(id) or (self.view is View.WAITING and self._membership.get(id) is None)

    async def wait_readable(self) -> None:
        """Wait while the node waits for its first sync, which takes `LOAD_WAIT_S_MAX` at most."""
        while self.view is View.WAITING and not self._context.standing.is_exiting:
            await self._changed.wait()

    @property
    def hold_s(self) -> float:
        """For how much longer a read is held unless the load makes progress, or 0 if it must be served or fail now."""
        return max(0.0, self._hold_until - self._driver.now)

    @property
    def _hold_until(self) -> float:
        if self.view is not View.WAITING or self._context.standing.is_exiting:
            return -inf
        if self._peers.first_sync is FirstSync.DONE:  # it serves reads within `STRAGGLER_WAIT_S`, or after a load
            return inf
        return self._peers.progress_at + SYNC_WAIT_S

    async def wait_for_load(self) -> None:
        """Like `wait_readable`, but also return once the load has stalled, or if none begins."""
        while hold_s := self.hold_s:
            until = self._hold_until
            with trio.move_on_after(hold_s) as timeout:
                await self._changed.wait()
            if timeout.cancelled_caught and self._hold_until == until:
                return

    @property
    def lookup_wait_s(self) -> float:
        """For how long a lookup should wait before it fails, because a peer's facts are about to arrive."""
        return self._peers.lookup_wait_s(self._driver.now)

    async def wait_for_returned_peers(self) -> None:
        """Wait for the facts of the peers that have just returned. The caller's timeout is `lookup_wait_s`."""
        while self.lookup_wait_s:
            await self._changed.wait()

    async def wait_changed(self) -> None:
        """Wait until the view or the number of doubted peers changes."""
        await self._changed.wait()

    async def require_readable(self) -> None:
        """Wait until cluster-wide reads may be served.

        Raises:
            CatalogUnavailable: the node is shutting down.
        """
        await self.wait_readable()
        if not self.is_readable:
            raise CatalogUnavailable(self.unreadable_reason)

    def update(self, doubt: Doubt) -> bool:
        """Follow the `PeerTable`. If anything has changed that readers can see, wake them and return true."""
        view_before, trusted_before = self.view, self._trusted
        view = self.view = self._peers.view(self._driver.now)
        if view is View.COMPLETE and self.is_readable:
            self._trusted = None
        else:
            self._trusted = self.datacenters.trusted(self._driver.now, view, self._membership.get(self._context.own_id))
        self.list_guard.update(view)
        summary = self._summarize(doubt)
        if summary == self._reported:
            return False
        self._reported = summary
        _log_change(view_before, view)
        self._changed.set()
        self._changed = trio.Event()
        both = (trusted_before, self._trusted)
        self._on_change(lambda datacenter: all(trusted is None or datacenter in trusted for trusted in both))
        return True

    def _summarize(self, doubt: Doubt) -> tuple[object, ...]:
        peers = self._peers
        doubts = (peers.doubted_count, doubt, self._trusted, self.list_guard.is_failing)
        return self.view, peers.first_sync, peers.is_provisional, doubts, self._context.standing.is_exiting


def _log_change(before: View, view: View) -> None:
    if view is before:
        return
    if view is View.ISOLATED:
        _log.warning("%s: check its network, or force-leave the members that are gone for good", _REASONS[view])
    elif before is View.ISOLATED:
        _log.info("this node is no longer isolated")
    elif view is View.UNJOINED:
        _log.warning("no catalog sync yet: serving the local view until a member responds")
