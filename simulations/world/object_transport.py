"""Passes datagrams between engines as objects, after checking their signatures."""

from shoal.protocol.security.datagram import INTRODUCTION_OVERHEAD, INTRODUCTION_SIZE_MIN, SEALED_OVERHEAD
from shoal.protocol.swim.context import Sign
from shoal.protocol.swim.effects import KeyChangeReceived, Send
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId, compose_ulid
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import encode_packet, without_skipped_claims
from shoal.protocol.wire.statement import Record, Revocation, Statement, decode_statement
from shoal.simulations.world.later_version import add_message, is_later
from shoal.simulations.world.node import Node
from shoal.simulations.world.signature_oracle import hash_signer, make_key, readable
from shoal.simulations.world.stream import ObjectStreams
from shoal.simulations.world.world import World

Parcel = tuple[Node, MemberId, Packet, Record | None]
"""Target, sender, packet, and the sender's record as its introduction."""


def _datagram_size(packet: Packet, introduction: Record | None) -> int:
    """Return how many bytes a packet would take on the wire."""
    size = len(encode_packet(packet))
    if introduction is None:
        return size + SEALED_OVERHEAD
    return max(INTRODUCTION_SIZE_MIN, size + INTRODUCTION_OVERHEAD + len(introduction.raw))


class ObjectTransport:
    """The fast transport, which skips encoding. Receivers drop forged statements and mute their sender."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._schedule = world.schedule
        self._streams = ObjectStreams(world)
        self.dial = self._streams.dial
        self.judge_peer = self._streams.judge_peer
        self.send_on_stream = self._streams.send
        self.close_stream = self._streams.close
        self.open_streams = self._streams.count
        self.open_watches = self._streams.count_watches
        self.reset_streams = self._streams.reset

    # --- members --------------------------------------------------------------------------------

    def make_identity(self, index: int, created_ms: int) -> tuple[MemberId, bytes, bytes]:
        """Return an ID that commits to a key derived from the member's number."""
        key = make_key(index)
        return MemberId(compose_ulid(created_ms, make_key(index + 1_000_000)[:10])), key, key

    def signer(self, key: bytes) -> Sign:
        """Sign with a hash."""
        return hash_signer(key)

    def room(self, index: int) -> None:
        """Return None, so that the engine uses its own estimate."""
        del index

    def credit(self, index: int) -> None:
        """Return None, because objects have no size in bytes."""
        del index

    def start_process(self, node: Node, start_incarnation: int) -> None:
        """Do nothing, because there is no session state."""

    def raise_start(self, node: Node, incarnation: int) -> None:
        """Do nothing, because there is no datagram counter."""

    def end_process(self, node: Node) -> None:
        """Reset a process's streams."""
        self._streams.end_process(node)

    # --- datagrams ------------------------------------------------------------------------------

    def send(self, node: Node, effect: Send) -> None:
        """Send to the node with that ID at that address. No other node could decrypt a real datagram."""
        world, id = self._world, node.id
        target = world.by_id.get(effect.to)
        if target is None or not target.running or target.address != effect.address:
            target = world.listener(effect.to, effect.address)
            if target is None:
                return
        there = target.engine
        held = there.membership.get(id)
        if held is None:
            is_stranger = there.public_key(id) is None
        else:
            is_stranger = held.record.start != node.engine.local.profile.start
        introduction: Record | None = None
        if effect.introduce or is_stranger:  # the gate automatically adds an introduction for unknown peers
            introduction = node.engine.local.record
        network, schedule = world.network, self._schedule
        packet = add_message(effect.packet) if is_later(node.profile) else effect.packet
        parcel = (target, id, packet, introduction)
        if network.is_calm:
            schedule.plan(schedule.now + network.latency.draw(world.rng), self._arrive, parcel)
            return
        size = _datagram_size(packet, introduction) if network.limits_size else 0
        for delay_s in network.datagram_delays(node, target, size):
            schedule.plan(schedule.now + delay_s, self._arrive, parcel)

    def open_statement(self, node: Node, raw: bytes) -> Statement | None:
        """Verify a statement that a node has reassembled."""
        del node
        statement = decode_statement(raw)
        return statement if self._world.signatures.is_genuine(statement) else None

    def inject(self, node: Node, target: Node, packet: Packet, introduction: Record | None = None) -> None:
        """Send a packet that bypasses the engine."""
        node.sent += 1
        for delay_s in self._world.network.datagram_delays(node, target):
            parcel = (target, node.id, packet, introduction)
            self._world.schedule.plan(self._world.now + delay_s, self._arrive, parcel)

    def _arrive(self, parcel: Parcel) -> None:
        target, virtual = parcel[0], self._schedule.now
        if not target.running:
            return
        if virtual < target.paused_until or virtual < target.blocked_until:
            target.enqueue(target.backlog, (self._open, parcel))
        else:
            self._open(parcel)

    def _open(self, parcel: Parcel) -> None:
        target, sender, packet, introduction = parcel
        world, clock = self._world, target.clock
        if world.muted and world.is_muted(target, sender):
            return
        revocations = target.engine.membership.revocations
        if len(revocations) and revocations.is_revoked(sender):  # the gate's first check
            return
        if world.messaging.fired and world.signatures.has_forged_segment(target, packet):
            world.mute(target, sender)
            return
        now = self._schedule.now * clock.rate + clock.offset_s
        if introduction is None and not packet.claims:
            world.perform(target, "packet", target.engine.handle_packet(now, sender, packet), (), packet)
            return
        if packet.claims:
            readable_claims = readable(target, packet.claims)
            if len(readable_claims) < len(packet.claims):
                packet = without_skipped_claims(packet.messages, readable_claims)
        claims = packet.claims if introduction is None else (Claim(introduction), *packet.claims)
        for claim in claims:
            if not world.signatures.is_genuine(claim.statement):
                world.mute(target, sender)
                return
        effects = target.engine.handle_introduced(now, sender, packet, introduction)
        world.perform(target, "packet", effects, claims, packet)

    # --- keys -----------------------------------------------------------------------------------

    def keyring(self, node: Node) -> Keyring | None:
        """Return None, because this transport does not encrypt."""
        del node
        return None

    def record_revocation(self, node: Node, revocation: Revocation) -> None:
        """Do nothing, because this transport does not encrypt."""

    def merge_key_change(self, node: Node, effect: KeyChangeReceived) -> None:
        """Do nothing, because this transport does not encrypt."""
