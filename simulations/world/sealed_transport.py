"""The faithful transport, which encodes, encrypts and decrypts every message as node/transport/driver.py does.

A generator seeded by the world replaces the operating system's randomness.
"""

from collections import Counter
from collections.abc import Callable
from random import Random

from shoal.protocol.address import Address
from shoal.protocol.error import BadSignature, InvalidRequest, MalformedMessage
from shoal.protocol.rekey.updater import tag_key_changes
from shoal.protocol.security.datagram import MUTE_S, sealing_key_id
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.security.opened import DropReason
from shoal.protocol.swim.context import Sign
from shoal.protocol.swim.effects import KeyChangeReceived, Send
from shoal.protocol.swim.gossip.gossiper import Room
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.members.address_proof import Credit
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import Record, Revocation, Statement
from shoal.simulations.world.later_version import add_message, is_later
from shoal.simulations.world.node import Node
from shoal.simulations.world.sealed_guard import Guard
from shoal.simulations.world.sealed_key import SealedKeys
from shoal.simulations.world.sealed_stream import SealedStreams
from shoal.simulations.world.signature_oracle import make_key
from shoal.simulations.world.world import World

Tap = Callable[[Node, Node, bytes], None]
"""Called with a datagram's sender, receiver and bytes."""
NOT_SENT = "not_sent"
"""An additional drop reason, for datagrams that the sender could not seal."""


class SealedTransport:
    """Delivers bytes by address alone, so the receiver may be unable to decrypt them."""

    def __init__(self, world: World) -> None:
        """Generate the cluster keys, and seed the source of all nonces and ephemeral keys."""
        self._world = world
        self._guards: dict[int, Guard] = {}
        self._identities: dict[bytes, Identity] = {}
        entropy = self._entropy = Random(world.rng.getrandbits(128)).randbytes
        self.drops: Counter[str] = Counter()
        """Dropped datagrams, by reason."""
        self.tap: Tap | None = None
        """Called for each datagram to an address where a process listens, before any packet loss."""
        self.keys = SealedKeys(world, self.guard_of, entropy)
        self.streams = SealedStreams(world, self.guard_of, entropy)
        self.dial, self.judge_peer = self.streams.dial, self.streams.judge_peer
        self.send_on_stream, self.close_stream = self.streams.send, self.streams.close
        self.open_streams, self.end_process = self.streams.count, self.streams.end_process
        self.open_watches, self.reset_streams = self.streams.count_watches, self.streams.reset
        self.add_key, self.use_key, self.retire_key = self.keys.add, self.keys.use, self.keys.retire
        self.key_holders = self.keys.holders

    def guard_of(self, node: Node) -> Guard:
        """Return a node's current or most recent guard."""
        return self._guards[node.index]

    # --- members --------------------------------------------------------------------------------

    def make_identity(self, index: int, created_ms: int) -> tuple[MemberId, bytes, bytes]:
        """Derive an identity from a member's number. Its secret is the Ed25519 seed."""
        identity = Identity.generate(created_ms, lambda size: make_key(index)[:size])
        self._identities[identity.seed] = identity
        return identity.id, identity.public_key, identity.seed

    def signer(self, key: bytes) -> Sign:
        """Sign as a member of this cluster."""
        return StatementSigner(self._identities[key], self.keys.cluster_id).sign

    def room(self, index: int) -> Room:
        """Query the node's cipher lazily, because the engine is created first."""

        def room(peer: MemberId, introduce: bool) -> int:
            return self._guards[index].room(peer, introduce)

        return room

    def credit(self, index: int) -> Credit:
        """Query the node's cipher lazily."""

        def credit(peer: MemberId) -> int:
            return self._guards[index].credit(peer)

        return credit

    def start_process(self, node: Node, start_incarnation: int) -> None:
        """Create a guard from the keys on the node's disk. An empty disk gets the operator's key file."""
        stored = node.disk.keyring
        keyring = node.disk.keyring = self.keys.copy_key_file() if stored is None else stored.copy()
        identity = self._identities[node.key]
        guard = self._guards[node.index] = Guard(node, identity, keyring, start_incarnation, self._entropy)
        guard.keys.update_engine(node.now(self._world.now))

    def raise_start(self, node: Node, incarnation: int) -> None:
        """Restart the counter of a node's cipher."""
        self._guards[node.index].cipher.restart(incarnation)

    def keyring(self, node: Node) -> Keyring:
        """Return a node's cluster keys."""
        return self._guards[node.index].keyring

    def merge_key_change(self, node: Node, effect: KeyChangeReceived) -> None:
        """Merge a change that a member sent."""
        self.keys.merge(node, effect)

    def record_revocation(self, node: Node, revocation: Revocation) -> None:
        """Drop the cluster keys that a revoked member added."""
        if revocation.revoked:
            self._guards[node.index].keys.drop_keys_of(node.now(self._world.now), revocation.subject)

    # --- sending --------------------------------------------------------------------------------

    def send(self, node: Node, effect: Send) -> None:
        """Seal a packet for its receiver, and send it to the address where that member should be."""
        public_key = node.engine.public_key(effect.to)
        if public_key is None:
            return
        gate = self._guards[node.index].cipher
        if effect.introduce:
            gate.forget_answer(effect.to)
        try:
            packet = add_message(effect.packet) if is_later(node.profile) else effect.packet
            payload = encode_packet(packet)
            record = node.engine.local.record.raw
            datagram = gate.seal(effect.to, public_key, payload, record, is_plain=effect.is_plain)
        except InvalidRequest, MalformedMessage:
            self.drops[NOT_SENT] += 1
            return
        if effect.is_answer:
            gate.spend(effect.to, len(datagram))
        self._carry(node, effect.address, datagram)

    def open_statement(self, node: Node, raw: bytes) -> Statement | None:
        """Verify a statement that a node has reassembled."""
        return self.guard_of(node).verifier.open_statement(raw)

    def inject(self, node: Node, target: Node, packet: Packet, introduction: Record | None = None) -> None:
        """Seal and send a packet that bypasses the engine. Its statements are sent unchanged, even if forged.

        Raises:
            InvalidRequest: it is too long for one datagram.
        """
        guard = self._guards[node.index]
        guard.lift_answer_limit(target.id)
        gate = guard.cipher
        if introduction is not None:
            gate.forget_answer(target.id)
        record = introduction or node.engine.local.record
        self.inject_bytes(
            node, target, gate.seal(target.id, target.profile.public_key, encode_packet(packet), record.raw)
        )

    def inject_bytes(self, source: Node, target: Node, datagram: bytes) -> None:
        """Send arbitrary bytes, such as a recording or noise, from one machine to another."""
        source.sent += 1
        self._carry(source, target.address, datagram)

    def _carry(self, source: Node, address: Address, datagram: bytes) -> None:
        world = self._world
        target = world.node_at(address)
        if target is None:
            return
        if self.tap is not None:
            self.tap(source, target, datagram)
        for delay_s in world.network.datagram_delays(source, target, len(datagram)):
            world.schedule.plan(world.schedule.now + delay_s, self._arrive, (address, datagram))

    # --- receiving ------------------------------------------------------------------------------

    def _arrive(self, parcel: tuple[Address, bytes]) -> None:
        world = self._world
        target = world.node_at(parcel[0])
        if target is None:
            return
        if target.is_stalled(world.schedule.now):
            target.enqueue(target.backlog, (self._open, (target, parcel[1])))
        else:
            self._open((target, parcel[1]))

    def _open(self, arrived: tuple[Node, bytes]) -> None:
        target, datagram = arrived
        world, guard = self._world, self._guards[target.index]
        now = target.now(world.schedule.now)
        opened = guard.cipher.open(now, datagram)
        if isinstance(opened, DropReason):
            self.drops[opened.value] += 1
            return
        sender, introduction = opened.sender, opened.introduction
        try:
            packet = decode_packet(opened.payload, guard.verifier.open_statement, guard.verifier.open_segment)
        except MalformedMessage:
            self.drops[DropReason.MALFORMED.value] += 1
            return
        except BadSignature:
            self.drops[DropReason.BAD_SIGNATURE.value] += 1
            guard.cipher.mute(sender, now + MUTE_S)
            world.mute(target, sender)
            return
        claims = packet.claims if introduction is None else (Claim(introduction), *packet.claims)
        effects = target.engine.handle_introduced(now, sender, packet, introduction, opened.newest_key_id)
        world.perform(target, "packet", tag_key_changes(effects, sealing_key_id(datagram)), claims, packet)
