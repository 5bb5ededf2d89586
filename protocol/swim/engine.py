"""The engine: every input goes in here, with the time; the effects that it has come out, in order.

Inputs are synchronous methods that take `now` (seconds, monotonic, never less than before) and return a list of
effects. `next_deadline()` returns when `handle_timer` has to be called. Equal inputs and `rng` have equal effects.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from random import Random
from types import MappingProxyType

from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.context import Context, Counters, Sign
from shoal.protocol.swim.detector.corroboration import Corroborator
from shoal.protocol.swim.detector.datagram_check import DatagramCheck
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe import Prober, SettleProbe
from shoal.protocol.swim.detector.relayed_ack import RelayedAckCheck
from shoal.protocol.swim.detector.stall import StallDetector
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.dispatch import Dispatcher, with_one_question
from shoal.protocol.swim.duplicate_identity import DuplicateCheck
from shoal.protocol.swim.effects import ChangeKind, Contact, Effect, PersistPresence, StreamClose
from shoal.protocol.swim.facts.coordinate_tracker import CoordinateTracker
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.gossip.gossiper import Gossiper, Room, default_capacity
from shoal.protocol.swim.keys.repair import KeyRepair
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.leave import LeaveSequence
from shoal.protocol.swim.member_events import MemberEvent, Reactions
from shoal.protocol.swim.members.address_proof import Credit
from shoal.protocol.swim.members.admission import Terms
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.own_record import OwnRecord, Profile
from shoal.protocol.swim.reconnect import Reconnector
from shoal.protocol.swim.seat_conflict import SeatConflict
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate, JoinCheck
from shoal.protocol.swim.sync.streams import Streams
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.updates import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.key_change import KeyChange, KeyStep
from shoal.protocol.wire.message import Claim, Packet, StreamMessage
from shoal.protocol.wire.statement import Record, Revocation


class Engine:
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
        settle_probe: SettleProbe | None = None,
    ) -> None:
        """Make a node that is alone, or begins with a shared view; `incarnation` comes from `first_incarnation`.

        Raises:
            InvalidRequest: the profile does not make a record, or the settings do not admit the members of the view.
        """
        self.context = context = Context(profile.id, settings, rng, self._publish, shared_view)
        self.gossip = gossip = Gossiper(context, room or default_capacity, credit)
        self.local = local = OwnRecord(context, gossip, profile, incarnation, sign)
        self.pinger = pinger = Pinger(context, gossip)
        self.facts = facts = FactPublisher(context, gossip, local, sign, self._push_fact)
        self.keys = keys = KeySharing(context, gossip)
        self.key_repair = KeyRepair(context, keys)
        self.coordinates = CoordinateTracker(context, gossip, facts)
        measure = self.coordinates.measure
        self.suspicions = suspicions = SuspicionTable(context, gossip, pinger, sign)
        self.relayed_acks = relayed_acks = RelayedAckCheck(context, gossip, pinger, suspicions.accuse)
        self.prober = prober = Prober(context, gossip, relayed_acks, suspicions.accuse, measure, settle_probe)
        self.corroborator = corroborator = Corroborator(context, gossip, pinger, suspicions)
        self.datagram_check = check = DatagramCheck(context, pinger)
        self.updates = updates = UpdateHandler(context, gossip, local, facts, keys, suspicions)
        self.streams = streams = Streams(
            context, gossip, local, pinger, prober, corroborator, check, updates, keys
        )  # fmt: skip
        self.reconnector = Reconnector(context, gossip, pinger, streams)
        self.leave_sequence = LeaveSequence(context, gossip, local, pinger, prober, suspicions)
        self.duplicates = DuplicateCheck(context, pinger)
        self.join_check = JoinCheck(context, gossip, pinger, suspicions, self.duplicates, updates, keys)
        self.seat_conflict = SeatConflict(context, gossip, local, streams, self.leave_sequence)
        self.dispatcher = Dispatcher(
            context, gossip, local, prober, corroborator, pinger, streams, updates, self.seat_conflict, check, keys
        )  # fmt: skip
        self._stall = StallDetector(context)
        self.public_key = gossip.public_key
        """Returns the key of anyone ever met, by id."""
        self.next_deadline = context.timers.next_at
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
            MemberEvent.FAILED: (self.updates.handle_failed,),
            MemberEvent.UNREACHABLE: (self.reconnector.handle_failed,),
            MemberEvent.LEFT: (self.reconnector.forget,),
            MemberEvent.REVOKED: (self.streams.close_with, self.reconnector.forget),
            MemberEvent.REMOVED: (self.updates.forget_peer_state,),
            MemberEvent.LONG_LIVED: (self.reconnector.handle_long_lived,),
            MemberEvent.SEATS_CHANGED: (self.seat_conflict.settle,),
            MemberEvent.SELF_REVOKED: (self.leave_sequence.handle_revoked,),
            MemberEvent.SELF_INVITED: (self._return,),
        }

    def _build_timers(self) -> dict[Timer, Callable[..., None]]:
        """Return who serves each timer. It gets the time, and the member or ping that the timer is about, if any."""
        return {
            Timer.PING: self.pinger.handle_timer,
            Timer.SUSPICION: self.suspicions.handle_timer,
            Timer.CORROBORATION: self.corroborator.handle_timer,
            Timer.RELAYED_ACK: self.relayed_acks.handle_timer,
            Timer.REAP: self.updates.handle_reap_timer,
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

    def _push_fact(self, now: float, fact: Fact) -> None:
        self.streams.push.record_fact(now, fact)

    def _observe(self, now: float) -> None:
        """Notice a stall of this process, at the head of every input; after a long one the probe begins anew."""
        if self._stall.check(now):
            self.prober.begin_anew(now)

    # --- asking ---------------------------------------------------------------------------------

    @property
    def membership(self) -> Membership:
        """The list, to be read."""
        return self.context.membership

    @property
    def counters(self) -> Counters:
        """What happened since the start."""
        return self.context.counters

    @property
    def own_member(self) -> Member:
        """This node's own row."""
        member = self.context.membership.get(self.context.own_id)
        if member is None:
            raise InvalidRequest("the engine was not started")
        return member

    @property
    def coordinate(self) -> Coordinate | None:
        """Where this node stands among the others; None where nobody measures."""
        return self.coordinates.own

    def disagreeing_since(self, at: float) -> list[MemberId]:
        """Return the live members that have not shown our own view hash since a time: they may lack what came then."""
        find, own_id = self.context.times.find, self.context.own_id
        others = [(id, find(id)) for id in self.membership.live_ids() if id != own_id]
        return [id for id, times in others if times is None or times.agreed_at < at]

    def round_trip_s(self, id: MemberId) -> float | None:
        """Return the smoothed round trip of this node's own probes of a member, as far as measured."""
        return self.context.times.rtt_s(id)

    # --- life -----------------------------------------------------------------------------------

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
        self.gossip.quiet_since = now
        for revocation in revocations:
            self.membership.restore_revocation(revocation, former_members.get(revocation.subject))
        self.local.enter(now)
        own = self.context.shared_view.rows.get(self.context.own_id)
        if own is not None:  # of an earlier start, or above us after a disk was lost
            self.local.answer_claim(now, Claim(own.record))
        if stays_out or self.membership.revocations.is_revoked(self.context.own_id):
            self.local.publish_leave(now)
            self.context.silent = True
            self.context.timers.disarm(Timer.GOSSIP)
            self.leave_sequence.drop_others(now)
        if self.context.membership.live_count > 1:
            self.prober.wake(now)
            self.streams.arm_slow_sync(now)
        self.reconnector.waits = left and not self.local.has_left
        self.reconnector.restore(contacts)
        if not left and (contacts or self.membership.live_count > 1):
            self.membership.admission.record_restart()
        self.keys.restore(contacts)
        if contacts and not self.context.silent and not left:
            self.reconnector.seek(now)
        return self.context.drain()

    def join(self, now: float, address: Address) -> tuple[int, list[Effect]]:
        """Join through the node at an address; JoinEnded with the returned number follows.

        A node that had left returns, and may find others by its contacts; a revoked one returns once hands are shaken.
        """
        self._observe(now)
        if self.local.has_left and not self.membership.revocations.is_revoked(self.context.own_id):
            self._return(now, self.context.own_id)
        self.reconnector.stop_waiting(now)
        return self.streams.dial_join(address), self.context.drain()

    def invite(self, now: float, address: Address) -> tuple[int, list[Effect]]:
        """Invite the node at an address to be a member; JoinEnded with the returned number follows.

        One that has left returns for it, and so does this node, once hands are shaken.
        """
        self._observe(now)
        return self.streams.dial_join(address, Purpose.INVITE), self.context.drain()

    def _return(self, now: float, id: MemberId) -> None:
        del id
        self.leave_sequence.cancel(now)
        self.context.silent = False
        self.membership.admission.record_heal(now)  # its list may be old, and full of those that are gone
        self.membership.admission.record_return()
        self.local.publish_return(now)
        self.context.persist_first(PersistPresence(left=False))
        self.reconnector.waits = False
        self.reconnector.seek(now)
        self.gossip.arm(now)

    def leave(self, now: float) -> list[Effect]:
        """Leave the cluster; LeaveEnded follows within 5 s. The process may stay, and join again."""
        self._observe(now)
        self.streams.cancel_joins(now)
        self.leave_sequence.begin(now)
        return self.context.drain()

    def sign_revocation(self, id: MemberId, unix_ms: int, *, revoked: bool) -> bytes:
        """Return this node's signed revocation of an id, or its reinstatement; `merge_revocation` puts it into effect.

        Raises:
            InvalidRequest: the id is this node's own, or nothing can follow what is held.
        """
        return self.local.sign_revocation(id, self.membership.revocations.next_version(id, unix_ms), revoked=revoked)

    def merge_revocation(self, now: float, revocation: Revocation) -> list[Effect]:
        """Merge and broadcast a verified revocation, this node's own or one signed with the operator's key."""
        self._observe(now)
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
        self._observe(now)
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
        self._observe(now)
        self._update(now, self.local.retagged(set_, delete))
        return self.context.drain()

    def set_display_name(self, now: float, display_name: str) -> list[Effect]:
        """Change this node's display name, for all to see.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        self._observe(now)
        self._update(now, self.local.renamed(display_name))
        return self.context.drain()

    def set_address(self, now: float, address: Address) -> list[Effect]:
        """Publish another address of this node; it is the same process.

        Raises:
            InvalidRequest: the record has no room for it; nothing changed.
        """
        self._observe(now)
        self._update(now, replace(self.local.profile, address=address))
        self.local.announce(now)  # until they know, their answers go elsewhere
        return self.context.drain()

    def _update(self, now: float, profile: Profile) -> None:
        if profile != self.local.profile:
            self.local.update(now, profile)
            self.context.change(now, ChangeKind.UPDATE, self.own_member, by=self.context.own_id)

    def force_leave(self, now: float, id: MemberId, *, prune: bool) -> list[Effect]:
        """Sign that a failed member is left, or gone; an alive one refutes it and stays."""
        self._observe(now)
        member = self.context.membership.get(id)
        if member is not None and id != self.context.own_id:
            self.updates.accept(now, self.context.own_id, self.suspicions.evict(now, member, prune=prune))
        return self.context.drain()

    def spread_key_change(self, now: float, change: KeyChange) -> list[Effect]:
        """Spread a change of keys by gossip, unless it holds the key itself: that one is sent to each member."""
        self._observe(now)
        if change.step is not KeyStep.ADD:
            self.gossip.broadcast(now, Claim(change))
        return self.context.drain()

    def send_keys(self, now: float, id: MemberId) -> list[Effect]:
        """Send a member the keys that it may have and has not shown, and ask which ones it holds."""
        self._observe(now)
        self.keys.send_to(now, id)
        return self.context.drain()

    # --- datagrams ------------------------------------------------------------------------------

    def handle_packet(self, now: float, sender: MemberId, packet: Packet) -> list[Effect]:
        """Handle one authenticated datagram; its claims are verified."""
        context = self.context
        self._observe(now)
        if packet.claims:
            self.updates.accept_gossip(now, sender, packet.claims)
        for message in with_one_question(packet.messages) if len(packet.messages) > 1 else packet.messages:
            self.dispatcher.handle(now, sender, message)
        if answers := self.updates.pop_replies():
            self.gossip.send(now, sender, (), answers, piggyback=False)
        return context.drain()

    def handle_settled_ping(self, now: float) -> list[Effect]:
        """Handle a ping whose ack a simulated world has seen to: this node is awake, and may begin its probe."""
        self._observe(now)
        self.prober.begin_early(now)
        return self.context.drain()

    def handle_introduced(
        self, now: float, sender: MemberId, packet: Packet, introduction: Record | None, newest_key_id: bytes = b""
    ) -> list[Effect]:
        """Handle a packet that came with the sender's own record, which is merged first.

        While another process may run with that identity the packet is ignored; the sender repeats it.
        `newest_key_id` is the newest cluster key that the sender holds, as its datagram names it; empty if unknown.
        """
        if introduction is not None:
            if self.duplicates.is_held_back(introduction):
                self._observe(now)
                self.join_check.hold_back(now, introduction, packet.messages)
                return self.context.drain()
            packet = Packet(packet.messages, (Claim(introduction), *packet.claims))
        effects = self.handle_packet(now, sender, packet)
        if newest_key_id:
            self.key_repair.handle_packet(now, sender, packet.messages, newest_key_id)
            effects += self.context.drain()
        return effects

    # --- streams --------------------------------------------------------------------------------

    def new_stream(self) -> int:
        """Draw the number for a stream that was accepted."""
        return self.context.new_stream()

    def handle_stream_proposed(self, now: float, stream: int, candidate: Candidate, *, dialled: bool) -> list[Effect]:
        """Judge a peer whose signature is good; a StreamVerdict follows, at once or after a ping."""
        self._observe(now)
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
        self._observe(now)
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
        self._observe(now)
        try:
            self.streams.handle_message(now, stream, message)
        finally:
            self.updates.pop_replies()
        self._end_join(now)
        return self.context.drain()

    def handle_stream_sent(self, now: float, stream: int) -> list[Effect]:
        """Handle that a message with `has_more` was sent: return the next one."""
        self._observe(now)
        self.streams.handle_sent(now, stream)
        self._end_join(now)
        return self.context.drain()

    def handle_stream_closed(
        self, now: float, stream: int, refusal: Refusal | None = None, reason: str = "", *, own_echo: bool = False
    ) -> list[Effect]:
        """Note that a stream could not be opened, or broke off; `own_echo`: it led back to us."""
        self._observe(now)
        self.duplicates.handle_stream_failed(now, stream, refused=False)
        self.streams.handle_closed(now, stream, refusal, reason, own_echo=own_echo)
        self._end_join(now)
        return self.context.drain()

    def handle_port_refused(self, now: float, stream: int, reason: str) -> list[Effect]:
        """Note that a dialled stream found nobody listening: the host's system refused the connection.

        As `handle_stream_closed`, and more: a process that is paused refuses nothing, so this one is not there.
        """
        self._observe(now)
        self.duplicates.handle_stream_failed(now, stream, refused=True)
        self.streams.handle_port_refused(now, stream, reason)
        self._end_join(now)
        return self.context.drain()

    def _end_join(self, now: float) -> None:
        """See, once no join is under way, whether this node may stay: it may be out, or have lost its seat."""
        if self.streams.is_joining:
            return
        held = self.membership.revocations.get(self.context.own_id)
        if held is not None and held.revoked and not self.local.has_left:  # it was asked in by mistake
            self.leave_sequence.handle_revoked(now, self.context.own_id)
        self.seat_conflict.end_join(now)

    # --- time -----------------------------------------------------------------------------------

    def handle_timer(self, now: float) -> list[Effect]:
        """Serve the deadlines that are due, as many as one turn may: `next_deadline` shows whether more are."""
        context = self.context
        self._observe(now)
        for timer, about in context.timers.drain_due(now):
            self._timers[timer](now, *(() if about is None else (about,)))
        return context.drain()
