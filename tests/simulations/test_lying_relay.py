"""Relays that answer for a dead member do not hide its death, and a member behind a cut link is still not suspected."""

from collections.abc import Callable

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector import relayed_ack
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Claim, PingReq
from shoal.protocol.wire.statement import Record
from shoal.simulations.attackers.lying_member import LyingMember
from shoal.simulations.faults import Cut
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from shoal.simulations.world.transport import Transport
from tests.simulations.playbook import all_see, changes

WATCHED_S = 120.0
both_transports = pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])


class QuietLiar(LyingMember):
    """Acks for every member, even dead ones, and does not report its own failed probes."""

    def _answer_for(self, request: PingReq) -> Ack:
        return Ack(request.number, self.node.engine.membership.hash.hint)

    def _own(self, claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
        return tuple(claim for claim in super()._own(claims) if isinstance(claim.statement, Record))


def settled(size: int, transport: Callable[[World], Transport], seed: int = 1) -> tuple[World, list[Node]]:
    """Return a cluster whose members have published no record for a minute."""
    world = World(seed, Settings.lan(), transport=transport)
    nodes = world.cluster(size)
    world.run(60.0)
    return world, nodes


def found_after_s(transport: Callable[[World], Transport], *, is_silent: bool) -> tuple[float | None, list[Node]]:
    """Crash one of four members while another lies as a relay.

    Return when the other two, and all, declare it failed.
    """
    world, nodes = settled(4, transport)
    first, second, liar, dead = nodes
    QuietLiar(world, liar, 2 * WATCHED_S, pace=0.0).begin()
    if is_silent:
        world.pause(dead, 2 * WATCHED_S)
    else:
        world.crash(dead)
    return world.run_until(lambda: all_see((first, second), dead, Status.FAILED), WATCHED_S), nodes


@pytest.mark.slow
@both_transports
@pytest.mark.parametrize("is_silent", [False, True])
def test_lying_relay_cannot_hide_a_crash(transport: Callable[[World], Transport], is_silent: bool) -> None:
    """Every probe uses the liar, whose ack is trusted for a few seconds. Covers a closed port and a silent host."""
    found_s, _ = found_after_s(transport, is_silent=is_silent)
    assert found_s is not None
    assert found_s < 25.0


def test_verdict_names_the_relay_that_lied() -> None:
    """The accuser's evidence shows which relay vouched for the dead member."""
    _, (*honest, liar, dead) = found_after_s(ObjectTransport, is_silent=True)
    rows = [row for node in honest if (row := node.engine.membership.get(dead.id)) is not None]
    assert {evidence.by for row in rows for evidence in row.evidence if evidence.event == "hearsay"} == {liar.id}


@pytest.mark.slow
def test_lying_relay_hides_a_crash_if_indirect_acks_are_trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(relayed_ack, "TRUSTED_INTERVALS", float("inf"))
    assert found_after_s(ObjectTransport, is_silent=False)[0] is None


@pytest.mark.slow
@both_transports
@pytest.mark.parametrize("both_ways", [False, True])
def test_indirectly_reachable_member_proves_liveness_without_events(
    transport: Callable[[World], Transport], both_ways: bool
) -> None:
    """The three members that cannot reach it share one fresh record every 30 s."""
    world, nodes = settled(7, transport)
    far, before, began_at = nodes[0], nodes[0].engine.local.incarnation, world.now
    Cut(WATCHED_S, (1, 2, 3), (0,), both_ways=both_ways).apply(world)
    world.run(WATCHED_S)
    assert 2 <= far.engine.local.incarnation - before <= WATCHED_S / relayed_ack.TRUSTED_INTERVALS
    assert not [change for node in nodes for kind in ChangeKind for change in changes(node, kind, since=began_at)]
