"""Traffic that an attacker can direct to a third party's address through members. All messages are sealed."""

from collections.abc import Callable
from statistics import median

import pytest

from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.members.address_proof import AddressProofs
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim, Message, Packet, Ping, PingReq
from shoal.protocol.wire.packet import encode_packet
from shoal.simulations.attackers.signer import Signer, made_up_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.network import Latency
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.world.sealed_cluster import sealed_cluster

PROBES_SIZE = 5 * 512
"""Bytes per second that any member receives from the probes of five others."""


class Reflection:
    """Five members, one of which uses another to attack an outside host."""

    def __init__(self, seed: int = 1) -> None:
        self.world, self.transport, nodes = sealed_cluster(seed=seed)
        self.world.run(30.0)
        self.relay, self.mallory = nodes[0], nodes[4]
        self.victim = self.world.add("victim")
        self.signer = self.make_up(0, self.victim)
        self.sent = self.received = 0
        self.transport.tap = self._count

    def make_up(self, serial: int, place: Node) -> Signer:
        """Create a fake identity whose record has a node's address."""
        return made_up_signer(self.world, self.mallory, serial, address=place.address)

    def _count(self, source: Node, target: Node, datagram: bytes) -> None:
        if target is self.victim and source is not self.mallory:
            self.received += len(datagram)

    def introduce(self, signer: Signer) -> None:
        """Send a member's introduction."""
        self._send(signer, Ping(1), is_plain=False)

    def ask(self, signer: Signer, message: Message) -> None:
        """Send a request in as few bytes as possible."""
        self._send(signer, message, is_plain=True)

    def _send(self, signer: Signer, message: Message, *, is_plain: bool) -> None:
        gate = self.transport.guard_of(signer.node).cipher
        record, relay = signer.record(signer.incarnation), self.relay
        payload = encode_packet(Packet((message,)))
        datagram = gate.seal(relay.id, relay.profile.public_key, payload, record.raw, is_plain=is_plain)
        self.sent += len(datagram)
        self.transport.inject_bytes(signer.node, relay, datagram)

    def make_news(self, serial: int) -> None:
        """Keep gossip queued at all times, so that it could be piggybacked on responses."""
        world, node = self.world, self.relay
        world.perform(node, "tags", node.engine.set_tags(node.now(world.now), {"serial": str(serial)}, ()))


def introduce_once(reflection: Reflection) -> None:
    """One introduction."""
    reflection.introduce(reflection.signer)
    reflection.world.run(1.0)


def ping_on(reflection: Reflection) -> None:
    """Send thousands of small pings, each of which would be answered with gossip."""
    reflection.introduce(reflection.signer)
    for serial in range(1_600):
        reflection.ask(reflection.signer, Ping(serial + 2))
        if serial % 16 == 0:
            reflection.make_news(serial)
        reflection.world.run(0.005)


def have_it_pinged(reflection: Reflection) -> None:
    """Send hundreds of relay requests with a 1 ms timeout, under twenty identities."""
    reflection.introduce(reflection.signer)
    others = [reflection.make_up(serial, reflection.mallory) for serial in range(1, 21)]
    for other in others:
        reflection.introduce(other)
    for serial in range(400):
        reflection.ask(others[serial % 20], PingReq(serial + 1, reflection.signer.id, 1))
        reflection.world.run(0.005)


@pytest.mark.slow
@pytest.mark.parametrize("attack", [introduce_once, ping_on, have_it_pinged])
def test_traffic_to_an_unverified_address_is_not_amplified(attack: Callable[[Reflection], None]) -> None:
    """Counts responses, gossip and relayed pings, but not the probes that every member gets."""
    reflection = Reflection()
    began = reflection.world.now
    attack(reflection)
    probed = PROBES_SIZE * (reflection.world.now - began)
    assert 0 < reflection.received <= reflection.sent + probed


@pytest.mark.slow
@pytest.mark.parametrize(("attack", "factor"), [(introduce_once, 5.0), (ping_on, 4.0)])
def test_traffic_is_amplified_without_address_verification(
    attack: Callable[[Reflection], None], factor: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(AddressProofs, "is_proven", lambda self, id, address: True)
    reflections = [Reflection(seed) for seed in range(1, 6)]  # gossip picks its targets at random
    for reflection in reflections:
        attack(reflection)
    assert median(one.received / one.sent for one in reflections) > factor


def bytes_to_victim(*, accuse: bool) -> int:
    """Add eight fake members at a victim's address to a cluster of ten, and return the bytes that it gets in 11 s."""
    world, transport, nodes = sealed_cluster(10)
    world.run(60.0)
    mallory, victim, got = nodes[-1], world.add("victim"), [0]

    def count(source: Node, target: Node, datagram: bytes) -> None:
        got[0] += len(datagram) if target is victim and source is not mallory else 0

    transport.tap = count
    signers = [made_up_signer(world, mallory, serial, address=victim.address) for serial in range(8)]
    for signer in signers:
        transport.inject(signer.node, nodes[0], Packet((Ping(1),)), signer.record(signer.incarnation))
    world.run(1.0)
    first = signers[0]
    for signer in signers[1:] if accuse else ():
        claim = Claim(first.accuse(signer.id, signer.incarnation))
        transport.inject(first.node, nodes[0], Packet((), (claim,)), first.record(first.incarnation))
    world.run(10.0)
    return got[0]


@pytest.mark.slow
def test_accusing_fake_members_adds_no_traffic_beyond_their_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Probes stay small while the address is unverified."""
    probed = bytes_to_victim(accuse=False)
    assert 0 < bytes_to_victim(accuse=True) <= 1.1 * probed
    ask = Pinger.ask
    monkeypatch.setattr(Pinger, "ask", lambda *given, **named: ask(*given, **(named | {"is_brief": False})))
    assert bytes_to_victim(accuse=True) > 1.3 * probed


@pytest.mark.slow
def test_members_prove_their_addresses_to_each_other_within_seconds() -> None:
    """Gossip goes only to verified addresses, and must include a newcomer as soon as it has joined."""
    world, transport, nodes = sealed_cluster(30)
    assert isinstance(world, World)
    assert isinstance(transport, SealedTransport)
    for node in nodes:
        proofs = node.engine.gossip.proofs
        proven = sum(proofs.is_proven(other.id, other.address) for other in nodes if other is not node)
        assert proven >= 16


@pytest.mark.slow
@pytest.mark.parametrize("one_way_s", [0.001, 0.05, 0.1, 0.2])
def test_distant_members_prove_their_addresses_and_are_quiet(one_way_s: float) -> None:
    """At latencies of 100 ms or more, a loop of challenges would raise traffic sixtyfold."""
    latency = Latency.uniform(0.8 * one_way_s, 1.2 * one_way_s)
    world = World(1, Settings.lan(), transport=SealedTransport, latency=latency)
    nodes = world.cluster(6)
    world.run(20.0)
    before = sum(node.sent for node in nodes)
    world.run(10.0)
    assert sum(node.sent for node in nodes) - before < 10 * 6 * 4
    for node in nodes:
        proofs = node.engine.gossip.proofs
        assert all(proofs.is_proven(other.id, other.address) for other in nodes if other is not node)
