"""Estimate the bytes and packets that simulated members would send on a real network."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.security.datagram import SEALED_OVERHEAD
from shoal.protocol.swim.effects import Dial, Send, StreamSend
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.world import Node, Step

DATAGRAM_HEADERS_SIZE = 28
"""IPv4 and UDP."""
SEGMENT_HEADERS_SIZE = 52
"""IPv4 and TCP headers, with the timestamp option."""
SYNC_SEGMENTS = 18
"""Segments in both directions, from SYN to the last ACK, in a sync of identical views on Linux loopback."""
FRAME_OVERHEAD = 21
"""Length, type and tag of one frame."""
HANDSHAKE_SIZE = 672
"""Both sides: `python -m benchmarks micro --only handshake`."""


def datagram_size(packet: Packet) -> int:
    """Return the size of a sealed datagram, including IP and UDP headers."""
    return DATAGRAM_HEADERS_SIZE + SEALED_OVERHEAD + len(encode_packet(packet))


class WireCounter:
    """A watcher that counts outgoing traffic, including IP headers."""

    def __init__(self) -> None:
        self.bytes = 0
        self.packets = 0

    def see_step(self, step: Step) -> None:
        """Count a step's datagrams and streams. Each stream counts as many segments as a sync of identical views."""
        for effect in step.effects:
            if type(effect) is Send:
                self.packets += 1
                self.bytes += datagram_size(effect.packet)
            elif type(effect) is StreamSend:
                self.bytes += len(encode_stream_message(effect.message)) + FRAME_OVERHEAD
            elif type(effect) is Dial and effect.purpose is not Purpose.WATCH:  # opened once, so not an idle cost
                self.packets += SYNC_SEGMENTS
                self.bytes += HANDSHAKE_SIZE + SYNC_SEGMENTS * SEGMENT_HEADERS_SIZE

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""
