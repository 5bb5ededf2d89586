"""Pings outside the probe cycle: relayed pings, reconnect attempts, join checks and leave notices.

An unanswered ping of this kind says nothing about local health, so it does not affect awareness.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Message, Nack, Packet, Padding, Ping, PingReq, RecordReq

PINGS_MAX = 512
"""Outstanding pings. Beyond this, a new ping fails immediately and a ping-req gets a nack."""
RELAYS_EACH_MAX = 4
"""Concurrent relayed pings per requester. An honest member runs one probe at a time."""
RELAYS_BURST = 8
RELAYS_PERIOD = 0.25
"""Rate limit per requester: a burst, then one ping per this many probe intervals. An honest member needs a relay for
its own probe and a few suspects. Without the limit, relays amplify a requester's traffic 6.8 times toward any
address."""
RELAYS_MAX = PINGS_MAX // 2
"""Concurrent relayed pings in total. The other half of `PINGS_MAX` is reserved for this node's own pings."""
NACK_SHARE = 0.8
"""A relay waits this fraction of the requester's budget, capped at one probe timeout, so that its nack arrives in time.
A nack sent after the full timeout, as in memberlist, comes too late, and healthy probers raise their awareness
score."""
SHORTEST_SHARE = 0.04
"""The shortest wait for an ack from a member whose port may be closed, as a fraction of the probe timeout: 20 ms in the
lan profile. Two round trips are added to it."""

Answered = Callable[[float, bool], None]
"""Called with (now, whether an ack arrived) when a ping is answered or times out."""


def ignore_answer(now: float, answered: bool) -> None:
    """Do nothing. The callback for pings that need no handling beyond that of any ack."""
    del now, answered


@dataclass(slots=True)
class _Outstanding:
    target: MemberId
    done: Answered
    send: Callable[[float], None]
    wait_s: float
    """Time to wait after each transmission."""
    left: int
    """Remaining transmissions."""


class Pinger:
    """Sends pings, and matches their acks by the ping's random number."""

    def __init__(self, context: Context, gossip: Gossiper) -> None:
        self._context = context
        self._gossip = gossip
        self._outstanding: dict[int, _Outstanding] = {}
        self._relays: dict[MemberId, int] = {}
        self._relay_count = 0
        self._askers = Budget(context.settings.probe_interval_s * RELAYS_PERIOD, RELAYS_BURST)

    @property
    def is_busy(self) -> bool:
        """Whether a new ping would fail without being sent."""
        return len(self._outstanding) >= PINGS_MAX

    def shortest_wait_s(self, target: MemberId) -> float:
        """Return the shortest time in which an ack can be expected from a member, before scaling by awareness."""
        timeout_s = self._context.settings.probe_timeout_s
        return min(timeout_s, SHORTEST_SHARE * timeout_s + 2 * (self._context.times.rtt_s(target) or 0.0))

    def ask(
        self,
        now: float,
        target: MemberId,
        wait_s: float,
        done: Answered,
        *,
        claims: Sequence[Claim] = (),
        introduce: bool = False,
        is_brief: bool = False,
        is_plain: bool = False,
        at: Address | None = None,
        message: Callable[[int], Message] = Ping,
        times: int = 1,
        padding: int | None = None,
    ) -> None:
        """Ping a peer.

        Args:
            now: The engine's clock.
            target: The peer.
            wait_s: How long to wait for an ack.
            done: Called exactly once, on the ack or the timeout.
            claims: Claims to send with the ping.
            introduce: Whether to attach this node's record.
            is_brief: Send only the bare ping if the address is unproven. This prevents amplification when another
                member triggered the ping.
            is_plain: Attach no introduction and no gossip, because the host is probably down. Of several
                transmissions, only the first and the last carry `claims`.
            at: An address to use in place of the listed one. It gets only the bare ping.
            message: Builds the request from the sequence number that the ack will echo.
            times: Number of transmissions, spread over `wait_s`. The last of several is never brief or plain, because
                the peer may not know this node.
            padding: Test the path: attach this many filler bytes and no gossip, and ask for an ack of the same size.
        """
        context = self._context
        address = at or context.address(target)
        if self.is_busy or address is None:
            done(now, False)
            return
        number = context.number()
        while number in self._outstanding:
            number = context.number()

        def send(at_s: float) -> None:
            is_last_chance = times > 1 and not self._outstanding[number].left
            is_bare = is_brief and not is_last_chance and not self._gossip.proofs.is_proven(target, address)
            if padding is not None:
                if not self._gossip.proofs.is_proven(target, address):
                    self._gossip.proofs.record_challenge(target, number, address)
                packet = Packet((message(number), Padding(padding)))
                context.emit(Send(target, address, packet, introduce, is_plain=not introduce))
            elif at is not None or is_bare:
                self._gossip.proofs.record_challenge(target, number, address)
                context.emit(Send(target, address, Packet((message(number),)), is_plain=True))
            elif is_plain and not is_last_chance:
                attached = tuple(claims[:1]) if self._outstanding[number].left == times - 1 else ()
                context.emit(Send(target, address, Packet((message(number),), attached), is_plain=True))
            else:
                self._gossip.send(at_s, target, (message(number),), claims, introduce=introduce)

        self._outstanding[number] = _Outstanding(target, done, send, wait_s / times, times)
        self._send(now, number)

    def handle_ack(self, now: float, sender: MemberId, number: int) -> bool:
        """Handle an ack; return False if no ping to that sender has this number."""
        ping = self._outstanding.get(number)
        if ping is None or ping.target != sender:
            return False
        del self._outstanding[number]
        self._context.timers.disarm(Timer.PING, number)
        ping.done(now, True)
        return True

    def _send(self, now: float, number: int) -> None:
        ping = self._outstanding[number]
        ping.left -= 1
        self._context.timers.arm(now + ping.wait_s, Timer.PING, number)
        ping.send(now)

    def handle_timer(self, now: float, number: int) -> None:
        """Retransmit a ping, or report that it timed out."""
        ping = self._outstanding.get(number)
        if ping is None:
            return
        if ping.left:
            self._send(now, number)
        else:
            del self._outstanding[number]
            ping.done(now, False)

    def answer_padded(self, sender: MemberId, ping: Ping, padding: Padding) -> None:
        """Answer a ping that tests the path. The ack is no larger than the ping, so any address may get it."""
        address = self._context.address(sender)
        if address is not None:
            packet = Packet((Ack(ping.number, None), padding))
            is_proven = self._gossip.proofs.is_proven(sender, address)
            self._context.emit(Send(sender, address, packet, is_answer=not is_proven, is_plain=True))

    def relay(self, now: float, origin: MemberId, request: PingReq) -> None:
        """Handle a ping-req: ping the target, and send the requester an ack or a nack within its budget."""
        context = self._context

        def answer(at: float, answered: bool) -> None:
            if answered:
                self._gossip.send(at, origin, (Ack(request.number, context.membership.hash.hint),))
            else:
                self._gossip.send(at, origin, (Nack(request.number),))

        def done(at: float, answered: bool) -> None:
            self._end_relay(origin)
            answer(at, answered)

        if request.target == context.own_id:
            answer(now, True)
            return
        is_busy = self._relay_count >= RELAYS_MAX or self._relays.get(origin, 0) >= RELAYS_EACH_MAX
        if is_busy or not self._askers.take(now, origin):
            answer(now, False)
            return
        context.counters.relayed_pings += 1
        self._relays[origin] = self._relays.get(origin, 0) + 1
        self._relay_count += 1
        wait_s = min(request.budget_ms / 1000, context.settings.probe_timeout_s) * NACK_SHARE
        member = context.membership.get(request.target)
        is_plain = member is not None and any(one.host_silent for one in member.entry.accusations)
        claims = self._gossip.buddy_claims(now, request.target)
        self.ask(now, request.target, wait_s, done, claims=claims, is_brief=True, is_plain=is_plain)

    def relay_record_req(self, now: float, origin: MemberId, request: RecordReq) -> None:
        """Forward a record request to its target, or answer it if a newer record is already known."""
        member = self._context.membership.get(request.target)
        if member is None or self._context.silent or not self._askers.take(now, origin):
            return
        if member.record.incarnation > request.incarnation:
            self._gossip.send(now, origin, (), member.claims(now), piggyback=False)
        elif member.is_live:
            self._context.emit(Send(member.id, member.address, Packet((request,)), is_plain=True))

    def _end_relay(self, origin: MemberId) -> None:
        self._relay_count -= 1
        self._relays[origin] -= 1
        if not self._relays[origin]:
            del self._relays[origin]
