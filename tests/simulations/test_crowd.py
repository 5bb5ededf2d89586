"""Five real members still see each other's changes during a Sybil attack."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.members import long_lived_peers
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Nack, Packet, Ping, PingReq
from shoal.simulations.attackers.signer import made_up_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_see
from tests.support.effort import long_cases

BEFORE_S = 700.0
"""Time for the five to become long-lived peers."""


class CrowdTransport(ObjectTransport):
    """Answers for fake members: they ack with the sender's view, and send nothing else."""

    crowd: frozenset[MemberId] = frozenset()
    is_silent = False

    def send(self, node: Node, effect: Send) -> None:
        """Carry a packet, or answer it."""
        if effect.to not in self.crowd:
            super().send(node, effect)
            return
        for message in () if self.is_silent else effect.packet.messages:
            if isinstance(message, Ping):
                answer: Ack | Nack = Ack(message.number, node.engine.membership.hash.hint)
            elif isinstance(message, PingReq):
                answer = Nack(message.number)
            else:
                continue
            self._world.deliver(node, 0.001, self._answer, (node, effect.to, Packet((answer,))))

    def _answer(self, parcel: tuple[Node, MemberId, Packet]) -> None:
        node, sender, packet = parcel
        self._world.perform(node, "packet", node.engine.handle_packet(node.now(self._world.now), sender, packet))


def crowded(size: int, seed: int) -> tuple[World, list[Node]]:
    """Return a converged cluster of five that learned of the fake members a few seconds ago."""
    # Watch connections would reveal the crash without any probe.
    world = World(seed, Settings.lan(watch_connections=False), transport=CrowdTransport)
    nodes = world.cluster(5)
    world.run(BEFORE_S)
    signers = [made_up_signer(world, nodes[4], number) for number in range(size)]
    assert isinstance(world.transport, CrowdTransport)
    world.transport.crowd = frozenset(signer.id for signer in signers)
    claims = [Claim(signer.record(signer.incarnation)) for signer in signers]
    for node in nodes:
        for first in range(0, size, 50):
            packet = Packet((), tuple(claims[first : first + 50]))
            world.perform_request(node, node.engine.handle_packet(node.now(world.now), nodes[4].id, packet))
        node.engine.gossip.queue.__init__()  # type: ignore[misc]  # all list them: nothing is to be gossiped
    world.run(5.0)
    return world, nodes


def reach(size: int, seed: int = 1, stays_s: float = 0.0) -> tuple[float | None, float | None]:
    """Return the seconds that a tag change and then a crash take to reach all members, or None on timeout."""
    world, nodes = crowded(size, seed)
    world.run(stays_s)
    world.perform_request(nodes[0], nodes[0].engine.set_tags(nodes[0].now(world.now), {"colour": "green"}, ()))

    def is_known() -> bool:
        rows = [node.engine.membership.get(nodes[0].id) for node in nodes]
        return all(row is not None and ("colour", "green") in row.record.tags for row in rows)

    spread_s = world.run_until(is_known, 300.0)
    world.crash(nodes[1])
    return spread_s, world.run_until(lambda: all_see([nodes[0], *nodes[2:]], nodes[1], Status.FAILED), 600.0)


@pytest.mark.slow
@pytest.mark.parametrize(("size", "seed"), [(300, 1), *long_cases((3_000, 1), (3_000, 2), (3_000, 3))])
def test_sybil_attack_hides_neither_a_change_nor_a_crash(size: int, seed: int) -> None:
    """The five are long-lived peers, so they reserve probes and gossip for each other."""
    spread_s, found_s = reach(size, seed)
    assert spread_s is not None
    assert spread_s < 5.0
    assert found_s is not None
    assert found_s < 60.0


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.long
def test_long_sybil_attack_hides_neither_a_change_nor_a_crash(seed: int) -> None:
    """After 25 minutes fake members fill the other long-lived slots, but the five keep half of the share."""
    spread_s, found_s = reach(300, seed, stays_s=1_500.0)
    assert spread_s is not None
    assert spread_s < 60.0
    assert found_s is not None
    assert found_s < 60.0


@pytest.mark.slow
def test_silent_fake_members_do_not_degrade_awareness() -> None:
    """Probes fail and fake relays are silent, but a long-lived peer's nack shows each node that it is healthy."""
    world, nodes = crowded(300, 1)
    assert isinstance(world.transport, CrowdTransport)
    world.transport.is_silent = True
    world.run(70.0)
    assert max(node.engine.context.awareness.score for node in nodes) == 0
    world.crash(nodes[1])
    assert world.run_until(lambda: all_see([nodes[0], *nodes[2:]], nodes[1], Status.FAILED), 30.0) is not None


@pytest.mark.slow
def test_sybil_attack_succeeds_without_long_lived_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(long_lived_peers, "LONG_LIVED_MIN_S", float("inf"))
    spread_s, found_s = reach(600)
    assert spread_s is None or spread_s > 30.0
    assert found_s is None or found_s > 120.0
