"""Regression tests for attacks, with the plans that exposed them."""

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
"""Stored plans by scenario and seed, which stay fixed when a scenario changes."""


def violations_of(name: str) -> tuple[Violation, ...]:
    """Run a stored plan and return its violations."""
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


@pytest.mark.slow
@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_accusation_by_an_unknown_accuser_is_refuted(loss: float) -> None:
    """Otherwise a member that has lost the accuser's key would stay failed permanently."""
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


@pytest.mark.slow
@pytest.mark.parametrize("plan", ["liar-1", *long_cases("liar-4")])
def test_old_accusations_do_not_make_a_newcomer_fail_healthy_members(plan: str) -> None:
    """A single lost ping must not be enough for a verdict."""
    assert violations_of(plan) == ()


def test_full_ping_table_does_not_allow_a_name_takeover() -> None:
    """Being unable to ping a name's owner must not be mistaken for the owner's silence."""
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
    """Ping members that do not answer, until the table of pending pings is full."""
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


@pytest.mark.slow
@pytest.mark.parametrize("plan", ["name_reuse-5", "name_reuse-12"])
def test_name_reuse_after_a_partition_is_an_event_on_both_sides(plan: str) -> None:
    """`member-conflict` is published even at nodes that had declared the returning member failed."""
    assert violations_of(plan) == ()


@pytest.mark.slow
def test_rotation_reaches_a_member_that_gossip_missed() -> None:
    """The view hash does not reveal a missed key change, so ordinary gossip is not enough."""
    assert violations_of("key_rotation-496") == ()


@pytest.mark.slow
@pytest.mark.parametrize("plan", ["stalled_process-30", "stalled_process-1021", "slow_member-7", "slow_member-1031"])
def test_stalls_cause_no_accusations_and_starve_no_timers(plan: str) -> None:
    """A stall must not cut a probe short, and repeated stalls must not keep timers from firing."""
    assert violations_of(plan) == ()
