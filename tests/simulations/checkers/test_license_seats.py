"""The seat checker, with engines that do not enforce the limit."""

import pytest

from shoal.protocol.swim.members.admission import RACE_EXCESS_MAX, Admission
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim
from shoal.simulations.attackers.signer import made_up_signer
from tests.simulations.checkers.checker_harness import CheckerHarness

SEATS = 5


def full(settled_s: float = 30.0) -> CheckerHarness:
    """Return a cluster whose seats are all taken, and have been for a while."""
    harness = CheckerHarness(SEATS, settings=Settings.lan(seats=SEATS))
    harness.world.run(settled_s)
    return harness


def send_newcomers(harness: CheckerHarness, *serials: int) -> None:
    """Send one member the records of unknown members."""
    for serial in serials:
        signer = made_up_signer(harness.world, harness.nodes[4], serial)
        harness.receive(harness.nodes[4], harness.nodes[0], Claim(signer.record(signer.incarnation)))


def test_seats_accepts_a_full_cluster() -> None:
    harness = full()
    send_newcomers(harness, 1, 2)
    assert len(harness.nodes[0].engine.membership) == SEATS
    assert harness.complainers() == set()


@pytest.mark.slow
def test_seats_reports_a_newcomer_over_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = full()
    monkeypatch.setattr(Admission, "admits", lambda self, now, id, license_id, **_: True)
    send_newcomers(harness, 1)
    assert "seats" in harness.complainers()


@pytest.mark.slow
def test_seats_reports_more_excess_members_than_a_race_allows(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = full()
    monkeypatch.setattr(Admission, "admits", lambda self, now, id, license_id, **_: True)
    send_newcomers(harness, *range(RACE_EXCESS_MAX + 2, 0, -1))
    harness.watch.finish()
    assert any("the seat limit" in v.text for v in harness.watch.violations if v.checker == "seats")


@pytest.mark.slow
def test_seats_reports_reuse_of_a_failed_members_seat(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Membership, "listed_seats", property(lambda self: self.live_count))
    harness = full()
    harness.crash(harness.nodes[3])
    send_newcomers(harness, 1)
    assert "seats" in harness.complainers()


@pytest.mark.slow
def test_seats_accepts_excess_members_after_a_partition_heals() -> None:
    """One side reassigned the other's seats, so together they exceed the limit."""
    harness = full()
    world, nodes = harness.world, harness.nodes
    world.network.cut(nodes[:3], nodes[3:])
    world.run(60.0)
    for subject in nodes[3:]:
        world.perform(nodes[0], "force-leave", nodes[0].engine.force_leave(world.now, subject.id, prune=False))
    world.run(5.0)
    newcomer = world.add()
    world.network.cut([newcomer], nodes[3:])
    world.join(newcomer, nodes[0])
    world.run(15.0)
    world.network.heal()
    world.run(60.0)
    assert {len(node.engine.membership) for node in (*nodes, newcomer)} == {SEATS + 1}
    assert harness.complainers() == set()
