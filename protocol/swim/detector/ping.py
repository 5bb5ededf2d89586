"""Pings and dials, and the two tables that match every response to its request.

Probes (`probe_attempt`) use the tables directly. Relays, reconnect attempts, join checks and leave notices use `ask`.
"""

from collections.abc import Callable, Sequence

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.probe_log import ProbeLog
from shoal.protocol.swim.effects import Dial, Send, StreamClose
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.evidence import PathResult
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
QUICK_SHARE = 0.2
"""The least wait for a ping that precedes a full probe, as a fraction of the probe timeout."""

Answered = Callable[[float, bool], None]
"""Called with (now, whether an ack arrived) when a ping is answered or times out."""
Responded = Callable[[float, MemberId, PathResult], bool]
"""Called with (now, sender, `ACK` or `NACK`), or with `SILENCE` on a timeout. Returns whether that was awaited."""
Dialed = Callable[[float, PathResult, str], None]
"""Called with (now, result, detail). `ACK` is a completed handshake. Only `ACCEPTED` is followed by another call."""


def ignore_answer(now: float, answered: bool) -> None:
    """Do nothing. The callback for pings that need no handling beyond that of any ack."""
    del now, answered


class Pinger:
    """Sends pings, and matches their acks by the ping's random number."""

    def __init__(self, context: Context, gossip: Gossiper) -> None:
        self._context = context
        self._gossip = gossip
        self.probe_log = ProbeLog(context.settings.probe_interval_s)
        """The prober writes it. It is kept here because it also needs the acks that nobody awaits."""
        self._outstanding: dict[int, tuple[MemberId, Responded]] = {}
        self._dials: dict[int, Dialed] = {}
        self._relays: list[MemberId] = []
        """The requester of each relayed ping in flight."""
        self._askers = Budget(context.settings.probe_interval_s * RELAYS_PERIOD, RELAYS_BURST)

    @property
    def is_busy(self) -> bool:
        """Whether a new ping would fail without being sent."""
        return len(self._outstanding) >= PINGS_MAX

    def shortest_wait_s(self, target: MemberId) -> float:
        """Return the shortest time in which an ack can be expected from a member, before scaling by awareness."""
        timeout_s = self._context.settings.probe_timeout_s
        return min(timeout_s, SHORTEST_SHARE * timeout_s + 2 * (self._context.times.rtt_s(target) or 0.0))

    def quick_wait_s(self, target: MemberId) -> float:
        """Return the wait for a ping that only decides whether a full probe is needed. A late ack costs that probe."""
        return max(QUICK_SHARE * self._context.settings.probe_timeout_s, self.shortest_wait_s(target))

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
        sends_left = times

        def respond(at_s: float, sender: MemberId, result: PathResult) -> bool:
            if sender != target or result is PathResult.NACK:  # only the target's own ack, or the timeout, counts
                return False
            if result is PathResult.SILENCE and sends_left:
                send(at_s)
            else:
                self.forget(number)
                done(at_s, result is PathResult.ACK)
            return True

        def send(at_s: float) -> None:
            nonlocal sends_left
            is_first = sends_left == times
            sends_left -= 1
            is_last_chance = times > 1 and not sends_left
            context.timers.arm(at_s + wait_s / times, Timer.PING, number)

            is_listed_address = at is None
            is_proven = is_listed_address and self._gossip.proofs.is_proven(target, address)
            if not is_proven:  # the ack will verify the address
                self._gossip.proofs.record_challenge(target, number, address)

            prefers_bare = is_plain or (is_brief and not is_proven)
            is_bare = not is_listed_address or (prefers_bare and not is_last_chance)
            if padding is not None:
                packet = Packet((message(number), Padding(padding)))
                context.emit(Send(target, address, packet, introduce, is_plain=not introduce))
            elif is_bare:
                attached = tuple(claims[:1]) if is_proven and is_first else ()
                context.emit(Send(target, address, Packet((message(number),), attached), is_plain=True))
            else:
                self._gossip.send(at_s, target, (message(number),), claims, introduce=introduce)

        number = self.expect(target, respond)
        send(now)

    def expect(self, target: MemberId, respond: Responded, number: int | None = None) -> int:
        """Return an unused sequence number, preferably `number`. Its responses and `Timer.PING` go to `respond`."""
        while number is None or number in self._outstanding:
            number = self._context.number()
        self._outstanding[number] = (target, respond)
        return number

    def forget(self, number: int) -> None:
        """Stop waiting for a sequence number."""
        del self._outstanding[number]
        self._context.timers.disarm(Timer.PING, number)

    def handle_response(self, now: float, sender: MemberId, number: int, result: PathResult) -> bool:
        """Handle an ack or a nack. Return whether it was awaited."""
        if result is PathResult.ACK:
            self.probe_log.record_ack(sender, number)
        request = self._outstanding.get(number)
        return request is not None and request[1](now, sender, result)

    def handle_timer(self, now: float, number: int) -> None:
        """End the wait of a request."""
        target, respond = self._outstanding[number]
        respond(now, target, PathResult.SILENCE)

    def dial(self, target: MemberId, done: Dialed) -> int | None:
        """Open a stream to a peer. Return its number, or None if the address is unknown."""
        address = self._context.address(target)
        if address is None:
            return None
        stream = self._context.new_stream()
        self._dials[stream] = done
        self._context.emit(Dial(stream, target, address, Purpose.PING))
        return stream

    def cancel_dial(self, stream: int) -> None:
        """Give up a dial if it is still pending, so that it does not block other streams."""
        if self._dials.pop(stream, None) is not None:
            self._context.emit(StreamClose(stream))

    def handle_dial_result(self, now: float, stream: int, result: PathResult, detail: str = "") -> bool:
        """Report how a host responded. Return False if the stream is not a pending dial."""
        done = self._dials.get(stream) if result is PathResult.ACCEPTED else self._dials.pop(stream, None)
        if done is not None:
            done(now, result, detail)
        return done is not None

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
            self._relays.remove(origin)
            answer(at, answered)

        if request.target == context.own_id:
            answer(now, True)
            return
        is_busy = len(self._relays) >= RELAYS_MAX or self._relays.count(origin) >= RELAYS_EACH_MAX
        if is_busy or not self._askers.take(now, origin):
            answer(now, False)
            return
        context.counters.relayed_pings += 1
        self._relays.append(origin)
        wait_s = min(request.budget_ms / 1000, context.settings.probe_timeout_s) * NACK_SHARE
        member = context.membership.get(request.target)
        is_plain = member is not None and any(one.host_silent for one in member.entry.accusations)
        claims = self._gossip.buddy_claims(now, request.target)
        self.ask(now, request.target, wait_s, done, claims=claims, is_brief=True, is_plain=is_plain)

    def relay_record_req(self, now: float, origin: MemberId, request: RecordReq) -> None:
        """Forward a record request to its target, or answer it if a newer record is already known."""
        member = self._context.membership.get(request.target)
        if member is None or self._context.standing.has_left or not self._askers.take(now, origin):
            return
        if member.record.incarnation > request.incarnation:
            self._gossip.send(now, origin, (), member.claims(now), piggyback=False)
        elif member.is_live:
            self._context.emit(Send(member.id, member.address, Packet((request,)), is_plain=True))
