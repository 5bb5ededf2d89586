"""The members that take part in user events, and the tree along which a new segment reaches them.

In a small cluster the sender pushes to everyone. In a large one it cuts the ring of member IDs into `RELAY_FANOUT` arcs
and pushes to the first member of each, which does the same within its arc. Each member receives one copy, after at most
four hops among 4,000 members. Repair makes up for lost datagrams and dead relays.
"""

from bisect import bisect_left, bisect_right

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Packet, Ping
from shoal.protocol.wire.segment import SEGMENT_DATA_MAX, LogHeads, Segment, SegmentMessage, SegmentPush
from shoal.protocol.wire.statement import CAN_EVENTS, STREAM_PACKETS

DIRECT_MAX = 32
"""The most peers to which a sender pushes directly."""
RELAY_FANOUT = 8
UNPROVEN_BURST = 4
"""Datagrams to an unverified address; after that, one per probe interval. Each follows a ping that verifies it."""
SMALL_SEGMENT_DATA_MAX = 1_024
"""The data per segment while some peer cannot use a tunnel. Its datagram then fits an MTU of 1,280 bytes."""


def _size_max(message: SegmentMessage) -> int:
    """Return an upper bound on the size of a packet with this message."""
    if isinstance(message, SegmentPush):
        return len(message.segment.raw) + 32
    return 65 * len(message.heads) + 8 if isinstance(message, LogHeads) else 320


class EventPeers:
    """Sends event messages, and only to members that announce the capability."""

    def __init__(self, context: Context, gossip: Gossiper, tunnels: Tunnels) -> None:
        self._context = context
        self._gossip = gossip
        self._tunnels = tunnels
        self.doubt = tunnels.doubt
        """Reports that a peer's datagrams seem to get lost."""
        self._ring: list[MemberId] = []
        self._generation = -1
        self._all_tunnel = True
        self._unproven = Budget(context.settings.probe_interval_s, UNPROVEN_BURST)

    @property
    def ring(self) -> list[MemberId]:
        """The other live members that have the capability, sorted by ID."""
        context = self._context
        if self._generation != context.membership.generation:
            self._generation = context.membership.generation
            others = (id for id in context.membership.live_ids() if id != context.own_id)
            self._ring = sorted(id for id in others if context.is_capable(id, CAN_EVENTS))
            self._all_tunnel = all(context.is_capable(id, STREAM_PACKETS) for id in self._ring)
        return self._ring

    @property
    def segment_data_max(self) -> int:
        """The most data that this node puts in a segment."""
        return SMALL_SEGMENT_DATA_MAX if self.ring and not self._all_tunnel else SEGMENT_DATA_MAX

    @property
    def is_direct(self) -> bool:
        """Whether the cluster is small enough for senders to push to every member."""
        return len(self.ring) <= DIRECT_MAX

    def send(self, now: float, to: MemberId, message: SegmentMessage) -> None:
        """Send a message in a datagram of its own, or through a tunnel."""
        context = self._context
        proofs = self._gossip.proofs
        address = context.address(to)
        if address is None or not context.is_capable(to, CAN_EVENTS):
            return
        packet = Packet((message,))
        if self._tunnels.carry(now, to, packet):
            return
        is_proven = proofs.is_proven(to, address)
        fits = _size_max(message) <= self._gossip.room(to, False)
        if not (is_proven and fits):  # a ping verifies the address, and its ack ends the introductions
            if self._unproven.take(now, to):
                ping = Ping(proofs.pending_challenge(to, address) or context.number())
                self._gossip.send(now, to, (ping,), piggyback=False)
            elif not is_proven:
                return
        context.emit(Send(to, address, packet, is_plain=not fits))

    def push(self, now: float, segment: Segment, age_ms: int, until: MemberId) -> int:
        """Push a segment to the members between this node and `until`. Return the number of datagrams.

        With this node's own ID, that is the whole ring.
        """
        ring = self.ring
        own_id = self._context.own_id
        start, stop = bisect_right(ring, own_id), bisect_left(ring, until)
        arc = ring[start:stop] if own_id < until else ring[start:] + ring[:stop]
        if not self.is_direct and (restarting := self._context.membership.restarting):  # they would not relay it
            arc = [id for id in arc if id not in restarting]
        step = 1 if self.is_direct else max(1, -(-len(arc) // RELAY_FANOUT))
        firsts = arc[::step]
        for to, following in zip(firsts, (*firsts[1:], until), strict=False):
            self.send(now, to, SegmentPush(segment, age_ms, following if step > 1 else None))
        self._context.counters.segments_sent += len(firsts)
        return len(firsts)
