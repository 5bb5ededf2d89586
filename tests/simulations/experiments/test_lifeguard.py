"""Each part of Lifeguard, and each extension of Shoal, changes something when it is switched off."""

from dataclasses import replace
from math import log10

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Packet
from shoal.protocol.wire.statement import Accusation
from shoal.simulations.world import Node, World
from tests.protocol.swim.bench import ME, deliver_claim, started
from tests.protocol.wire.sample import author
from tests.simulations.playbook import accusation, failures, lan_cluster, status


def verdict_after_s(settings: Settings, accusers: int) -> float:
    """Have some of eleven members accuse another, and return when its suspicion expires."""
    people = [author(index) for index in range(2, 13)]
    engine = started(ME, replace(settings, final_probe=False), *(who.record(5) for who in people))
    victim = people[0]
    for accuser in people[1 : 1 + accusers]:
        deliver_claim(engine, 0.0, accuser.accuse(victim.id, 5))
    deadline = engine.context.timers.deadline(Timer.SUSPICION, victim.id)
    assert deadline is not None
    return deadline


def test_lifeguard_suspicion_shrinks_with_confirmations() -> None:
    """Twelve alive: 25.9 s with one accuser, 4.3 s with three; without `lha_suspicion` always 4.3 s."""
    shortest = 4 * log10(12)
    assert verdict_after_s(Settings.lan(), 1) == pytest.approx(6 * shortest)
    assert shortest < verdict_after_s(Settings.lan(), 2) < 6 * shortest
    assert verdict_after_s(Settings.lan(), 3) == pytest.approx(shortest)
    assert verdict_after_s(Settings.lan(), 9) == pytest.approx(shortest)
    assert verdict_after_s(Settings.lan(lha_suspicion=False), 1) == pytest.approx(shortest)


def isolate(settings: Settings) -> tuple[World, list[Node]]:
    """Isolate one of eight nodes for 40 s."""
    world, nodes = lan_cluster(8, settings=settings)
    world.network.cut(nodes[:1], nodes[1:])
    world.run(40.0)
    return world, nodes


@pytest.mark.slow
def test_local_health_slows_an_isolated_nodes_probes() -> None:
    """The node therefore declares fewer healthy members failed."""
    _, doubting = isolate(Settings.lan())
    _, sure = isolate(Settings.lan(lha_probe=False))
    assert doubting[0].engine.context.awareness.score > 0
    assert sure[0].engine.context.awareness.score == 0
    assert doubting[0].engine.counters.probe_failures < sure[0].engine.counters.probe_failures
    assert len(failures(doubting[:1])) < len(failures(sure[:1]))


def pings_carry_accusations(settings: Settings) -> bool:
    """Return whether an accused member gets the accusation with the next ping."""
    world, nodes = lan_cluster(3, settings=settings)
    judge, victim = nodes[0], nodes[2]
    claim_of_failure = accusation(nodes[1], victim, victim.engine.local.incarnation)
    judge.engine.handle_packet(world.now, nodes[1].id, Packet((), (claim_of_failure,)))
    judge.engine.gossip.queue.drop(victim.id)
    member = judge.engine.membership.get(victim.id)
    assert member is not None
    judge.engine.prober._begin(world.now, victim.id, 1)
    packets = [effect.packet for effect in judge.engine.context.drain() if hasattr(effect, "packet")]
    return any(isinstance(claim.statement, Accusation) for packet in packets for claim in packet.claims)


def test_lifeguard_buddy_sends_the_accusation_with_the_ping() -> None:
    """With `buddy` an accused member gets the accusation with the next ping, without it by gossip."""
    assert pings_carry_accusations(Settings.lan())
    assert not pings_carry_accusations(Settings.lan(buddy=False))


def test_member_with_blocked_udp_fails_without_stream_fallback() -> None:
    world, nodes = lan_cluster(4, settings=Settings.lan(stream_fallback=False))
    world.network.block_datagrams(nodes[3])
    assert world.run_until(lambda: status(nodes[0], nodes[3]) is Status.FAILED, 60.0) is not None


@pytest.mark.slow
def test_lifeguard_fails_fewer_healthy_members_than_swim_under_stress() -> None:
    """A small version of the paper's experiment: three of ten nodes are repeatedly isolated for 8 s out of 9."""
    counts = []
    for settings in (
        Settings.lan(suspicion_alpha=5),
        Settings.lan(suspicion_alpha=5, lha_probe=False, lha_suspicion=False, buddy=False),
    ):
        world, nodes = lan_cluster(10, settings=settings)
        for _ in range(10):
            world.network.cut(nodes[:3], nodes)
            world.run(8.0)
            world.network.heal()
            world.run(1.0)
        counts.append(len([c for c in failures(nodes) if c.id not in {node.id for node in nodes[:3]}]))
    lifeguard, swim = counts
    assert swim > 0
    assert lifeguard < swim / 4
