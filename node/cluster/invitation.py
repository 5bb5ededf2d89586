"""Inviting a peer: the node at an address is brought into the cluster, and each invitation returns its result.

Any number of invitations, deletions and renamings of one peer may be under way. Their answers, and the state they
leave, are as if they had been made one after the other:

* Invitations of one gossip address wait in one queue, whatever name or HTTP address led to it.
* A peer counts as brought by the first invitation that claims its arrival (`Arrivals`), even if it was revoked again
  since. To all others it was a member already, if it was one while they ran.
* An invitation that was refused because the peer was revoked at that moment shakes hands once more, if this node has
  reinstated it meanwhile, or may do so now. The peer is reinstated on trial until it is a member (`Revoker.on_trial`).
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

import trio

from shoal.node.cluster.address_queue import QUEUE_LENGTH_MAX, AddressQueues, QueueFull
from shoal.node.cluster.arrivals import Arrivals
from shoal.node.cluster.attempt import Attempt, Dialler
from shoal.node.cluster.caller import Caller
from shoal.node.cluster.revoker import Revoker
from shoal.node.cluster.seeds import Resolve
from shoal.node.events.bus import EventBus
from shoal.node.storage.error import StoreError
from shoal.node.transport.driver import Driver
from shoal.protocol.address import PORT_MAX, Address, split_host_port
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Change, ChangeKind, PersistPresence
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record

ADDRESS_LENGTH_MAX = 300
"""Characters: a DNS name has 253 at most, a port five more."""
INVITE_LONGEST_S = 9.0
"""An invitation is answered within 10 s, whatever is at the address."""
HTTP_HEAD_START_S = 1.5
"""How long the address is tried as a gossip address before it is asked by HTTP as well."""
LISTED_LONGEST_S = 5.0
"""How long a peer may take from the handshake until it is on the list: it may need a higher incarnation first."""
HANDSHAKES_MAX = 16
"""Of one invitation with one address: each after the first follows a change of a revocation, and others may go on
with those without end."""


@dataclass(frozen=True, slots=True)
class Invitation:
    """The result of an invitation; `peer` is the new member, or the one that was a member already."""

    peer: MemberId | None = None
    was_member: bool = False
    refusal: Refusal | None = None
    reason: str = ""
    record: Record | None = field(default=None, compare=False)
    """The new member's record when it arrived: it may be gone again."""

    @property
    def is_conclusive(self) -> bool:
        """Whether a node was found there that speaks this protocol, whatever it answered."""
        return self.peer is not None or self.refusal is not None


@dataclass(slots=True)
class _Search:
    """One invitation under way: where it looks for the peer, and what it found."""

    text: str
    since: int
    gossip: Invitation | None = None
    http: Invitation | None = None
    error: InvalidRequest | StoreError | None = None
    dialled: set[Address] = field(default_factory=set)
    waits: set[Address] = field(default_factory=set)
    """Addresses in whose queues it waits, or waited until its time was up."""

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
        dialler: Dialler,
        resolve: Resolve,
        revoker: Revoker,
        event_log: EventBus,
        flush: Callable[[], Awaitable[None]],
    ) -> None:
        self._engine = driver.engine
        self._membership = driver.engine.membership
        self._caller = caller
        self._dialler = dialler
        self._resolve = resolve
        self._revoker = revoker
        self._event_log = event_log
        self._flush = flush
        self.arrivals = Arrivals()
        self._queues = AddressQueues()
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
            if search.error is not None:
                raise search.error
            found = search.found()
            if limit.cancelled_caught and (found is None or not found.is_conclusive):
                found = self._judge_unfinished(search) or _too_late(search)
            if found is not None and found.peer is not None:
                with trio.CancelScope(shield=True):
                    await self._flush()
        return found or Invitation(reason=f"{address} has no address")

    def _on_join(self, change: Change) -> None:
        if (member := self._membership.get(change.id)) is not None:
            self.arrivals.note(member.record)

    def _on_presence(self, effect: PersistPresence) -> None:
        if not effect.left:
            self.arrivals.note_return()

    # --- finding the peer -----------------------------------------------------------------------

    async def _find_peer(self, search: _Search) -> None:
        """Try an address as a gossip address, and if that is not conclusive, as an HTTP address."""
        try:
            found = await self._resolve(search.text)
        except InvalidRequest as error:
            search.gossip = Invitation(reason=str(error))
            return
        others = [address for address in found if not self._caller.is_own_address(address)]
        addresses = self._dialler.choose(others or found)  # a name may lead to this node, too
        gossip_tried = trio.Event()

        async def try_gossip() -> None:
            for address in addresses:
                self._dialler.note(address)
                search.gossip = await self._invite_at(search, address)
                if search.gossip.is_conclusive:
                    nursery.cancel_scope.cancel()
                    break
            gossip_tried.set()

        async def try_http() -> None:
            with trio.move_on_after(HTTP_HEAD_START_S):
                await gossip_tried.wait()
            gossip_address = await _ask_by_http(addresses)
            if gossip_address is not None:
                search.http = await self._invite_at(search, gossip_address)
                if search.http.is_conclusive:
                    nursery.cancel_scope.cancel()

        async def keep_error(try_: Callable[[], Awaitable[None]]) -> None:
            try:
                await try_()
            except (InvalidRequest, StoreError) as error:
                search.error = search.error or error
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(keep_error, try_gossip)
            nursery.start_soon(keep_error, try_http)

    # --- shaking hands --------------------------------------------------------------------------

    async def _invite_at(self, search: _Search, address: Address) -> Invitation:
        """Wait in the queue of a gossip address, then shake hands there until the result is clear."""
        search.waits.add(address)
        try:
            async with self._queues.wait(address):
                search.waits.discard(address)
                return await self._invite_in_turn(search, address)
        except QueueFull:
            search.waits.discard(address)
            return Invitation(reason=f"{address}: {QUEUE_LENGTH_MAX} invitations to this address are under way already")

    async def _invite_in_turn(self, search: _Search, address: Address) -> Invitation:
        search.dialled.add(address)
        attempt = await self._caller.invite(address)
        met = attempt.peer or attempt.met
        if attempt.is_self:
            return Invitation(self._membership.own_id, was_member=True)
        if met is None:
            return Invitation(refusal=attempt.refusal, reason=self._explain(address, attempt))
        async with self._revoker.on_trial(met):
            return await self._shake_until_clear(search.since, address, met, attempt)

    async def _shake_until_clear(self, since: int, address: Address, met: MemberId, attempt: Attempt) -> Invitation:
        """Judge an attempt, and repeat it as long as it was refused for a revocation that no longer holds."""
        revocations = self._membership.revocations
        tried = None
        for count in range(1, HANDSHAKES_MAX + 1):
            if (judged := self._judge(met, since, attempt)) is not None:
                return judged
            if attempt.refusal is not Refusal.REVOKED or count == HANDSHAKES_MAX:
                break
            if revocations.is_revoked(met):
                await self._revoker.reinstate_on_trial(met)
            elif revocations.get(met) is tried:  # nothing was changed here since: it is the peer that refuses
                break
            tried = revocations.get(met)
            attempt = await self._caller.invite(address)
        if attempt.peer is None:
            return Invitation(refusal=attempt.refusal, reason=self._explain(address, attempt))
        return await self._wait_listed(attempt.peer, since, attempt)

    async def _wait_listed(self, peer: MemberId, since: int, attempt: Attempt) -> Invitation:
        """Wait until a peer that shook hands is on the list, and return the result."""
        with trio.move_on_after(LISTED_LONGEST_S):
            while not self._membership.is_live(peer) and not self.arrivals.came(peer, since):
                await self._event_log.wait_above(self._event_log.index)
        judged = self._judge(peer, since, attempt)
        if judged is not None:
            return judged
        if self._engine.local.has_left and self._membership.is_live(peer):
            return self.unseated("this node was let in, and had to leave again")
        return self.unseated("it shook hands, but is no member")

    def _judge(self, peer: MemberId, since: int, attempt: Attempt) -> Invitation | None:
        """Return the result if the peer is or was a member during the invitation; None if it was not.

        A handshake that was refused brought no peer, unless the peer was revoked during it.
        """
        if self._engine.local.has_left:  # this node's list is an old one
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

    def _judge_unfinished(self, search: _Search) -> Invitation | None:
        """Return what is known of an invitation whose time is up: the peer may be on the list already."""
        for member in list(self._membership):
            if member.address in search.dialled and member.id != self._membership.own_id and member.is_live:
                return self._judge(member.id, search.since, Attempt())
        return None

    def _explain(self, address: Address, attempt: Attempt) -> str:
        """Return why an invited node is no member; a missing key is missing there, not here."""
        if attempt.refusal is not Refusal.UNKNOWN_KEY:
            return attempt.reason
        if self._membership.revocations.is_revoked(self._membership.own_id):  # the key may have been changed since
            return f"{address} does not hold this node's key, and this node was revoked: invite this one at a member"
        return (
            f"{address} does not hold this cluster's key: start it with a copy of this agent's `cluster.key` "
            "(`shoal agent --key-file FILE`), and invite it again; or what answers there is no member"
        )

    def unseated(self, reason: str) -> Invitation:
        """Return the refusal of a peer that shook hands, and got no seat on the list."""
        if self._membership.admission.is_full:
            return Invitation(refusal=Refusal.NODE_LIMIT, reason=f"{reason}: another took the license's last seat")
        return Invitation(reason=reason)


async def _ask_by_http(addresses: Sequence[Address]) -> Address | None:
    """Return the gossip address that a node reports by HTTP; None if no node answers HTTP there."""
    from shoal.node.cluster.identity_lookup import (  # not imported by a node without HTTP
        LookupFailed,
        look_up_gossip_address,
    )

    for address in addresses:
        try:
            return await look_up_gossip_address(address)
        except LookupFailed:
            continue
    return None


def _too_late(search: _Search) -> Invitation:
    if search.waits:
        reason = f"{search.text}: other invitations to this address took all of {INVITE_LONGEST_S:g} s; ask again"
    else:
        reason = f"{search.text} did not answer within {INVITE_LONGEST_S:g} s"
    return Invitation(reason=reason)


def _check_address(text: str) -> None:
    """Refuse an address at which no node can listen, before it is resolved or repeated in a sentence."""
    if len(text) > ADDRESS_LENGTH_MAX:
        raise InvalidRequest(f"an address of {len(text)} characters, at most {ADDRESS_LENGTH_MAX}")
    if text != text.strip():  # a person may type them elsewhere; here a program must be exact
        raise InvalidRequest(f"{text!r} is not host:port: there are blanks around it")
    try:
        host, port = split_host_port(text)
    except ValueError as error:
        raise InvalidRequest(str(error)) from None
    if not host.isprintable():
        raise InvalidRequest(f"{text!r} is not host:port")
    if not 0 < port <= PORT_MAX:
        raise InvalidRequest(f"{text!r} has no port to dial: give 1 to {PORT_MAX}")
