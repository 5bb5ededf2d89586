"""Tunnels: streams that carry facts, events, queries and direct messages when a path drops their datagrams.

A tunnel is dialed when there is something to send to a member whose path `DatagramCheck` distrusts. Both sides then use
it, until it has been idle for `IDLE_S` or the path has recovered. It is as unreliable as a datagram: packets are lost
when it closes or cannot be opened, and transfers and event repair retransmit as usual.

A tunnel that brings no response for `IDLE_S` is closed too, unless its peer may be behind. After a few losses of one
segment, TCP's backoff holds up the whole stream for far longer than it takes to dial another.

Probes and gossip never use a tunnel, so the failure detector keeps testing the real path.
"""

from collections import deque
from math import inf

import msgspec

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.datagram_check import DatagramCheck
from shoal.protocol.swim.effects import Dial, StreamClose, StreamSend
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Message, Packet, StreamMessage, TunnelPacket, Unknown
from shoal.protocol.wire.relay import RelayMessage
from shoal.protocol.wire.segment import SegmentMessage
from shoal.protocol.wire.statement import STREAM_PACKETS
from shoal.protocol.wire.transfer import Fragment, FragmentAck

TUNNELS_MAX = 32
"""Tunnels in each direction. Incoming ones then leave half of the transport's slots to syncs and pings."""
QUEUED_MAX = 64
"""Packets that wait for a dial: one round of event repair. Beyond this, the oldest is dropped."""
IDLE_S = 5.0
"""An unused tunnel is closed after this time, well before the transport would time it out."""
EVICTABLE_S = 0.2
EVICTABLE_DIAL_S = 2.0
"""How long a tunnel must have been idle, or a dial pending, before another dial may take its slot."""
DIAL_PERIOD_S = 0.5
DIALS_BURST = 2
"""The rate limit on dials to one member."""

_Carried = SegmentMessage | Fragment | FragmentAck | RelayMessage | Unknown


class _Tunnel(msgspec.Struct, eq=False):
    stream: int
    peer: MemberId
    start: int | None
    """The start ID in the peer's record when the tunnel was created."""
    used_at: float
    address: Address | None = None
    """The address that this node dialed, or None if the peer dialed."""
    is_open: bool = False
    unanswered_since: float = inf
    """The time of the first packet that was sent after the last one arrived."""
    queue: deque[Packet] = msgspec.field(default_factory=lambda: deque(maxlen=QUEUED_MAX))


class Tunnels:
    """This node's tunnels. While all paths are healthy there are none, and no timer runs."""

    def __init__(self, context: Context, gossip: Gossiper, check: DatagramCheck) -> None:
        self._context = context
        self._gossip = gossip
        self._check = check
        self.doubt = check.doubt
        """Reports that a member's datagrams seem to get lost."""
        self.may_be_behind = check.may_be_behind
        self._streams: dict[int, _Tunnel] = {}
        self._preferred: dict[MemberId, _Tunnel] = {}
        """The tunnel used for sending to each peer. There are two if both sides dialed at once."""
        self._dials = Budget(DIAL_PERIOD_S, DIALS_BURST)

    def __len__(self) -> int:
        return len(self._streams)

    def __contains__(self, stream: int) -> bool:
        return stream in self._streams

    def is_open(self, peer: MemberId) -> bool:
        """Return whether packets for a peer currently travel through a tunnel."""
        tunnel = self._preferred.get(peer)
        return tunnel is not None and tunnel.is_open

    # --- sending --------------------------------------------------------------------------------

    def carry(self, now: float, to: MemberId, packet: Packet) -> bool:
        """Send a packet through a tunnel if the path needs one. Return False if the caller should send a datagram.

        While a tunnel is being dialed, the packet takes both routes.
        """
        tunnel = self._preferred.get(to)
        if self._check.is_distrusted(now, to):
            self._check.recheck(now, to)
            tunnel = tunnel or self._dial(now, to)
        if tunnel is None:
            return False
        if tunnel.is_open:
            self._write(now, tunnel, packet)
        else:
            tunnel.queue.append(packet)
        return tunnel.is_open

    def send(self, now: float, to: MemberId, messages: tuple[Message, ...], claims: tuple[Claim, ...] = ()) -> None:
        """Send messages and claims through a tunnel if the path needs one, and otherwise in a datagram."""
        if not self.carry(now, to, Packet(messages, claims)):
            self._gossip.send(now, to, messages, claims, piggyback=False)

    def _write(self, now: float, tunnel: _Tunnel, packet: Packet) -> None:
        tunnel.used_at = now
        tunnel.unanswered_since = min(tunnel.unanswered_since, now)
        self._context.counters.packets_tunneled += 1
        self._context.emit(StreamSend(tunnel.stream, TunnelPacket(packet)))

    # --- opening and closing --------------------------------------------------------------------

    def _dial(self, now: float, to: MemberId) -> _Tunnel | None:
        context = self._context
        address = context.address(to)
        if context.standing.has_left or address is None or not context.is_capable(to, STREAM_PACKETS):
            return None
        dialed = [one for one in self._streams.values() if one.address is not None]
        evicted = min(dialed, key=_evictable_at) if len(dialed) >= TUNNELS_MAX else None
        if (evicted is not None and now < _evictable_at(evicted)) or not self._dials.take(now, to):
            return None
        if evicted is not None:
            self._close(evicted)
        tunnel = self._add(now, context.new_stream(), to, address)
        context.emit(Dial(tunnel.stream, to, address, Purpose.TUNNEL))
        return tunnel

    def _add(self, now: float, stream: int, peer: MemberId, address: Address | None) -> _Tunnel:
        tunnel = self._streams[stream] = self._preferred[peer] = _Tunnel(stream, peer, self._start(peer), now, address)
        return tunnel

    def _start(self, peer: MemberId) -> int | None:
        member = self._context.membership.get(peer)
        return None if member is None else member.record.start

    def handle_opened(self, now: float, stream: int, peer: MemberId, purpose: Purpose | None) -> bool:
        """Handle a completed handshake. Return False if the stream is not a tunnel, or its peer was just revoked."""
        context = self._context
        tunnel = self._streams.get(stream)
        if purpose is Purpose.TUNNEL and not context.membership.revocations.is_revoked(peer):
            accepted = [one for one in self._streams.values() if one.address is None]
            if len(accepted) >= TUNNELS_MAX:
                self._close(min(accepted, key=_evictable_at))
            tunnel = self._add(now, stream, peer, None)
            self._check.doubt(now, peer)
        if tunnel is None:
            return False
        if tunnel.address is not None:
            self._gossip.proofs.prove(peer, tunnel.address)
        tunnel.is_open = True
        tunnel.used_at = now
        self._preferred[peer] = tunnel
        context.timers.arm(now + IDLE_S, Timer.TUNNEL, stream)
        while tunnel.queue:
            self._write(now, tunnel, tunnel.queue.popleft())
        return True

    def unwrap(self, now: float, stream: int, message: StreamMessage) -> tuple[MemberId, Packet]:
        """Return the sender and the packet of a message that arrived through a tunnel.

        Raises:
            MalformedMessage: the message does not belong in a tunnel.
        """
        tunnel = self._streams[stream]
        if isinstance(message, Unknown):
            return tunnel.peer, Packet((message,))
        if not isinstance(message, TunnelPacket):
            raise MalformedMessage(f"unexpected {type(message).__name__} on a stream opened for another purpose")
        if not all(isinstance(one, _Carried) for one in message.packet.messages):
            raise MalformedMessage("a tunnel carries only packets of facts, user events and transfers")
        tunnel.used_at = now
        tunnel.unanswered_since = inf
        self._preferred.setdefault(tunnel.peer, tunnel)
        return tunnel.peer, message.packet

    def handle_timer(self, now: float, stream: int) -> None:
        """Close a tunnel if it is idle or stalled."""
        tunnel = self._streams[stream]
        stalled_since = inf if self.may_be_behind(now, tunnel.peer) else tunnel.unanswered_since
        due = min(tunnel.used_at, stalled_since) + IDLE_S
        if now >= due:
            self._close(tunnel)
        else:
            self._context.timers.arm(due, Timer.TUNNEL, stream)

    def handle_alive(self, now: float, id: MemberId) -> None:
        """Close the tunnels to an earlier process of a member."""
        tunnel = self._preferred.get(id)
        if tunnel is not None and tunnel.start not in (None, self._start(id)):
            self.close_with(now, id)

    def close_with(self, now: float, id: MemberId) -> None:
        """Close the tunnels with a member that is gone, or whose path has recovered."""
        del now
        for tunnel in [one for one in self._streams.values() if one.peer == id]:
            self._close(tunnel)

    def _close(self, tunnel: _Tunnel) -> None:
        self.handle_closed(tunnel.stream)
        self._context.emit(StreamClose(tunnel.stream))

    def handle_closed(self, stream: int) -> None:
        """Forget a stream that failed to open or was closed. Ignore it if it is not a tunnel."""
        tunnel = self._streams.pop(stream, None)
        if tunnel is not None:
            self._context.timers.disarm(Timer.TUNNEL, stream)
            if self._preferred.get(tunnel.peer) is tunnel:
                del self._preferred[tunnel.peer]


def _evictable_at(tunnel: _Tunnel) -> float:
    return tunnel.used_at + (EVICTABLE_S if tunnel.is_open else EVICTABLE_DIAL_S)
