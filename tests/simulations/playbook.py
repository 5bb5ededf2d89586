"""Helpers that set up and inspect simulated clusters."""

from collections.abc import Iterable
from random import Random

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind, Effect
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.statement import Accusation, encode_accusation
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport

HOUR_S = 3_600.0


def local_cluster(size: int, seed: int = 1, settings: Settings | None = None) -> tuple[World, list[Node]]:
    """Return a settled cluster of the local profile."""
    world = World(seed, settings or Settings.local(), transport=ObjectTransport)
    return world, world.cluster(size)


def lan_cluster(size: int, seed: int = 1, settings: Settings | None = None) -> tuple[World, list[Node]]:
    """Return a settled cluster of the lan profile."""
    world = World(seed, settings or Settings.lan(), transport=ObjectTransport)
    return world, world.cluster(size)


def status(viewer: Node, subject: Node | MemberId) -> Status | None:
    """Return one node's status at another, or None if it is not listed."""
    member = viewer.engine.membership.get(subject.id if isinstance(subject, Node) else subject)
    return member.status if member else None


def all_see(viewers: Iterable[Node], subject: Node, expected: Status | None) -> bool:
    """Return whether every viewer lists a node with the given status."""
    return all(status(viewer, subject) is expected for viewer in viewers if viewer is not subject)


def all_alive(nodes: Iterable[Node]) -> bool:
    """Return whether the nodes share one view in which all of them are alive."""
    held = list(nodes)
    roots = {node.engine.membership.hash.digest for node in held}
    return len(roots) == 1 and all(all_see(held, node, Status.ALIVE) for node in held)


def changes(viewer: Node, kind: ChangeKind, subject: Node | None = None, since: float = 0.0) -> list[Change]:
    """Return a node's published changes, of one kind and about one member if given."""
    return [
        change
        for change in viewer.changes
        if change.kind is kind and change.at >= since and (subject is None or change.id == subject.id)
    ]


def failures(nodes: Iterable[Node], subject: Node | None = None, since: float = 0.0) -> list[Change]:
    """Return every `failed` verdict."""
    return [change for node in nodes for change in changes(node, ChangeKind.FAILED, subject, since)]


def accusation(accuser: Node, subject: Node | MemberId, incarnation: int) -> Claim:
    """Sign an accusation as an accuser with a valid key can."""
    about = subject.id if isinstance(subject, Node) else subject
    body = encode_accusation(accuser.id, about, incarnation)
    signature = accuser.engine.local._sign(body)
    return Claim(Accusation(signature + body, accuser.id, about, incarnation))


def deliver(world: World, sender: Node, target: Node, *claims: Claim, packet: Packet | None = None) -> list[Effect]:
    """Deliver a packet as if another node had sent it, treat it as authentic, and carry out its effects."""
    for claim in packet.claims if packet else claims:
        world.signatures.accept(claim.statement)
    effects = target.engine.handle_packet(world.now, sender.id, packet or Packet((), claims))
    world.perform_request(target, effects)
    return effects


def sent(nodes: Iterable[Node]) -> int:
    """Count the datagrams sent so far."""
    return sum(node.sent for node in nodes)


def settled_ring(size: int, seed: int) -> tuple[World, Node, list[Node]]:
    """Return a settled cluster, a victim, and the others in ring order from the victim's successor."""
    rng = Random(seed)
    world = World(seed, Settings.lan(), transport=ObjectTransport)
    ring = sorted(world.settled(size), key=lambda node: ring_position(node.id))
    world.run(rng.uniform(3, 6))
    index = rng.randrange(size)
    return world, ring[index], ring[index + 1 :] + ring[:index]
