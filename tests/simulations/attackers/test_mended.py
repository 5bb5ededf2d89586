"""Attacks that did harm once, each with the plan that reached it: none does any more."""

from pathlib import Path

import pytest

from shoal.protocol.status import Status
from shoal.protocol.wire.message import Claim, PingReq
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.plan import decode_plan
from shoal.simulations.result import Violation
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import status
from tests.support.effort import long_cases

LONG_AGO_S = 10**9
PLANS = Path(__file__).parent / "plans"
"""As the scenarios drew them then, by scenario and seed: they draw otherwise now."""


def violations_of(name: str) -> tuple[Violation, ...]:
    """Carry out a stored plan; return its violations."""
    plan = decode_plan((PLANS / f"{name}.json").read_bytes())
    return Run(plan, SCENARIOS[plan.scenario]).carry_out("").violations


class Puppet(Attacker):
    """An attacker that sends only what a test has it send."""

    kind = "puppet"

    def send_next(self) -> None:
        """Send nothing."""


def settled(size: int, seed: int) -> tuple[World, list[Node], Puppet]:
    """Return a settled cluster whose first member is an attacker."""
    world = World(seed, transport=ObjectTransport)
    nodes = world.settled(size)
    world.run(3.0)
    puppet = Puppet(world, nodes[0], 600.0, 1.0)
    puppet.begin()
    return world, nodes, puppet


@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_accusation_that_its_subject_cannot_read_is_refuted_all_the_same(loss: float) -> None:
    """A member refutes accusations by unknown accusers.

    It was declared failed for good once it had lost their keys.
    """
    world, nodes, puppet = settled(10, 1)
    victim, others = nodes[3], [node for node in nodes[1:] if node is not nodes[3]]
    crowd = [puppet.make_signer(index) for index in range(1, 4)]
    for one in crowd:
        has_left = one.record(one.incarnation + 1, has_left=True)
        puppet.send_claims(victim, [Claim(one.record(one.incarnation)), Claim(has_left, LONG_AGO_S)])
    world.run(1.0)
    for other in others:
        puppet.send_claims(other, [Claim(one.record(one.incarnation)) for one in crowd])
    world.run(0.5)
    assert victim.engine.public_key(crowd[0].id) is None
    for other in others:
        puppet.send_claims(other, [Claim(one.accuse(victim.id, victim.engine.local.incarnation)) for one in crowd])
    world.network.loss = loss
    world.run(60.0)
    assert victim.engine.counters.refutations > 0
    assert all(status(other, victim) is Status.ALIVE for other in others)


@pytest.mark.parametrize("plan", ["liar-1", *long_cases("liar-4")])
def test_newcomer_is_not_made_to_hold_healthy_members_failed(plan: str) -> None:
    """Old accusations do not make a newcomer declare healthy members failed; one lost ping was enough once."""
    assert violations_of(plan) == ()


def test_full_pinger_lets_nobody_take_a_name() -> None:
    """A join check that could not ask the holder of a name once took that for silence, and accused the holder."""
    world, nodes, puppet = settled(5, 1)
    target, victim = nodes[1], nodes[2]
    fill_pinger(world, puppet, target)
    newcomer = world.add(victim.name)
    world.join(newcomer, target)
    world.run(2.0)
    assert newcomer.joins
    assert newcomer.joins[0].peer is None
    assert not target.engine.gossip.accusations_against(target.now(world.now), victim.id)


def fill_pinger(world: World, puppet: Puppet, target: Node) -> None:
    """Ping members that do not answer, until there is no room for one more ping."""
    silent = puppet.make_signer(1_000)
    crowd = [puppet.make_signer(index + 1) for index in range(64)]
    for one in crowd:
        puppet.send_claims(target, [Claim(one.record(one.incarnation))], (), one)
    puppet.send_claims(target, [Claim(silent.record(silent.incarnation))])
    world.run(0.2)
    pinger = target.engine.pinger
    while not pinger.is_busy:
        pinger.ask(target.now(world.now), silent.id, 30.0, lambda now, answered: None)
    for one in crowd:
        puppet.send_claims(target, [], (PingReq(world.rng.getrandbits(32), silent.id, 60_000),), one)
    assert pinger.is_busy


@pytest.mark.parametrize("plan", ["name_reuse-5", "name_reuse-12"])
def test_name_reuse_after_a_partition_is_an_event_on_both_sides(plan: str) -> None:
    """Who returned to find its name taken was no `member-conflict` where it had been held failed."""
    assert violations_of(plan) == ()


def test_rotation_reaches_all_though_chance_is_against_one() -> None:
    """A rotation reaches all, though a member misses it at first.

    It was gossiped as often as a claim, and no hash shows that a member missed it.
    """
    assert violations_of("key_rotation-496") == ()


@pytest.mark.parametrize("plan", ["stalled_process-30", "stalled_process-1021", "slow_member-7", "slow_member-1031"])
def test_stalls_neither_accuse_nor_starve(plan: str) -> None:
    """A probe lost its second half to a stall, and a stutter kept every timer from being served."""
    assert violations_of(plan) == ()
