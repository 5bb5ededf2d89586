"""Feeds the `PeerTable` from the engine, and tells every front end what it may serve.

The catalog lives in memory, so a node starts with its own services only. A load balancer that read it then would drop
every other route. Front ends therefore serve cluster-wide reads only while `is_readable`. While `cut_off_reason` is
set, they serve what they have, and return an error in place of an empty result.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import Final

import trio

from shoal.node.runtime.host import wall_time
from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.view.member_list import MemberList
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.suspicion import host_timeout_s
from shoal.protocol.swim.effects import Changed, ChangeKind, Synced
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import AWAITED, LIVE, SILENT, STRAGGLER_WAIT_S, FirstSync, Input, View
from shoal.protocol.swim.values.evidence import PathResult, dial_result
from shoal.protocol.ulid import MemberId, ulid_time_ms

SPREAD_S: Final = 1.0
"""How long a member's facts take to follow its record through the cluster."""
ESTABLISHED_S: Final = 60.0
"""How much older than this node's doubt an unfamiliar peer's identity must be to settle it."""
IN_DOUBT_KEY: Final = b"i"
"""The fact that tells peers not to take this node's view as complete. Its metadata counts the node's other facts."""

NOT_SYNCED: Final = "this node has not synced its catalog with the cluster yet"
STOPPING: Final = "this node is leaving its cluster and shutting down"
_CUT_OFF: Final = {
    View.UNJOINED: NOT_SYNCED,
    View.PARTIAL: "this node may be cut off from its cluster",
    View.ISOLATED: "this node is isolated from its cluster",
}

_log = logging.getLogger("shoal.catalog")


class CatalogUnavailable(TimeoutError):
    """The catalog cannot be read now; the message says why."""


class Completeness:
    """The node's `View`. It is complete until `start`. `on_change` is called when it or the doubted peers change."""

    def __init__(self, driver: Driver, members: MemberList, on_change: Callable[[], None]) -> None:
        self.view = View.COMPLETE
        self._driver = driver
        self._context = driver.engine.context
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._members = members
        self._on_change = on_change
        self._reported = (self.view, 0, False)
        self._is_stopping = False
        self._changed = trio.Event()
        self._timer = trio.CancelScope()
        driver.subscribe(self._on_changed, Changed)
        driver.subscribe(self._on_members_changed, MembersChanged)
        driver.subscribe(lambda effect: self.handle_synced(effect.peer), Synced)

    @property
    def is_readable(self) -> bool:
        """Whether cluster-wide reads may be served."""
        return not self.unreadable_reason

    @property
    def is_partial(self) -> bool:
        """Whether the catalog may lack whole nodes."""
        return self.view is not View.COMPLETE or self._is_stopping

    @property
    def is_isolated(self) -> bool:
        """Whether this node is probably cut off from its cluster."""
        return self.view is View.ISOLATED

    @property
    def cut_off_reason(self) -> str:
        """Why an empty result must be reported as an error; empty if it can be trusted."""
        return _CUT_OFF.get(self.view, "")

    @property
    def unreadable_reason(self) -> str:
        """Why cluster-wide reads fail now; empty if they do not."""
        return STOPPING if self._is_stopping else NOT_SYNCED if self.view is View.WAITING else ""

    @property
    def unready_reason(self) -> str:
        """Why clients should be sent elsewhere. Isolation is no reason, since the clients may be cut off too."""
        peers = self._peers
        is_joining = peers.first_sync is FirstSync.JOINING and self._membership.live_count > 1
        has_everyone = peers.first_sync is FirstSync.DONE and all(map(self._membership.is_live, peers.ids(AWAITED)))
        if self.view is View.WAITING and (is_joining or has_everyone) and not self._is_stopping:
            return ""  # the remaining facts are on their way, and reads wait for them
        awaited = filter(None, map(self._membership.get, peers.ids(AWAITED)))
        unsynced = [one for one in awaited if one.first_seen > peers.doubted_since - SPREAD_S]
        is_behind = is_joining or (unsynced and len(unsynced) >= len(peers.ids(LIVE)))
        return self.unreadable_reason or (NOT_SYNCED if is_behind else "")

    def missing(self) -> list[MemberId]:
        """Return the peers in doubt."""
        return self._peers.ids(AWAITED, SILENT)

    def is_unconfirmed(self, id: MemberId) -> bool:
        """Return whether a member may only seem failed, because this node is cut off or has not synced yet."""
        return self._peers.is_doubted(id) or (self.view is View.WAITING and self._membership.get(id) is None)

    async def wait_readable(self) -> None:
        """Wait while the node waits for its first sync, which takes `GIVE_UP_S` at most."""
        while self.view is View.WAITING and not self._is_stopping:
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

    # --- inputs ---------------------------------------------------------------------------------

    def start(self, first_sync: FirstSync) -> None:
        """Change what the node expects: it is about to join a cluster, or is alone by design."""
        self._peers.start(self._driver.now, {}, first_sync)
        self._on_members_changed(MembersChanged(None))

    def stop(self) -> None:
        """Fail all reads from now on, because the leave before an exit empties the catalog."""
        self._is_stopping = True
        self._update()

    def _on_changed(self, effect: Changed) -> None:
        change, now = effect.change, self._driver.now
        if change.kind is not ChangeKind.FAILED or (member := self._membership.get(change.id)) is None:
            return
        if member.record.stop_grace_s or (change.evidence and dial_result(change.evidence.paths) is PathResult.REFUSED):
            self._peers.apply(now, Input.ENDED, [member.id])
        else:
            is_witnessed = self._context.answered_at > max(member.gone_at, member.first_seen)
            self._peers.handle_timeout(now, member.id, is_witnessed=is_witnessed)

    def _on_members_changed(self, effect: MembersChanged) -> None:
        now, ids = self._driver.now, self._members.follow(effect.ids)
        for id in ids:
            member = self._membership.get(id)
            if member is not None and member.serf_status is Status.ALIVE:
                self._peers.apply(now, Input.APPEARED if self._has_lost_facts(member) else Input.JOINED, [id])
            elif not self._members.is_remembered(id) and (member is None or member.serf_status is Status.LEFT):
                self._peers.apply(now, Input.ENDED, [id])
        self._members.store(ids)
        self._update()

    def _has_lost_facts(self, member: Member) -> bool:
        """Return whether only a sync can bring a member's facts. A process gossips them once, when it starts."""
        if self._peers.first_sync is not FirstSync.DONE:
            return self._peers.first_sync is FirstSync.RESTARTED
        if member.record_at != member.first_seen:  # it has been listed all along
            return False
        contact = self._context.book.get(member.id)
        was_member = (contact is not None and contact.member_s > 0) or self._members.known_since(member.id) == -inf
        if wall_time() - member.record.begun / 1_000 < STRAGGLER_WAIT_S:
            return was_member and not self._peers.ids(LIVE)  # no third member would relay them
        # This node may have joined through a peer that had not found all members yet.
        return was_member or self._driver.now - self._peers.doubted_since < STRAGGLER_WAIT_S

    def handle_synced(self, peer: MemberId) -> None:
        """Record that this node holds every fact that a peer held."""
        if (source := self._membership.get(peer)) is None or not source.is_live:  # if it left, it knows nobody else
            return
        self._driver.perform([])  # the members that the sync brought come first
        now, is_complete = self._driver.now, self._is_complete(peer)
        if self._peers.first_sync is FirstSync.JOINING and not is_complete:  # the peer may lack their facts too
            self._peers.apply(now, Input.STARTED, self._peers.ids(LIVE))
        awaited = filter(None, map(self._membership.get, self._peers.ids(AWAITED)))
        delivered = [one.id for one in awaited if one.serf_status is Status.ALIVE and self._has_delivered(source, one)]
        self._weigh_reports(now, is_peer_complete=is_complete)
        self._peers.handle_synced(now, delivered, is_peer_complete=is_complete and self._predates_doubt(peer))
        self._members.drop_removed(filter(self._is_complete, self._peers.ids(LIVE)))
        self._update()

    def _has_delivered(self, peer: Member, member: Member) -> bool:
        """Return whether a sync with a peer has brought the facts of a member."""
        count, announced = self._count_facts(member.id), self._membership.facts.get(member.id, IN_DOUBT_KEY)
        if member.id == peer.id or (announced and announced.metadata and count >= int.from_bytes(announced.metadata)):
            return True
        if self._driver.now - max(member.first_seen, peer.first_seen) >= SPREAD_S:
            return self._is_complete(peer.id)
        # The peer's doubt may have ended during the sync, or it may have only just learned of the member.
        doubt = self._membership.facts.get(peer.id, IN_DOUBT_KEY)
        since_ms = peer.record.begun if doubt is None else doubt.version
        was_complete = self._is_complete(peer.id) and wall_time() - since_ms / 1_000 >= SPREAD_S
        return was_complete and (self._peers.first_sync is not FirstSync.DONE or count > 0)

    def _count_facts(self, id: MemberId) -> int:
        return sum(bool(fact.value) for key, fact in self._membership.facts.of(id).items() if key != IN_DOUBT_KEY)

    def _weigh_reports(self, now: float, *, is_peer_complete: bool) -> None:
        """Handle the members that arrived accused. That is no verdict if it is recent, or if the peer is in doubt."""
        timeout_s = host_timeout_s(self._context.settings)
        is_joining = self._peers.first_sync is FirstSync.JOINING
        for member in self._membership if is_joining else filter(None, map(self._membership.get, self.missing())):
            if member.listed_accused_incarnation == member.incarnation and member.serf_status is Status.FAILED:
                is_verdict = is_peer_complete and now - member.gone_at >= timeout_s
                self._peers.apply(now, Input.ENDED if is_verdict else Input.REPORTED, [member.id])

    def _is_complete(self, peer: MemberId) -> bool:
        fact = self._membership.facts.get(peer, IN_DOUBT_KEY)
        return fact is None or not fact.value

    def _predates_doubt(self, peer: MemberId) -> bool:
        """Return False if a peer may have joined through this node, and so may never have heard of the others."""
        created_at = self._driver.now - (wall_time() - ulid_time_ms(peer) / 1_000)
        return min(self._members.known_since(peer), created_at + ESTABLISHED_S) < self._peers.doubted_since

    # --- results --------------------------------------------------------------------------------

    async def run(self) -> None:
        """Serve the timeouts until canceled, and then queue whatever is not stored yet."""
        try:
            while True:
                self._timer = trio.CancelScope()
                self.advance()
                with self._timer:
                    await trio.sleep_forever()
        finally:
            self._members.flush()

    def advance(self) -> None:
        """Do what is due."""
        self._members.advance()
        self._update()

    def _update(self) -> None:
        now, before = self._driver.now, self.view
        self.view = view = self._peers.view(now)
        if (current := (view, self._peers.doubted_count, self._is_stopping)) != self._reported:
            self._reported = current
            _log_change(before, view)
            self._members.store_settled()
            self._changed.set()
            self._changed = trio.Event()
            self._on_change()
            own_id, is_in_doubt = self._context.own_id, self._peers.doubted_count > 0
            if is_in_doubt == self._is_complete(own_id):
                with suppress(InvalidRequest):  # the quota of facts is used up
                    count = self._count_facts(own_id).to_bytes(4)
                    self._driver.publish(IN_DOUBT_KEY, b"\x01" if is_in_doubt else None, count)
        self._timer.deadline = min(self._peers.next_deadline(now), self._members.next_deadline)


def _log_change(before: View, view: View) -> None:
    if view is before:
        return
    if view is View.ISOLATED:
        _log.warning("%s: check its network, or force-leave the members that are gone for good", _CUT_OFF[view])
    elif before is View.ISOLATED:
        _log.info("this node is no longer isolated")
    elif view is View.UNJOINED:
        _log.warning("no catalog sync yet: serving the local view until a member responds")
