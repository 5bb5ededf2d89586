"""Pings outside the probe: for others (ping-req), to old contacts, to newcomers, for a leave.

They feed no awareness: their silence is no evidence about this node.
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
from shoal.protocol.wire.message import Ack, Claim, Message, Nack, Packet, Ping, PingReq, RecordReq

PINGS_MAX = 512
"""Pings outstanding at once; beyond it the newest counts as unanswered, and relays answer nack."""
RELAYS_EACH_MAX = 4
"""Pings relayed at once for one asker: an honest one has a single probe under way."""
RELAYS_BURST = 8
RELAYS_PERIOD = 0.25
"""Pings relayed for one asker at once, and the probe intervals between two after that. An honest one asks the same
relay about its own probe, and about some suspects. (One that gave each ping a millisecond had its relays send 6.8 times
the bytes that it sent, to any address it liked.)"""
RELAYS_MAX = PINGS_MAX // 2
"""Pings relayed at once for all: however many ask, half is left for this node's own questions."""
NACK_SHARE = 0.8
"""A relay waits this share of the budget it was given, and of a probe timeout at most, so that its nack is back before
the prober's time is up. (Go memberlist's relay waits its own probe timeout: at default timing its nack comes too
late, and 25 of 44 healthy probers of a dead member blamed themselves.)"""

Answered = Callable[[float, bool], None]
"""What to do when the answer, or the end of the wait, has come: (now, whether it was answered)."""


def ignore_answer(now: float, answered: bool) -> None:
    """Do nothing: for a ping whose ack counts as any other member's."""
    del now, answered


@dataclass(slots=True)
class _Outstanding:
    target: MemberId
    done: Answered
    send: Callable[[float], None]
    wait_s: float
    """After each time that it is sent."""
    left: int
    """How often it is still sent."""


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
        """Whether one more ping would count as unanswered without having been sent."""
        return len(self._outstanding) >= PINGS_MAX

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
        at: Address | None = None,
        message: Callable[[int], Message] = Ping,
        times: int = 1,
    ) -> None:
        """Ping a peer; `done` is called once, with the answer or at the end of the wait.

        The ping is sent so many `times`, spread over the wait; an answer to any of them counts until its end. The last
        of several is never brief: the peer may not know this node.
        `message` makes the question of the number that its ack repeats. With `is_brief` an address that is not proven
        gets this alone, in fewer bytes than any request had: where the question may be another member's idea. `at` is
        where the peer says that it listens now, if the list has another address; that gets no more either.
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
            if at is not None or is_bare:
                self._gossip.proofs.record_challenge(target, number, address)
                context.emit(Send(target, address, Packet((message(number),)), is_plain=True))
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
        """Send a ping again, or report to its caller that it had no answer."""
        ping = self._outstanding.get(number)
        if ping is None:
            return
        if ping.left:
            self._send(now, number)
        else:
            del self._outstanding[number]
            ping.done(now, False)

    def relay(self, now: float, origin: MemberId, request: PingReq) -> None:
        """Ping the target for another member, and answer it with an ack or a nack while that still helps it."""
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
        claims = self._gossip.buddy_claims(now, request.target)
        self.ask(now, request.target, wait_s, done, claims=claims, is_brief=True)

    def relay_record_req(self, now: float, origin: MemberId, request: RecordReq) -> None:
        """Pass a request for a record on to its target, in as many bytes; or answer it with a newer record."""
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
