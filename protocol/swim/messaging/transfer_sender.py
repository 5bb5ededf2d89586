"""The sending half of reliable transfers: queues, send windows, retransmission and pacing.

Transfers to one process in one lane form a *channel*, and are numbered consecutively. A channel has a window of
unacknowledged fragments, which grows with each ack and halves on a timeout. A fragment is presumed lost when one sent
clearly later is acknowledged (as in TCP's RACK), or when the channel makes no progress for a retransmission timeout.

Lanes take turns, and so do the channels of a lane, one datagram each, under one rate limit. A backlog for one member
therefore does not delay another, and a query to thousands of members does not delay a message or a response. A query to
1,000 members is spread over a quarter of a second, or longer if this node cannot keep up.
"""

from collections.abc import Callable
from math import ceil, inf

import msgspec

from shoal.protocol.bounded import discard_from
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.delivery import OUTCOMES, DeliveryError
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.statement import CAN_TRANSFERS
from shoal.protocol.wire.transfer import (
    BLOCK_SIZE,
    FRAGMENT_OVERHEAD,
    TIMEOUT_S_MAX,
    TRANSFER_WINDOW,
    Fragment,
    FragmentAck,
    Lane,
    block_count,
)

CHANNEL_TRANSFERS_MAX = 1_024
CHANNEL_BYTES_MAX = 4 << 20
"""Limits on what is queued for one member in one lane."""
TRANSFERS_MAX = 65_536
QUEUED_BYTES_MAX = 64 << 20
"""Limits on what is queued in total."""
WINDOW_BYTES_MAX = 192 << 10
"""The total size of a channel's started transfers, which the receiver may have to buffer."""

FLIGHTS_MIN = 4
FLIGHTS_MAX = 16
"""The range of a channel's window, in datagrams."""
TUNNEL_FRAGMENT_SIZE = 12 * BLOCK_SIZE
"""The data of a fragment in a tunnel. Full windows in all lanes still fit in the send queue of a stream."""
REORDERING_RTTS = 0.5
"""How much earlier than an acknowledged fragment another may have been sent and still be merely late."""
PACE_DATAGRAMS = 64
PACE_S = 0.016
"""At most `PACE_DATAGRAMS` fragments are sent in this time, which leaves the event loop free for probes."""
PACE_DATAGRAMS_BEHIND = 8
BEHIND_S = 0.1
"""The pace toward many members for this long after input has queued up. Each member that gets a query sends two
datagrams back, so at the full pace a slow host would fall ever further behind, and answer pings seconds late."""

RETRY_MIN_S = 0.05
RETRY_MAX_S = 1.0
RETRY_RTTS = 2.5
RETRY_BACKOFF = 1.2
"""The backoff is gentle because at 30 % loss half of all round trips fail, and a query has only seconds."""
RETRIES_PER_RECORD = 3
"""After this many timeouts in a row, send this node's record. A receiver ignores a process that it does not know."""
DOUBT_TIMEOUTS = 2
"""After this many timeouts in a row, check whether the path drops datagrams."""

Done = Callable[[float, DeliveryError | None], None]
"""Called once with the time and the outcome of a transfer, unless it is canceled."""


class Transfer(msgspec.Struct, eq=False):
    """One body on its way to one member."""

    channel: _Channel
    number: int
    body: bytes
    deadline: float
    done: Done
    missing: int
    """A bit mask of the blocks that have not been acknowledged."""
    in_flight: int = 0
    """A bit mask of the blocks that are neither acknowledged nor presumed lost."""


class _Flight(msgspec.Struct, eq=False):
    transfer: Transfer
    blocks: int
    sent_at: float


class _Channel(msgspec.Struct, eq=False):
    id: int
    to: MemberId
    start: int
    lane: Lane
    next_number: int
    transfers: dict[int, Transfer] = msgspec.field(default_factory=dict)
    size: int = 0
    flights: list[_Flight] = msgspec.field(default_factory=list)
    """The unacknowledged fragments, oldest first."""
    window: int = FLIGHTS_MIN
    timeouts: int = 0
    """Retransmission timeouts since the last ack."""
    retry_at: float = inf
    expires_at: float = inf
    """No transfer's deadline is earlier than this."""


class _ReadyChannels:
    """The channels that may have something to send, in round-robin order by lane and within each lane."""

    def __init__(self) -> None:
        self._lanes: dict[Lane, dict[_Channel, None]] = {}
        """No lane is empty."""

    def __bool__(self) -> bool:
        return bool(self._lanes)

    def __len__(self) -> int:
        return sum(map(len, self._lanes.values()))

    def add(self, channel: _Channel) -> None:
        self._lanes.setdefault(channel.lane, {})[channel] = None

    def discard(self, channel: _Channel) -> None:
        if channel in self._lanes.get(channel.lane, ()):
            discard_from(self._lanes, channel.lane, channel)

    def pop(self) -> _Channel:
        """Remove and return the channel whose turn it is."""
        lane = next(iter(self._lanes))
        channels = self._lanes[lane] = self._lanes.pop(lane)
        channel = next(iter(channels))
        self.discard(channel)
        return channel


def unreachable(context: Context, id: MemberId, start: int | None = None) -> DeliveryError | None:
    """Return why a member, or its process with the given start ID, cannot receive a transfer. None if it can."""
    if id == context.own_id:
        return None
    member = context.membership.get(id)
    if member is None:
        return DeliveryError.UNKNOWN_MEMBER
    if start is not None and member.record.start != start:
        return DeliveryError.RESTARTED
    if not member.is_live:
        return DeliveryError.FAILED if member.status is Status.FAILED else DeliveryError.LEFT
    return None if member.record.capabilities & CAN_TRANSFERS else DeliveryError.UNSUPPORTED


class TransferSender:
    """Delivers bodies to other members, or reports why it could not. It keeps no state for an idle channel."""

    def __init__(self, context: Context, gossip: Gossiper, tunnels: Tunnels, local: OwnRecord) -> None:
        self._context = context
        self._gossip = gossip
        self._tunnels = tunnels
        self._local = local
        self._channels: dict[tuple[MemberId, int], _Channel] = {}
        self._by_id: dict[int, _Channel] = {}
        self._ready = _ReadyChannels()
        self._created = 0
        """Transfers so far. A new channel counts from here, so it never reuses the numbers of an earlier one."""
        self._allowance = 0
        self._refill_at = -inf
        self.queued = 0
        self.queued_size = 0

    def enqueue(
        self, now: float, to: MemberId, lane: Lane, body: bytes, deadline: float, done: Done
    ) -> Transfer | None:
        """Queue a transfer for the next `flush`. If that is impossible, call `done` and return None."""
        channel = self._channels.get((to, lane))
        if channel is not None and not self._check_peer(now, channel):
            channel = None
        error = unreachable(self._context, to)
        if error is None and self._is_full(channel, len(body)):
            error = DeliveryError.QUEUE_FULL
        member = self._context.membership.get(to)
        if error is not None or member is None:
            done(now, error or DeliveryError.UNKNOWN_MEMBER)
            return None
        if channel is None:
            channel = _Channel(self._created, to, member.record.start, lane, self._created)
            self._channels[to, lane] = self._by_id[channel.id] = channel
        transfer = Transfer(channel, channel.next_number, body, deadline, done, (1 << block_count(len(body))) - 1)
        channel.transfers[transfer.number] = transfer
        channel.next_number += 1
        channel.size += len(body)
        channel.expires_at = min(channel.expires_at, deadline)
        self._created += 1
        self.queued += 1
        self.queued_size += len(body)
        self._schedule(channel)
        return transfer

    def _is_full(self, channel: _Channel | None, size: int) -> bool:
        if self.queued >= TRANSFERS_MAX or self.queued_size + size > QUEUED_BYTES_MAX:
            return True
        return channel is not None and (
            len(channel.transfers) >= CHANNEL_TRANSFERS_MAX or channel.size + size > CHANNEL_BYTES_MAX
        )

    def cancel(self, transfer: Transfer) -> bool:
        """Stop sending a transfer without calling its `done`. Return False if it had already ended."""
        channel = transfer.channel
        if channel.transfers.pop(transfer.number, None) is None:
            return False
        channel.size -= len(transfer.body)
        self.queued -= 1
        self.queued_size -= len(transfer.body)
        channel.flights = [flight for flight in channel.flights if flight.transfer is not transfer]
        if channel.transfers:
            self._ready.add(channel)
        else:
            del self._channels[channel.to, channel.lane], self._by_id[channel.id]
            self._ready.discard(channel)
            self._context.timers.disarm(Timer.TRANSFER, channel.id)
        return True

    def _finish(self, now: float, transfer: Transfer, error: DeliveryError | None) -> None:
        if self.cancel(transfer):
            transfer.done(now, error)

    def _check_peer(self, now: float, channel: _Channel) -> bool:
        """Return whether a channel's receiver is still running. If not, fail all of its transfers."""
        error = unreachable(self._context, channel.to, channel.start)
        if error is not None:
            for transfer in list(channel.transfers.values()):
                self._finish(now, transfer, error)
        return error is None

    def _schedule(self, channel: _Channel) -> None:
        if channel.transfers:
            self._ready.add(channel)
            self._context.timers.arm(min(channel.retry_at, channel.expires_at), Timer.TRANSFER, channel.id)

    # --- sending --------------------------------------------------------------------------------

    def flush(self, now: float) -> None:
        """Send what the windows and the rate limit allow."""
        if now >= self._refill_at:
            self._refill(now)
        while self._ready and self._allowance:
            channel = self._ready.pop()
            if self._check_peer(now, channel) and self._send_next(now, channel):
                self._allowance -= 1
                self._ready.add(channel)
        # If the refill is overdue, its timer is armed already. A deadline in the past would look like a stall.
        if self._ready and self._refill_at > now:
            self._context.timers.arm(self._refill_at, Timer.TRANSFER_PACE)

    def _refill(self, now: float) -> None:
        """Renew the allowance of the rate limit."""
        is_fan_out = len(self._ready) > PACE_DATAGRAMS
        # First contacts are expensive, so a burst to many members can take longer than `PACE_S`. If every received ack
        # could then start another, one batch of acks would keep the node from its timers and pings for seconds.
        if is_fan_out and self._context.timers.deadline(Timer.TRANSFER_PACE) is not None:
            return
        is_behind = now - self._context.behind_at < BEHIND_S
        self._allowance = PACE_DATAGRAMS_BEHIND if is_fan_out and is_behind else PACE_DATAGRAMS
        self._refill_at = now + PACE_S

    def _send_next(self, now: float, channel: _Channel) -> bool:
        """Send one fragment, and return False if the channel has to wait.

        An unproven address gets one fragment at a time, with a challenge that opens the window once it is echoed.
        """
        context = self._context
        proofs = self._gossip.proofs
        to = channel.to
        address = context.address(to)
        if address is None:
            return False
        if self._tunnels.is_open(to):  # TCP controls congestion, and an echo through it would not prove the address
            is_proven = True
            window = FLIGHTS_MAX
            room = TUNNEL_FRAGMENT_SIZE
        else:
            is_proven = proofs.is_proven(to, address)
            window = channel.window if is_proven else 1
            room = self._gossip.room(to, False) - FRAGMENT_OVERHEAD
        transfer = _next_transfer(channel) if len(channel.flights) < window else None
        if transfer is None or transfer.deadline <= now:
            return False
        block, count = _next_blocks(transfer, room)
        if not count and channel.flights:
            return False
        nonce = 0
        if not is_proven:
            nonce = proofs.pending_challenge(to, address) or context.number()
            proofs.record_challenge(to, nonce, address)
        fragment = Fragment(
            self._local.profile.start,
            channel.start,
            channel.lane,
            transfer.number,
            next(iter(channel.transfers)),
            min(ceil((transfer.deadline - now) * 1000), TIMEOUT_S_MAX * 1000),
            len(transfer.body),
            block,
            transfer.body[block * BLOCK_SIZE : (block + count) * BLOCK_SIZE],
            nonce,
        )
        packet = Packet((fragment,))
        if not self._tunnels.carry(now, to, packet):
            context.emit(Send(to, address, packet))
        blocks = ((1 << count) - 1) << block
        transfer.in_flight |= blocks
        channel.flights.append(_Flight(transfer, blocks, now))
        if len(channel.flights) == 1:
            channel.retry_at = now + self._retry_s(channel)
            self._schedule(channel)
        return True

    def _retry_s(self, channel: _Channel) -> float:
        rtt_s = self._context.times.rtt_s(channel.to)
        first_s = max(RETRY_MIN_S, self._context.settings.probe_timeout_s / 5 if rtt_s is None else RETRY_RTTS * rtt_s)
        if self._tunnels.is_open(channel.to):  # TCP retransmits, so only a closed tunnel or a full receiver loses data
            return max(first_s, RETRY_MAX_S)
        return min(first_s * RETRY_BACKOFF ** min(channel.timeouts, 32), max(first_s, RETRY_MAX_S))

    # --- acks and timeouts ----------------------------------------------------------------------

    def handle_ack(self, now: float, sender: MemberId, ack: FragmentAck) -> None:
        """Record the blocks that have arrived, finish the transfers that have an outcome, and detect losses."""
        if ack.sender_start != self._local.profile.start:
            return
        if ack.nonce:
            self._gossip.proofs.record_response(sender, ack.nonce)
        channel = self._channels.get((sender, ack.lane))
        if channel is None:
            return
        if (acked := channel.transfers.get(ack.number)) is not None:
            acked.missing &= ~ack.blocks
        finished = range(ack.floor, ack.floor + len(ack.outcomes))
        arrived = [
            one
            for one in channel.flights
            if one.transfer.number in finished or (one.transfer is acked and not one.blocks & one.transfer.missing)
        ]
        if arrived:
            channel.flights = [flight for flight in channel.flights if flight not in arrived]
            sent_at = arrived[-1].sent_at
            self._presume_lost(channel, sent_at - REORDERING_RTTS * (now - sent_at))
            channel.window = min(channel.window + len(arrived), FLIGHTS_MAX)
            channel.timeouts = 0
            channel.retry_at = now + self._retry_s(channel)
        for number, outcome in zip(finished, ack.outcomes, strict=True):
            if (transfer := channel.transfers.get(number)) is not None:
                self._finish(now, transfer, OUTCOMES[outcome] if outcome < len(OUTCOMES) else DeliveryError.UNSUPPORTED)
        self._schedule(channel)

    def _presume_lost(self, channel: _Channel, sent_before: float) -> None:
        while channel.flights and channel.flights[0].sent_at < sent_before:
            flight = channel.flights.pop(0)
            flight.transfer.in_flight &= ~flight.blocks

    def handle_timer(self, now: float, id: int) -> None:
        """Fail a channel's overdue transfers, and schedule its unacknowledged fragments for retransmission."""
        channel = self._by_id.get(id)
        if channel is None or not self._check_peer(now, channel):
            return
        if now >= channel.expires_at:
            for transfer in [one for one in channel.transfers.values() if one.deadline <= now]:
                self._finish(now, transfer, DeliveryError.TIMEOUT)
            channel.expires_at = min((one.deadline for one in channel.transfers.values()), default=inf)
        if now >= channel.retry_at:
            channel.retry_at = inf
            if channel.flights:
                self._presume_lost(channel, inf)
                channel.window = max(channel.window // 2, FLIGHTS_MIN)
                channel.timeouts += 1
                if channel.timeouts % RETRIES_PER_RECORD == 0:
                    self._tunnels.send(now, channel.to, (), (Claim(self._local.record),))
                if channel.timeouts >= DOUBT_TIMEOUTS:
                    self._tunnels.doubt(now, channel.to)
        self._schedule(channel)


def _next_transfer(channel: _Channel) -> Transfer | None:
    """Return the first transfer within the receiver's window that has unsent blocks.

    If there is none and nothing is in flight, return the first transfer, whose outcome is still unknown.
    """
    first = next(iter(channel.transfers.values()))
    size = 0
    for transfer in channel.transfers.values():
        size += len(transfer.body)
        if transfer.number >= first.number + TRANSFER_WINDOW or size > WINDOW_BYTES_MAX:
            break
        if transfer.missing & ~transfer.in_flight:
            return transfer
    return None if channel.flights else first


def _next_blocks(transfer: Transfer, room: int) -> tuple[int, int]:
    """Return the index and length of the first run of unsent blocks, cut to fit in `room` bytes."""
    unsent = transfer.missing & ~transfer.in_flight
    first = max(0, (unsent & -unsent).bit_length() - 1)
    rest = len(transfer.body) - first * BLOCK_SIZE
    count = 0
    while unsent >> (first + count) & 1 and min(rest, (count + 1) * BLOCK_SIZE) <= room:
        count += 1
    return first, count
