"""The receiving half of reliable transfers: reassembly, ordering and duplicate suppression.

For each sender and lane, the receiver remembers the sender's floor and the outcomes of the transfers above it. That is
enough to acknowledge a retransmission without delivering it again. The state need not survive a restart, because every
fragment names the process that it is meant for.
"""

from collections.abc import Callable

import msgspec

from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.messaging.transfer_sender import WINDOW_BYTES_MAX
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.delivery import OUTCOMES, DeliveryError
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.transfer import ACK_OVERHEAD, BLOCK_SIZE, Fragment, FragmentAck, Lane, block_count

REASSEMBLY_BYTES_MAX = 32 << 20
"""Memory for incomplete transfers in total. Beyond it, new ones are ignored and their senders retry. Transfers that are
not next in their lane may only fill half, so that those which they wait for can always make progress."""
CHANNELS_MAX = 32_768
"""Pairs of sender and lane that are remembered. The least recently used is dropped first."""
SWEEP_S = 1.0
"""How often abandoned transfers are freed, while any are incomplete."""

Deliver = Callable[[float, MemberId, Lane, bytes, float], DeliveryError | None]
"""Given the time and a transfer's sender, lane, body and deadline, returns the outcome to report."""


class _Partial(msgspec.Struct):
    body: bytearray
    deadline: float
    blocks: int = 0

    @property
    def is_complete(self) -> bool:
        return self.blocks == (1 << block_count(len(self.body))) - 1


class _Channel(msgspec.Struct, eq=False):
    start: int
    floor: int
    outcomes: bytes = b""
    partials: dict[int, _Partial] = msgspec.field(default_factory=dict)

    @property
    def next_number(self) -> int:
        return self.floor + len(self.outcomes)


class TransferReceiver:
    """Reassembles transfers, and delivers each at most once and in its lane's order."""

    def __init__(
        self, context: Context, gossip: Gossiper, tunnels: Tunnels, local: OwnRecord, deliver: Deliver
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._tunnels = tunnels
        self._local = local
        self._deliver = deliver
        self._channels: dict[tuple[MemberId, int], _Channel] = {}
        self._incomplete: dict[_Channel, None] = {}
        self.buffered_size = 0

    def handle_fragment(self, now: float, sender: MemberId, fragment: Fragment) -> None:
        """Store a fragment, deliver the transfers that it completes or unblocks, and acknowledge it."""
        context = self._context
        member = context.membership.get(sender)
        if member is None or member.record.start != fragment.sender_start:
            return
        if fragment.receiver_start != self._local.profile.start:
            self._reject(now, sender, fragment, DeliveryError.RESTARTED, Claim(self._local.record))
            return
        if fragment.lane >= len(Lane):
            self._reject(now, sender, fragment, DeliveryError.UNSUPPORTED)
            return
        channel = self._channel(sender, fragment)
        if fragment.floor > channel.floor:
            channel.outcomes = channel.outcomes[fragment.floor - channel.floor :]
            channel.floor = fragment.floor
            self._free(channel, [number for number in channel.partials if number < channel.floor])
        self._deliver_complete(now, sender, Lane(fragment.lane), channel)
        if fragment.number >= channel.next_number and not self._store(now, channel, fragment):
            return
        self._deliver_complete(now, sender, Lane(fragment.lane), channel)
        if channel.partials:
            self._incomplete[channel] = None
            if context.timers.deadline(Timer.REASSEMBLY) is None:
                context.timers.arm(now + SWEEP_S, Timer.REASSEMBLY)
        partial = channel.partials.get(fragment.number)
        outcomes = channel.outcomes[: max(1, self._gossip.room(sender, False) - ACK_OVERHEAD)]
        blocks = 0 if partial is None else partial.blocks
        ack = FragmentAck(
            channel.start, fragment.lane, channel.floor, outcomes, fragment.number, blocks, fragment.nonce
        )
        self._tunnels.send(now, sender, (ack,))

    def _reject(self, now: float, sender: MemberId, fragment: Fragment, error: DeliveryError, *claims: Claim) -> None:
        outcome = bytes((OUTCOMES.index(error),))
        number = fragment.number
        ack = FragmentAck(fragment.sender_start, fragment.lane, number, outcome, number, 0, fragment.nonce)
        self._tunnels.send(now, sender, (ack,), claims)

    def _channel(self, sender: MemberId, fragment: Fragment) -> _Channel:
        """Return the state of a fragment's lane. It starts afresh if the sender has restarted."""
        key = (sender, fragment.lane)
        channel = self._channels.pop(key, None)
        if channel is None or channel.start != fragment.sender_start:
            channel = _Channel(fragment.sender_start, fragment.floor)
        put_bounded(self._channels, key, channel, CHANNELS_MAX)
        return channel

    def _store(self, now: float, channel: _Channel, fragment: Fragment) -> bool:
        """Copy a fragment's data into its transfer. Return False if there is no memory for it."""
        if fragment.size and not fragment.data:
            return True
        partial = channel.partials.get(fragment.number)
        if partial is None:
            if not self._has_capacity(channel, fragment):
                return False
            partial = _Partial(bytearray(fragment.size), now + fragment.timeout_ms / 1000)
            channel.partials[fragment.number] = partial
            self.buffered_size += fragment.size
        elif len(partial.body) != fragment.size:
            return False
        offset = fragment.block * BLOCK_SIZE
        partial.body[offset : offset + len(fragment.data)] = fragment.data
        partial.blocks |= ((1 << block_count(len(fragment.data))) - 1) << fragment.block
        return True

    def _has_capacity(self, channel: _Channel, fragment: Fragment) -> bool:
        total = self.buffered_size + fragment.size
        if fragment.number == channel.next_number:
            return len(fragment.data) == fragment.size or total <= REASSEMBLY_BYTES_MAX
        own = sum(len(partial.body) for partial in channel.partials.values()) + fragment.size
        return own <= WINDOW_BYTES_MAX and total <= REASSEMBLY_BYTES_MAX // 2

    def _deliver_complete(self, now: float, sender: MemberId, lane: Lane, channel: _Channel) -> None:
        while (partial := channel.partials.get(channel.next_number)) is not None and partial.is_complete:
            self._free(channel, [channel.next_number])
            error = self._deliver(now, sender, lane, bytes(partial.body), partial.deadline)
            channel.outcomes += bytes((OUTCOMES.index(error),))

    def _free(self, channel: _Channel, numbers: list[int]) -> None:
        for number in numbers:
            self.buffered_size -= len(channel.partials.pop(number).body)
        if not channel.partials:
            self._incomplete.pop(channel, None)

    def handle_timer(self, now: float) -> None:
        """Free the incomplete transfers that their senders have given up on."""
        for channel in list(self._incomplete):
            self._free(channel, [number for number, partial in channel.partials.items() if partial.deadline <= now])
        if self._incomplete:
            self._context.timers.arm(now + SWEEP_S, Timer.REASSEMBLY)
