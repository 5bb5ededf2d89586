"""The engine: every input goes in here, with the time; the effects that it has come out, in order.

Inputs are synchronous methods that take `now` (seconds, monotonic, never less than before) and return a list of
effects. `next_deadline()` returns when `handle_timer` has to be called. Equal inputs and `rng` have equal effects.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from random import Random
from types import MappingProxyType

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim import lifecycle
from shoal.protocol.swim.components import Components
from shoal.protocol.swim.context import Sign
from shoal.protocol.swim.dispatch import with_one_question
from shoal.protocol.swim.effects import ChangeKind, Contact, Effect, StreamClose
from shoal.protocol.swim.gossip.gossiper import Room
from shoal.protocol.swim.member_events import MemberEvent, Reactions
from shoal.protocol.swim.members.address_proof import Credit
from shoal.protocol.swim.members.admission import Terms
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.own_record import Profile
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import KeyChange, KeyStep
from shoal.protocol.wire.message import Claim, Packet, StreamMessage
from shoal.protocol.wire.statement import Record, Revocation


class Engine(Components):
    """The SWIM state machine of one node. Routes each input to the component that owns it."""

    def __init__(
        self,
        profile: Profile,
        settings: Settings,
        *,
        incarnation: int,
        sign: Sign,
        rng: Random,
        room: Room | None = None,
        shared_view: SharedView = EMPTY_VIEW,
        credit: Credit | None = None,
    ) -> None:
        """Make a node that is alone, or begins with a shared view; `incarnation` comes from `first_incarnation`.

        Raises:
            InvalidRequest: the profile does not make a record, or the settings do not admit the members of the view.
        """
        super().__init__(
            profile, settings, incarnation=incarnation, sign=sign, rng=rng, publish=self._publish,
            capacity=room, credit=credit, shared_view=shared_view,
        )  # fmt: skip
        self.next_deadline = self.context.timers.next_at
        """Returns when `handle_timer` is next needed; None while nothing is pending."""
        self.reactions = self._build_reactions()
        self._timers = self._build_timers()

    def _build_reactions(self) -> Reactions:
        """Return what follows from each member event, in order."""
        return {
            MemberEvent.ALIVE: (
                self.reconnector.handle_alive,
                self.prober.watch,
                self.streams.handle_alive,
                self.seat_conflict.handle_alive,
            ),
            MemberEvent.SUSPECTED: (self.corroborator.begin,),
            MemberEvent.FAILED: (self.reaper.handle_failed,),
            MemberEvent.UNREACHABLE: (self.reconnector.handle_failed,),
            MemberEvent.LEFT: (self.reconnector.forget,),
            MemberEvent.REVOKED: (self.streams.close_with, self.reconnector.forget),
            MemberEvent.REMOVED: (self.reaper.forget_peer_state,),
            MemberEvent.LONG_LIVED: (self.reconnector.handle_long_lived,),
            MemberEvent.SEATS_CHANGED: (self.seat_conflict.settle,),
            MemberEvent.SELF_REVOKED: (self.leave_sequence.handle_revoked,),
            MemberEvent.SELF_INVITED: (self._rejoin,),
        }

    def _build_timers(self) -> dict[Timer, Callable[..., None]]:
        """Return who serves each timer. It gets the time, and the member or ping that the timer is about, if any."""
        return {
            Timer.PING: self.pinger.handle_timer,
            Timer.SUSPICION: self.suspicions.handle_timer,
            Timer.CORROBORATION: self.corroborator.handle_timer,
            Timer.RELAYED_ACK: self.relayed_acks.handle_timer,
            Timer.REAP: self.reaper.handle_timer,
            Timer.PROBE: self.prober.handle_timer,
            Timer.PROBE_TIMEOUT: self.prober.handle_timeout,
            Timer.GOSSIP: self.gossip.handle_timer,
            Timer.SYNC: self.streams.handle_sync_timer,
            Timer.RETRY: self.reconnector.handle_timer,
            Timer.CHECK: self.suspicions.handle_check_timer,
            Timer.REFUTATION: self.local.handle_timer,
            Timer.WATERMARK: self.facts.handle_timer,
            Timer.ID_IN_USE: self.streams.id_refusal.handle_timer,
            Timer.LEAVE: self.leave_sequence.handle_timer,
        }

    def _publish(self, now: float, event: MemberEvent, id: MemberId) -> None:
        for react in self.reactions[event]:
            react(now, id)

    def check_stall(self, now: float) -> None:
        """Notice a stall of this process, at the head of every input; after a long one the probe begins anew."""
        due = self.context.timers.next_at()
        if due is not None and due <= now and self.stall_detector.check(now, due):
            self.prober.begin_anew(now)

    # --- lifecycle ------------------------------------------------------------------------------

    def start(
        self,
        now: float,
        contacts: Sequence[Contact] = (),
        *,
        left: bool = False,
        stays_out: bool = False,
        revocations: Sequence[Revocation] = (),
        former_members: Mapping[MemberId, float] = MappingProxyType({}),
    ) -> list[Effect]:
        """Enter the list alive, and try the members that this node knew before.

        Args:
            left: it had left: it does not contact former members until it joins, or another joins through it.
            stays_out: it begins as one that has left, until it joins; as does one that is revoked.
            revocations: those that it knew, verified.
            former_members: which of their subjects were on this node's list, and for how many seconds.
        """
        for revocation in revocations:
            self.membership.restore_revocation(revocation, former_members.get(revocation.subject))
        lifecycle.start(self, now, contacts, left=left, stays_out=stays_out)
        return self.context.drain()

    def join(self, now: float, address: Address) -> tuple[int, list[Effect]]:
        """Join through the node at an address; JoinEnded with the returned number follows.

        A node that had left returns, and may find others by its contacts; a revoked one returns once hands are shaken.
        """
        self.check_stall(now)
        if self.local.has_left and not self.membership.revocations.is_revoked(self.context.own_id):
            lifecycle.rejoin(self, now)
        self.reconnector.stop_waiting(now)
        return self.streams.dial_join(address), self.context.drain()

    def invite(self, now: float, address: Address) -> tuple[int, list[Effect]]:
        """Invite the node at an address to be a member; JoinEnded with the returned number follows.

        One that has left returns for it, and so does this node, once hands are shaken.
        """
        self.check_stall(now)
        return self.streams.dial_join(address, Purpose.INVITE), self.context.drain()

    def _rejoin(self, now: float, id: MemberId) -> None:
        del id
        lifecycle.rejoin(self, now)

    def leave(self, now: float) -> list[Effect]:
        """Leave the cluster; LeaveEnded follows within 5 s. The process may stay, and join again."""
        self.check_stall(now)
        self.streams.cancel_joins(now)
        self.leave_sequence.begin(now)
        return self.context.drain()

    # --- local changes --------------------------------------------------------------------------

    def sign_revocation(self, id: MemberId, unix_ms: int, *, revoked: bool) -> bytes:
        """Return this node's signed revocation of an id, or its reinstatement; `merge_revocation` puts it into effect.

        Raises:
            InvalidRequest: the id is this node's own, or nothing can follow what is held.
        """
        return self.local.sign_revocation(id, self.membership.revocations.next_version(id, unix_ms), revoked=revoked)

    def merge_revocation(self, now: float, revocation: Revocation) -> list[Effect]:
        """Merge and broadcast a verified revocation, this node's own or one signed with the operator's key."""
        self.check_stall(now)
        self.keys.record_own_revocation(now, revocation)
        self.updates.accept(now, self.context.own_id, Claim(revocation))
        self.updates.pop_replies()
        return self.context.drain()

    def put_fact(
        self, now: float, unix_ms: int, key: bytes, value: bytes | None, metadata: bytes = b""
    ) -> list[Effect]:
        """Publish a fact under a key, or, with None, remove it.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        self.check_stall(now)
        self.facts.put(now, unix_ms, key, value, metadata)
        return self.context.drain()

    def change_terms(self, terms: Terms) -> None:
        """Go by other terms of the same license from now on."""
        self.membership.admission.change_terms(terms)

    def check_tags(self, set_: dict[str, str], delete: tuple[str, ...]) -> None:
        """Check whether `set_tags` would take these; changes nothing.

        Raises:
            InvalidRequest: out of bounds.
        """
        self.local.check(self.local.retagged(set_, delete))

    def set_tags(self, now: float, set_: dict[str, str], delete: tuple[str, ...]) -> list[Effect]:
        """Change this node's tags, for all to see.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        self.check_stall(now)
        self._update(now, self.local.retagged(set_, delete))
        return self.context.drain()

    def set_display_name(self, now: float, display_name: str) -> list[Effect]:
        """Change this node's display name, for all to see.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        self.check_stall(now)
        self._update(now, self.local.renamed(display_name))
        return self.context.drain()

    def set_address(self, now: float, address: Address) -> list[Effect]:
        """Publish another address of this node; it is the same process.

        Raises:
            InvalidRequest: the record has no room for it; nothing changed.
        """
        self.check_stall(now)
        self._update(now, replace(self.local.profile, address=address))
        self.local.announce(now)  # peers reply to the old address until they have the new record
        return self.context.drain()

    def _update(self, now: float, profile: Profile) -> None:
        if profile != self.local.profile:
            self.local.update(now, profile)
            self.context.change(now, ChangeKind.UPDATE, self.own_member, by=self.context.own_id)

    def force_leave(self, now: float, id: MemberId, *, prune: bool) -> list[Effect]:
        """Sign that a failed member is left, or gone; an alive one refutes it and stays."""
        self.check_stall(now)
        member = self.context.membership.get(id)
        if member is not None and id != self.context.own_id:
            self.updates.accept(now, self.context.own_id, self.suspicions.evict(now, member, prune=prune))
        return self.context.drain()

    def spread_key_change(self, now: float, change: KeyChange) -> list[Effect]:
        """Spread a change of keys by gossip, unless it holds the key itself: that one is sent to each member."""
        self.check_stall(now)
        if change.step is not KeyStep.ADD:
            self.gossip.broadcast(now, Claim(change))
        return self.context.drain()

    def send_keys(self, now: float, id: MemberId) -> list[Effect]:
        """Send a member the keys that it may have and has not shown, and ask which ones it holds."""
        self.check_stall(now)
        self.keys.send_to(now, id)
        return self.context.drain()

    # --- datagrams ------------------------------------------------------------------------------

    def handle_packet(self, now: float, sender: MemberId, packet: Packet) -> list[Effect]:
        """Handle one authenticated datagram; its claims are verified."""
        context = self.context
        self.check_stall(now)
        if packet.claims:
            self.updates.accept_gossip(now, sender, packet.claims)
        for message in with_one_question(packet.messages) if len(packet.messages) > 1 else packet.messages:
            self.dispatcher.handle(now, sender, message)
        if replies := self.updates.pop_replies():
            self.gossip.send(now, sender, (), replies, piggyback=False)
        return context.drain()

    def handle_introduced(
        self, now: float, sender: MemberId, packet: Packet, introduction: Record | None, newest_key_id: bytes = b""
    ) -> list[Effect]:
        """Handle a packet that came with the sender's own record, which is merged first.

        While another process may run with that identity the packet is ignored; the sender repeats it.
        `newest_key_id` is the newest cluster key that the sender holds, as its datagram names it; empty if unknown.
        """
        if introduction is not None:
            if self.duplicates.is_held_back(introduction):
                self.check_stall(now)
                self.join_check.hold_back(now, introduction, packet.messages)
                return self.context.drain()
            packet = Packet(packet.messages, (Claim(introduction), *packet.claims))
        effects = self.handle_packet(now, sender, packet)
        if newest_key_id and (self.keys.may_differ or newest_key_id != self.keys.newest_key_id):
            self.key_repair.handle_packet(now, sender, packet.messages, newest_key_id)
            effects += self.context.drain()
        return effects

    # --- streams --------------------------------------------------------------------------------

    def new_stream(self) -> int:
        """Draw the number for a stream that was accepted."""
        return self.context.new_stream()

    def handle_stream_proposed(self, now: float, stream: int, candidate: Candidate, *, dialled: bool) -> list[Effect]:
        """Judge a peer whose signature is good; a StreamVerdict follows, at once or after a ping."""
        self.check_stall(now)
        if dialled and self.duplicates.handle_proposed(now, stream, candidate.process):
            return self.context.drain()
        if dialled:
            self.streams.record_peer(stream, candidate.id)
        self.join_check.check(now, stream, candidate, dialled=dialled)
        return self.context.drain()

    def handle_stream_opened(
        self, now: float, stream: int, peer: MemberId, purpose: Purpose | None = None
    ) -> list[Effect]:
        """Handle a stream whose hands are shaken; `purpose` is what an accepted one was opened for.

        It is what the peer was judged for: a stream opened to sync cannot join past the check of names.
        """
        self.check_stall(now)
        if self.duplicates.handle_stream_opened(stream):
            self.context.emit(StreamClose(stream))
        else:
            self.streams.handle_opened(now, stream, peer, purpose)
        return self.context.drain()

    def handle_stream_message(self, now: float, stream: int, message: StreamMessage) -> list[Effect]:
        """Handle one message of a stream; its claims are verified.

        Raises:
            MalformedMessage: out of turn. Close the stream, and report it closed.
        """
        self.check_stall(now)
        try:
            self.streams.handle_message(now, stream, message)
        finally:
            self.updates.pop_replies()
        lifecycle.finish_join(self, now)
        return self.context.drain()

    def handle_stream_sent(self, now: float, stream: int) -> list[Effect]:
        """Handle that a message with `has_more` was sent: return the next one."""
        self.check_stall(now)
        self.streams.handle_sent(now, stream)
        lifecycle.finish_join(self, now)
        return self.context.drain()

    def handle_stream_closed(
        self, now: float, stream: int, refusal: Refusal | None = None, reason: str = "", *, own_echo: bool = False
    ) -> list[Effect]:
        """Note that a stream could not be opened, or broke off; `own_echo`: it led back to us."""
        self.check_stall(now)
        self.duplicates.handle_stream_failed(now, stream, refused=False)
        self.streams.handle_closed(now, stream, refusal, reason, own_echo=own_echo)
        lifecycle.finish_join(self, now)
        return self.context.drain()

    def handle_port_refused(self, now: float, stream: int, reason: str) -> list[Effect]:
        """Note that a dialled stream found nobody listening: the host's system refused the connection.

        As `handle_stream_closed`, and more: a process that is paused refuses nothing, so this one is not there.
        """
        self.check_stall(now)
        self.duplicates.handle_stream_failed(now, stream, refused=True)
        self.streams.handle_port_refused(now, stream, reason)
        lifecycle.finish_join(self, now)
        return self.context.drain()

    # --- time -----------------------------------------------------------------------------------

    def handle_timer(self, now: float) -> list[Effect]:
        """Serve the deadlines that are due, as many as one turn may: `next_deadline` shows whether more are."""
        context = self.context
        self.check_stall(now)
        for timer, about in context.timers.drain_due(now):
            self._timers[timer](now, *(() if about is None else (about,)))
        return context.drain()
