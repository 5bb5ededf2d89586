"""The event forger: alters the segments that it receives, and signs new ones in their senders' names."""

from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.segment import Segment, SegmentPush, decode_segment, encode_segment
from shoal.protocol.wire.statement import CAN_EVENTS, SIGNATURE_SIZE
from shoal.simulations.attackers.attacker import ROOM
from shoal.simulations.world import Node, Step, World


class EventForger:
    """A watcher that sends one forgery for each segment that arrives at its node. The node's engine stays honest."""

    def __init__(self, world: World, node: Node, for_s: float) -> None:
        self._world, self._node = world, node
        self._ends_at = world.now + for_s
        self._sign = world.transport.signer(node.key)

    def see_step(self, step: Step) -> None:
        """Forge the received segments of other members that fit in a datagram with an introduction."""
        if step.node is self._node and step.at < self._ends_at and isinstance(step.detail, Packet):
            for message in step.detail.messages:
                segment = message.segment if isinstance(message, SegmentPush) else None
                if segment is not None and segment.sender != self._node.id and len(segment.raw) <= ROOM:
                    self._send(self._forge(segment))

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore faults."""

    def _forge(self, segment: Segment) -> Segment:
        """Return the segment with altered data, or a copy that poses as the next segment, which nobody has yet."""
        signature, body = segment.raw[:SIGNATURE_SIZE], segment.raw[SIGNATURE_SIZE:]
        method = self._world.rng.choice(("alter", "renumber", "sign"))
        if method == "alter":
            return decode_segment(signature + body[:-1] + bytes((body[-1] ^ 1,)))
        index, first = segment.index + 1, segment.last + 1
        body = encode_segment(segment.sender, segment.run, index, first, segment.count, segment.part, segment.data)
        return decode_segment((self._sign(body) if method == "sign" else signature) + body)

    def _send(self, forged: Segment) -> None:
        world = self._world
        target = world.rng.choice(world.nodes)
        if target is not self._node and target.profile.capabilities & CAN_EVENTS:
            world.messaging.counts["events_forged"] += 1
            world.transport.inject(self._node, target, Packet((SegmentPush(forged),)))
