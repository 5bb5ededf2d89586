"""Acknowledged delivery of facts to one member.

Batches are numbered, and an ack reports on the last 64. A timeout sends only an empty batch, a *poll*, and facts are
sent again when an ack shows that they were lost. A member that is merely slow therefore gets nothing twice. It gets
nothing new either until it responds, and then one large batch.

    timeout = smoothed round trip + 4 * its deviation (RFC 6298), doubled after each poll

An ack costs almost as much as a batch. During a stream of changes, a member that passes nothing on is therefore asked
for one only once per probe interval. It reports a gap in the numbers at once, and a poll follows the end of the stream.
"""

from collections import deque
from collections.abc import Callable, Iterable
from enum import Enum, auto
from itertools import islice
from math import inf
from typing import NamedTuple

from shoal.protocol.path_condition import PathCondition
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.gossiper import SMALL_MTU_RESERVE, Gossiper
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.relay.congestion import Congestion
from shoal.protocol.swim.relay.parcels import Load, Parcel, pop_load
from shoal.protocol.swim.relay.ring import Arc
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Message, Packet
from shoal.protocol.wire.relay import ACK_BITS, FactAck, FactBatch

QUEUED_MAX = 16_384
"""Parcels that wait for one member, which is more than one owner can publish. Syncs deliver the excess."""
WINDOW = ACK_BITS // 2
"""Batches in flight: 45 kB, which fits the smallest usual socket buffer."""
HEADER_SIZE = 56
"""A packet's overhead, a `FactBatch` and a `FactAck`."""
BATCH_SHARE = 0.4
"""How long the top of the tree may collect changes, in gossip intervals: 80 ms in the lan profile."""
STREAM_SHARE = 1.25
"""Batches form a stream while they follow each other within this many gossip intervals."""
TIMEOUT_MIN_S = 0.03
REORDER_S = 0.02
"""A batch is lost if one that was sent this much later has arrived."""
FAILOVER_TIMEOUTS = 4
"""A member is unresponsive after this many timeouts' worth of silence, and at least a gossip interval."""


class Role(Enum):
    """What a member is to do with the facts of an arc, and therefore what happens if it does not respond."""

    RELAY = auto()
    """It passes them on. Another member takes over."""
    LEAF = auto()
    """It is the arc's only member. A neighbor tries to reach it too."""
    LAST_RESORT = auto()
    """It is the arc's only member, and there is no further path to try."""


class Lane(NamedTuple):
    """The destination of some facts."""

    arc: Arc
    role: Role


_POLL = Lane(Arc(0, 0), Role.LAST_RESORT)


class _Sent(NamedTuple):
    lane: Lane
    parcels: list[Parcel]
    at: float
    wants_ack: bool


class Link:
    """The facts that one member has not acknowledged. `pop_ack` gives an ack that can share a datagram with them."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        tunnels: Tunnels,
        congestion: Congestion,
        peer: MemberId,
        pop_ack: Callable[[MemberId], FactAck | None],
    ) -> None:
        self.queued_count = 0
        self.is_unresponsive = False
        self.waiting_since = inf
        """Since when an ack has been expected, and none has shown progress."""
        self._context = context
        self._gossip = gossip
        self._tunnels = tunnels
        self._congestion = congestion
        self._peer = peer
        self._pop_ack = pop_ack
        self._queues: dict[Lane, deque[Parcel]] = {}
        self._in_flight: dict[int, _Sent] = {}
        self._number = context.number()
        self._poll_count = 0
        self._sent_at = -inf
        self._acked_at = -inf
        self._rtt_s = context.times.rtt_s(peer) or 0.0
        self._deviation_s = self._rtt_s / 2

    # --- sending --------------------------------------------------------------------------------

    def add(self, lane: Lane, parcels: Iterable[Parcel]) -> None:
        """Queue parcels, as far as the limit allows."""
        accepted = list(islice(parcels, QUEUED_MAX - self.queued_count))
        if accepted:
            self._queues.setdefault(lane, deque()).extend(accepted)
            self.queued_count += len(accepted)

    def send(self, now: float) -> None:
        """Send what is queued, unless the member is behind."""
        is_behind = self._poll_count or (self._is_slow and self._is_waiting)
        if not is_behind:
            self.flush(now)

    def flush(self, now: float) -> None:
        """Send what is queued, as far as the window allows."""
        if not self._queues:
            return
        if not self._gossip.is_proven(self._peer):
            if not self._is_waiting:
                self._poll(now)
            return
        loads = self._pop_loads(now)
        if not loads:
            return
        wants_ack = not self._is_streaming(now, loads)
        for index, (lane, load) in enumerate(loads, 1):
            self._transmit(now, lane, load, wants_ack=wants_ack and index == len(loads))
        self._sent_at = now
        if not self._is_waiting:
            self._expect_ack(now)

    def _pop_loads(self, now: float) -> list[tuple[Lane, Load]]:
        capacity = self._gossip.room(self._peer, False) - HEADER_SIZE
        if self._context.paths.get(self._peer) is PathCondition.SMALL_MTU:
            capacity -= SMALL_MTU_RESERVE
        loads: list[tuple[Lane, Load]] = []
        while self._queues and len(self._in_flight) + len(loads) < WINDOW:
            lane, queue = next(iter(self._queues.items()))
            count_before = len(queue)
            load = pop_load(self._context, now, queue, capacity)
            self.queued_count -= count_before - len(queue)
            if load.parcels:
                loads.append((lane, load))
            if not queue:
                del self._queues[lane]
        return loads

    def _is_streaming(self, now: float, loads: list[tuple[Lane, Load]]) -> bool:
        """Return whether some batches can do without an ack of their own."""
        if self._poll_count or self._is_slow or any(lane.role is Role.RELAY for lane, _ in loads):
            return False
        if self._is_waiting:  # the next ack reports on them too, or a poll follows it
            return True
        has_space = len(self._in_flight) + len(loads) < WINDOW // 2
        has_responded = now - self._acked_at < self._context.settings.probe_interval_s
        return has_space and has_responded and now - self._sent_at < self._stream_gap_s

    def _transmit(self, now: float, lane: Lane, load: Load, *, wants_ack: bool) -> None:
        self._number += 1
        self._in_flight[self._number] = _Sent(lane, load.parcels, now, wants_ack)
        messages: list[Message] = [FactBatch(self._number, *lane.arc, wants_ack), *load.pieces]
        if (ack := self._pop_ack(self._peer)) is not None:
            messages.append(ack)
        packet = Packet(tuple(messages), tuple(load.claims))
        address = self._context.address(self._peer)
        if address is not None and not self._tunnels.carry(now, self._peer, packet):
            self._context.emit(Send(self._peer, address, packet))

    def _poll(self, now: float) -> None:
        """Ask for an ack. Only a ping may go to an address that is not proven."""
        if self._gossip.is_proven(self._peer):
            self._transmit(now, _POLL, Load(), wants_ack=True)
        else:
            self._gossip.challenge(now, self._peer)
            self._tunnels.carry(now, self._peer, Packet())  # without UDP, a tunnel's handshake proves it
        self.waiting_since = min(self.waiting_since, now)
        backoff_s = self._timeout_s(now) * 2 ** max(0, self._poll_count - 1)
        self._arm(now, min(backoff_s, max(self._timeout_s(now), self._context.settings.probe_timeout_s)))

    # --- acks -----------------------------------------------------------------------------------

    def handle_ack(self, now: float, ack: FactAck) -> None:
        """Forget the batches that have arrived, and send the lost ones again."""
        newest = self._in_flight.get(ack.number)
        if newest is not None and newest.wants_ack:
            self._measure(now, max(0.0, now - newest.at - self._hold_s(newest.lane)))
        arrived = []
        lost = []
        for number, sent in list(self._in_flight.items()):
            if number > ack.number:
                break
            if ack.received >> (ack.number - number) & 1:
                arrived.append(self._in_flight.pop(number))
            elif newest is not None and newest.at - sent.at >= REORDER_S:
                lost.append(self._in_flight.pop(number))
        if not arrived:
            return
        for sent in lost:
            self.add(sent.lane, sent.parcels)
        # A path with a small MTU delivers every poll, and no facts.
        has_progress = any(sent.parcels for sent in arrived) or not any(sent.parcels for sent in lost)
        if has_progress:
            self._acked_at = now
            self._resume(now, ack.number)
        self.flush(now)

    def handle_proven(self, now: float) -> None:
        """Send what has waited for the member to prove its address."""
        if not self._in_flight:
            self._resume(now, 0)
            self.flush(now)

    def _resume(self, now: float, acked_number: int) -> None:
        self.is_unresponsive = False
        self.waiting_since = inf
        self._poll_count = 0
        self._expect_ack(now, acked_number)

    def _measure(self, now: float, rtt_s: float) -> None:
        self._congestion.record_ack(now, rtt_s - (self._context.times.rtt_s(self._peer) or 0.0))
        rtt_s = min(rtt_s, self._context.settings.probe_interval_s)  # a pause says little about the next round trip
        self._deviation_s += (abs(rtt_s - self._rtt_s) - self._deviation_s) / 4
        self._rtt_s += (rtt_s - self._rtt_s) / 8

    # --- timeouts -------------------------------------------------------------------------------

    def _expect_ack(self, now: float, acked_number: int = 0) -> None:
        """Set the timer for what is in flight."""
        due = (sent for number, sent in self._in_flight.items() if sent.wants_ack or number < acked_number)
        if (oldest := next(due, None)) is not None:
            self.waiting_since = now
            self._arm(now, self._timeout_s(now) + self._hold_s(oldest.lane))
        elif self._in_flight:
            self._arm(now, self._stream_gap_s)
        else:
            self._context.timers.disarm(Timer.FACT_LINK, self._peer)

    def _arm(self, now: float, wait_s: float) -> None:
        at = now + wait_s
        deadline = at if self.is_unresponsive else min(at, max(now, self._failover_at(now)))
        self._context.timers.arm(deadline, Timer.FACT_LINK, self._peer)

    def handle_timer(self, now: float) -> None:
        """Poll the member, and decide whether it is unresponsive."""
        if self._is_waiting:
            self._poll_count += 1
            self.is_unresponsive = self.is_unresponsive or now >= self._failover_at(now)
        is_silent = self.is_unresponsive and now - self.waiting_since >= self._context.settings.probe_timeout_s
        if is_silent and self.has_facts:
            self._tunnels.doubt(now, self._peer)
        self._poll(now)

    def pop_for_failover(self) -> dict[Lane, list[Fact]]:
        """Return the facts that another path could deliver. Those for the member itself stay on this link as well."""
        found: dict[Lane, list[Parcel]] = {}
        for number, sent in self._in_flight.items():
            if sent.lane.role is not Role.LAST_RESORT:
                found.setdefault(sent.lane, []).extend(sent.parcels)
                kept = sent.parcels if sent.lane.role is Role.LEAF else []
                self._in_flight[number] = sent._replace(lane=Lane(sent.lane.arc, Role.LAST_RESORT), parcels=kept)
        for lane in [lane for lane in self._queues if lane.role is not Role.LAST_RESORT]:
            queue = self._queues.pop(lane)
            self.queued_count -= len(queue)
            found.setdefault(lane, []).extend(queue)
            if lane.role is Role.LEAF:
                self.add(Lane(lane.arc, Role.LAST_RESORT), queue)
        return {lane: list(dict.fromkeys(parcel.fact for parcel in parcels)) for lane, parcels in found.items()}

    @property
    def has_facts(self) -> bool:
        """Whether any are queued or unacknowledged."""
        return bool(self._queues) or any(sent.parcels for sent in self._in_flight.values())

    @property
    def _is_waiting(self) -> bool:
        return self.waiting_since != inf

    @property
    def _is_slow(self) -> bool:
        return self._rtt_s > BATCH_SHARE * self._context.settings.gossip_interval_s

    def _timeout_s(self, now: float) -> float:
        return max(TIMEOUT_MIN_S, self._rtt_s + 4 * self._deviation_s, self._congestion.delay_s(now))

    def _failover_at(self, now: float) -> float:
        """A failover sends facts a second time, so a saturated host is slower to start one."""
        shortest_s = self._context.settings.gossip_interval_s * self._context.slowdown
        return self.waiting_since + max(FAILOVER_TIMEOUTS * self._timeout_s(now), shortest_s)

    @property
    def _stream_gap_s(self) -> float:
        return STREAM_SHARE * self._context.settings.gossip_interval_s

    def _hold_s(self, lane: Lane) -> float:
        return BATCH_SHARE * self._context.settings.gossip_interval_s if lane.arc.is_whole else 0.0
