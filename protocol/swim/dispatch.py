"""Routing of a datagram's control messages. The datagram's claims have already been merged."""

from collections.abc import Callable
from typing import assert_never

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.messaging.datagram_check import DatagramCheck
from shoal.protocol.swim.messaging.event_log import EventLog
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.seat_conflict import SeatConflict
from shoal.protocol.swim.sync.streams import Streams
from shoal.protocol.swim.updates import UpdateHandler
from shoal.protocol.swim.values.evidence import PathResult
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    KeysShown,
    Message,
    Nack,
    NoSeat,
    Padding,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    TwinPing,
    Unknown,
)
from shoal.protocol.wire.segment import LogHash, LogHeads, SegmentPush, SegmentRequest
from shoal.protocol.wire.transfer import Fragment, FragmentAck

QUESTIONS = frozenset((Ping, PingReq, RecordReq, ShowKeys, TwinPing, Fragment))
"""Messages that trigger a response. Only the first of them in a packet is handled."""


def with_one_question(messages: tuple[Message, ...]) -> list[Message]:
    """Return a packet's messages without any requests after the first.

    An honest packet has at most one request. Otherwise one datagram could trigger 64 responses, to any address that the
    sender's record names.
    """
    first = next((place for place, message in enumerate(messages) if type(message) in QUESTIONS), None)
    return [message for place, message in enumerate(messages) if place == first or type(message) not in QUESTIONS]


class Dispatcher:
    """Routes each message to its component, and answers pings."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        local: OwnRecord,
        prober: Prober,
        pinger: Pinger,
        streams: Streams,
        updates: UpdateHandler,
        seat_conflict: SeatConflict,
        datagram_check: DatagramCheck,
        keys: KeySharing,
        events: EventLog,
        handle_transfer: Callable[[float, MemberId, Fragment | FragmentAck], None],
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._local = local
        self._prober = prober
        self._pinger = pinger
        self._streams = streams
        self._updates = updates
        self._seat_conflict = seat_conflict
        self._datagram_check = datagram_check
        self._keys = keys
        self._handle_transfer = handle_transfer
        self._events = events

    def handle_several(self, now: float, sender: MemberId, messages: tuple[Message, ...]) -> None:
        """Handle a packet that has more than one message."""
        first, second = messages[:2]
        if type(first) is Ping and type(second) is Padding:
            self._pinger.answer_padded(sender, first, second)
            return
        for message in with_one_question(messages):
            self.handle(now, sender, message)

    def handle(self, now: float, sender: MemberId, message: Message) -> None:  # noqa: PLR0912  # one branch per kind
        """Handle one message from an authenticated sender."""
        match message:
            case Ping():
                self._answer_ping(now, sender, message)
            case Ack():
                if sender in self._gossip.proofs.asked:
                    self._gossip.proofs.record_response(sender, message.number)
                self._datagram_check.handle_ack(now, sender)
                was_awaited = self._pinger.handle_response(now, sender, message.number, PathResult.ACK)
                if was_awaited and message.view_hash is not None:
                    self._streams.consider_hash(now, sender, message.view_hash)
            case PingReq():
                self._pinger.relay(now, sender, message)
            case RecordReq() if message.target == self._context.own_id:
                self._local.answer_record_req(now, message.incarnation)
            case RecordReq():
                self._pinger.relay_record_req(now, sender, message)
            case Nack():
                self._pinger.handle_response(now, sender, message.number, PathResult.NACK)
            case Forgotten():
                self._updates.handle_forgotten(now, message.subject, message.incarnation, 0)
            case ShowKeys():
                self._keys.answer(now, sender)
            case KeysShown():
                if self._keys.record_shown(now, sender, message.key_ids):
                    self._streams.consider_hash(now, sender, message.view_hash)
            case NoSeat():
                self._seat_conflict.handle_no_seat(now, sender, message.winner)
            case TwinPing():
                self._answer_twin_ping(now, sender, message)
            case SegmentPush() | SegmentRequest() | LogHash() | LogHeads():
                self._events.handle(now, sender, message)
            case Fragment() | FragmentAck():
                self._handle_transfer(now, sender, message)
            case Padding():
                pass
            case Unknown():
                self._context.counters.unknown_messages[message.kind] += 1
            case _:
                assert_never(message)

    def _answer_twin_ping(self, now: float, sender: MemberId, ping: TwinPing) -> None:
        if self._local.answer_twin(now, ping.twin, ping.address):
            ack = Ack(ping.number, self._context.membership.hash.hint)
            self._gossip.send(now, sender, (ack,), (Claim(self._local.record),))

    def _answer_ping(self, now: float, sender: MemberId, ping: Ping) -> None:
        """Send an ack, together with any accusation or seat conflict that the sender must act on."""
        context = self._context
        ack = Ack(ping.number, context.membership.hash.hint)
        member = context.membership.get(sender)
        if context.silent:  # a peer that still pings has not received this node's leave
            own = context.membership.get(context.own_id)
            left = [] if own is None else [Claim(own.record)]
            revocation = context.membership.revocations.get(context.own_id)
            if revocation is not None and revocation.revoked:  # the issuer may have died before spreading it
                left.append(Claim(revocation))
            self._gossip.send(now, sender, (ack,), self._updates.pop_replies() + left, piggyback=False)
            return
        if member is None and (forgotten := context.membership.forgotten(sender)) is not None:
            self._gossip.send(now, sender, (ack, Forgotten(sender, forgotten[0])), self._updates.pop_replies())
            return
        claims = self._updates.pop_replies()
        if member is not None and member.status is not Status.ALIVE:
            if member.record.has_left:
                claims.append(Claim(member.record, member.age_s(now)))
            elif context.settings.buddy or member.status is not Status.SUSPECT:
                claims += self._gossip.accusations_against(now, sender)
                self._gossip.send(now, sender, (ack, Forgotten(sender, member.record.incarnation)), claims)
                return
        refusals, winners = self._seat_conflict.answer_for(now, sender)
        self._gossip.send(now, sender, (ack, *refusals), claims + winners)
        self._prober.begin_early(now)
