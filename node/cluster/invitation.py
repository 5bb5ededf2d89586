"""Invitations: this node dials a peer and brings it into the cluster.

Concurrent invitations, deletions and renames of one peer are serializable: their results and the final state match some
sequential order.

* Invitations to one gossip address share a FIFO queue, whichever name or HTTP address led there.
* The first invitation to claim a peer's arrival (`Arrivals`) reports that it brought the peer, even if the peer has
  been revoked again since. The others report that it was already a member.
* A handshake that failed because the peer was revoked is retried if this node has reinstated the peer since, or is
  allowed to. The reinstatement is provisional until the peer joins (`Revoker.on_trial`).
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from weakref import WeakValueDictionary

import msgspec
import trio

from shoal.node.cluster.arrivals import Arrivals
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import Caller, Dialer
from shoal.node.cluster.revoker import Revoker
from shoal.node.events.bus import EventBus
from shoal.node.storage.error import StoreError
from shoal.node.transport.driver import Driver
from shoal.protocol.address import PORT_MAX, Address, split_host_port
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Change, ChangeKind, PersistPresence
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record
lazy from shoal.node.cluster.identity_lookup import look_up_gossip_address  # not imported by a node without HTTP

ADDRESS_LENGTH_MAX = 300
"""Characters: enough for the longest DNS name and a port."""
INVITE_LONGEST_S = 9.0
"""Keeps every invitation within the documented 10 s."""
HTTP_HEAD_START_S = 1.5
"""How long to try the address as a gossip address before also trying it over HTTP."""
LISTED_LONGEST_S = 5.0
"""How long to wait after the handshake for the peer to be listed. It may first have to raise its incarnation."""
QUEUE_LENGTH_MAX = 64
"""Concurrent invitations per address. If handshakes are slow, any more would time out in the queue."""
HANDSHAKES_MAX = 16
"""Per invitation and address. Each retry follows a change to a revocation, which others could repeat forever."""


@dataclass(frozen=True, slots=True)
class Invitation:
    """The result of an invitation. `peer` is set if the peer is now a member, or already was."""

    peer: MemberId | None = None
    was_member: bool = False
    refusal: Refusal | None = None
    reason: str = ""
    record: Record | None = field(default=None, compare=False)
    """The peer's record when it joined. It may have left since."""

    @property
    def is_conclusive(self) -> bool:
        """Whether a Shoal node responded, even with a rejection."""
        return self.peer is not None or self.refusal is not None


class _Search(msgspec.Struct):
    """The state of one invitation, which tries its address both for gossip and over HTTP."""

    text: str
    since: int
    gossip: Invitation | None = None
    http: Invitation | None = None
    dialed: set[Address] = msgspec.field(default_factory=set)
    waits: set[Address] = msgspec.field(default_factory=set)
    """Addresses for which it is still queued."""

    def found(self) -> Invitation | None:
        """Return the more conclusive result."""
        if self.gossip is not None and self.gossip.is_conclusive:
            return self.gossip
        return self.http or self.gossip


class Inviter:
    """Brings peers into the cluster through this node."""

    def __init__(
        self,
        driver: Driver,
        caller: Caller,
        dialer: Dialer,
        revoker: Revoker,
        event_log: EventBus,
        flush: Callable[[], Awaitable[None]],
    ) -> None:
        self._engine = driver.engine
        self._membership = driver.engine.membership
        self._caller = caller
        self._dialer = dialer
        self._revoker = revoker
        self._event_log = event_log
        self._flush = flush
        self.arrivals = Arrivals()
        self._queues: WeakValueDictionary[Address, trio.Lock] = WeakValueDictionary()
        event_log.subscribe(self._on_join, ChangeKind.JOIN)
        driver.subscribe(self._on_presence, PersistPresence)

    async def invite(self, address: str) -> Invitation:
        """Bring the peer at a gossip or HTTP address into the cluster, within 10 s.

        A revoked one is reinstated for it, and revoked again if the invitation fails.

        Raises:
            InvalidRequest: not host:port.
            OperatorKeyRequired: the peer is revoked, and only the operator's key can reinstate it.
            NotActive: the peer is revoked, and this node has left.
            StoreError: the disk is full or failing.
        """
        _check_address(address)
        with self.arrivals.watch() as since:
            search = _Search(address, since)
            with trio.move_on_after(INVITE_LONGEST_S) as limit:
                await self._find_peer(search)
            found = search.found()
            if limit.cancelled_caught and (found is None or not found.is_conclusive):
                found = self._result_at_timeout(search) or _too_late(search)
            if found is not None and found.peer is not None:
                with trio.CancelScope(shield=True):
                    await self._flush()
        return found or Invitation(reason=f"{address} did not resolve to any address")

    def _on_join(self, change: Change) -> None:
        if (member := self._membership.get(change.id)) is not None:
            self.arrivals.record(member.record)

    def _on_presence(self, effect: PersistPresence) -> None:
        if not effect.left:
            self.arrivals.record_return()

    # --- finding the peer -----------------------------------------------------------------------

    async def _find_peer(self, search: _Search) -> None:
        """Try an address as a gossip address, and if that is not conclusive, as an HTTP address."""
        try:
            found = await self._dialer.resolve(search.text)
        except InvalidRequest as error:
            search.gossip = Invitation(reason=str(error))
            return
        others = [address for address in found if not self._caller.is_own_address(address)]
        addresses = self._dialer.choose(others or found)  # a name may lead to this node, too
        gossip_tried = trio.Event()

        async def try_gossip() -> None:
            for address in addresses:
                self._dialer.record_attempt(address)
                search.gossip = await self._invite_at(search, address)
                if search.gossip.is_conclusive:
                    nursery.cancel_scope.cancel()
                    break
            gossip_tried.set()

        async def try_http() -> None:
            with trio.move_on_after(HTTP_HEAD_START_S):
                await gossip_tried.wait()
            gossip_address = await _look_up_over_http(addresses)
            if gossip_address is not None:
                search.http = await self._invite_at(search, gossip_address)
                if search.http.is_conclusive:
                    nursery.cancel_scope.cancel()

        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(try_gossip)
                nursery.start_soon(try_http)
        except BaseExceptionGroup as group:
            raise next(
                (one for one in group.exceptions if isinstance(one, InvalidRequest | StoreError)), group
            ) from None

    # --- handshakes -----------------------------------------------------------------------------

    async def _invite_at(self, search: _Search, address: Address) -> Invitation:
        """Queue for a gossip address, then invite the node there."""
        queue = self._queues.setdefault(address, trio.Lock())
        if queue.statistics().tasks_waiting + queue.locked() >= QUEUE_LENGTH_MAX:
            return Invitation(
                reason=f"{address}: {QUEUE_LENGTH_MAX} invitations to this address are already in progress"
            )
        search.waits.add(address)
        async with queue:
            search.waits.discard(address)
            return await self._handshake(search, address)

    async def _handshake(self, search: _Search, address: Address) -> Invitation:
        search.dialed.add(address)
        attempt = await self._caller.invite(address)
        met = attempt.peer or attempt.met
        if attempt.is_self:
            return Invitation(self._membership.own_id, was_member=True)
        if met is None:
            return Invitation(refusal=attempt.refusal, reason=self._explain(address, attempt))
        async with self._revoker.on_trial(met):
            return await self._retry_while_revoked(search.since, address, met, attempt)

    async def _retry_while_revoked(self, since: int, address: Address, met: MemberId, attempt: Attempt) -> Invitation:
        """Repeat the handshake for as long as it fails on a revocation that we have lifted or can lift."""
        revocations = self._membership.revocations
        tried = None
        for count in range(1, HANDSHAKES_MAX + 1):
            if (result := self._result(met, since, attempt)) is not None:
                return result
            if attempt.refusal is not Refusal.REVOKED or count == HANDSHAKES_MAX:
                break
            if revocations.is_revoked(met):
                await self._revoker.reinstate_on_trial(met)
            elif revocations.get(met) is tried:  # nothing changed here, so it is the peer that rejects us
                break
            tried = revocations.get(met)
            attempt = await self._caller.invite(address)
        if attempt.peer is None:
            return Invitation(refusal=attempt.refusal, reason=self._explain(address, attempt))
        return await self._wait_listed(attempt.peer, since, attempt)

    async def _wait_listed(self, peer: MemberId, since: int, attempt: Attempt) -> Invitation:
        """Wait for a peer to be listed after a successful handshake."""
        with trio.move_on_after(LISTED_LONGEST_S):
            while not self._membership.is_live(peer) and not self.arrivals.came(peer, since):
                await self._event_log.wait_above(self._event_log.index)
        result = self._result(peer, since, attempt)
        if result is not None:
            return result
        if self._engine.standing.has_left and self._membership.is_live(peer):
            return self.unseated("this node was admitted but then had to leave")
        return self.unseated("the peer completed the handshake but did not become a member")

    def _result(self, peer: MemberId, since: int, attempt: Attempt) -> Invitation | None:
        """Return the result if the peer was a member at any point during the invitation, otherwise None.

        A rejected handshake cannot have brought the peer, unless the peer was revoked in the middle of it.
        """
        if self._engine.standing.has_left:  # our member list is stale
            return None
        member = self._membership.get(peer)
        is_live = member is not None and member.is_live
        came = self.arrivals.came(peer, since)
        may_have_brought = (is_live or came) and attempt.refusal in (None, Refusal.REVOKED)
        if may_have_brought and self.arrivals.claim(peer, since):
            self._revoker.end_trial(peer)
            record = member.record if member is not None and is_live else self.arrivals.find(peer)
            return Invitation(peer, record=record)
        return Invitation(peer, was_member=True) if is_live or attempt.was_live or came else None

    def _result_at_timeout(self, search: _Search) -> Invitation | None:
        """Return the result for a peer that was listed although the invitation timed out."""
        for member in list(self._membership):
            if member.address in search.dialed and member.id != self._membership.own_id and member.is_live:
                return self._result(member.id, search.since, Attempt())
        return None

    def _explain(self, address: Address, attempt: Attempt) -> str:
        """Explain a failed attempt from the point of view of the inviting side."""
        if attempt.refusal is not Refusal.UNKNOWN_KEY:
            return attempt.reason
        if self._membership.revocations.is_revoked(self._membership.own_id):  # the key may have been changed since
            return (
                f"{address} does not have this node's key, and this node was revoked: "
                "invite this node from a current member"
            )
        return (
            f"{address} does not have this cluster's key, or is not a Shoal node: "
            "start it with a copy of this agent's `cluster.key` (`shoal agent --key-file FILE`), and invite it again"
        )

    def unseated(self, reason: str) -> Invitation:
        """Return the result for a peer that completed the handshake but did not stay a member."""
        if self._membership.admission.is_full:
            return Invitation(refusal=Refusal.NODE_LIMIT, reason=f"{reason}: another node took the license's last seat")
        return Invitation(reason=reason)


async def _look_up_over_http(addresses: Sequence[Address]) -> Address | None:
    """Return the gossip address that a node reports by HTTP; None if no node answers HTTP there."""
    for address in addresses:
        if found := await look_up_gossip_address(address):
            return found
    return None


def _too_late(search: _Search) -> Invitation:
    if search.waits:
        reason = (
            f"{search.text}: timed out after {INVITE_LONGEST_S:g} s behind other invitations to this address; try again"
        )
    else:
        reason = f"{search.text} did not respond within {INVITE_LONGEST_S:g} s"
    return Invitation(reason=reason)


def _check_address(text: str) -> None:
    """Reject a malformed address before it is resolved or quoted in a message."""
    if len(text) > ADDRESS_LENGTH_MAX:
        raise InvalidRequest(f"the address is too long: {len(text)} characters (the limit is {ADDRESS_LENGTH_MAX})")
    if text != text.strip():  # a person may type them elsewhere; here a program must be exact
        raise InvalidRequest(f"{text!r} is not host:port: it has leading or trailing whitespace")
    try:
        _, port = split_host_port(text)
    except ValueError as error:
        raise InvalidRequest(str(error)) from None
    if not port:
        raise InvalidRequest(f"{text!r} needs a port from 1 to {PORT_MAX}")
