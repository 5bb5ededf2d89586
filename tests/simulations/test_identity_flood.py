"""A flood of new identities must not crowd out refutations."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim
from tests.protocol.swim.bench import ACCUSER, FIRST, ME, PEER, SUBJECT, advance, deliver_claim, started, status
from tests.protocol.wire.sample import author
from tests.simulations.playbook import all_see, deliver, failures, lan_cluster
from tests.support.effort import long_cases

CONGESTED = 64
"""A queue length at which a refutation would miss its deadline if it had to wait in line."""
SYBILS = [author(300 + index) for index in range(4)]


@pytest.mark.slow
@pytest.mark.parametrize("size", [8, *long_cases(24)])
def test_identity_flood_with_accusations_fails_no_member(size: int) -> None:
    """A refutation gets through despite four accusers and five new identities per node per second."""
    world, nodes = lan_cluster(size)
    evil, victim = nodes[-1], nodes[1]
    honest = [node for node in nodes if node not in (evil, victim)]
    for node in honest:
        deliver(world, evil, node, *(Claim(sybil.record(FIRST)) for sybil in SYBILS))
    serial = 1_000
    for _ in range(100):
        for node in honest:
            serial += 1
            accusations = [Claim(sybil.accuse(victim.id, victim.engine.local.incarnation)) for sybil in SYBILS]
            deliver(world, evil, node, *accusations, Claim(author(serial).record(FIRST)))
        world.run(0.2)
    assert max(len(node.engine.gossip.queue) for node in honest) > CONGESTED
    world.run(60.0)
    assert failures(nodes, victim) == []
    assert all_see(honest, victim, Status.ALIVE)


@pytest.mark.slow
def test_dead_member_is_detected_during_an_identity_flood() -> None:
    """The final probe starts early enough not to delay the verdict."""
    engine = started(ME, Settings.lan(lha_suspicion=False), *(who.record(FIRST) for who in (PEER, SUBJECT, ACCUSER)))
    for index in range(CONGESTED + 200):
        deliver_claim(engine, 0.0, author(1_000 + index).record(FIRST))
    deliver_claim(engine, 0.0, PEER.accuse(SUBJECT.id, FIRST))
    suspicion = engine.suspicions.suspicion(SUBJECT.id)
    assert suspicion is not None
    advance(engine, suspicion.deadline - 0.1)
    assert len(engine.gossip.queue) > CONGESTED
    assert status(engine, SUBJECT) is Status.SUSPECT
    advance(engine, suspicion.deadline + 0.1)
    assert status(engine, SUBJECT) is Status.FAILED
