"""Checkers of a node's own record, each with an engine that breaks its law and no other."""

import pytest

from shoal.protocol.swim.effects import PersistPresence
from shoal.protocol.swim.leave import LeaveSequence
from shoal.protocol.swim.updates.handler import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation
from shoal.simulations.world import world as world_module
from tests.simulations.checkers.checker_harness import CheckerHarness


def test_own_incarnation_reports_a_start_that_ignores_the_reserve(monkeypatch: pytest.MonkeyPatch) -> None:
    """The node's clock goes back an hour, and it starts below its reserve."""
    harness = CheckerHarness()
    node = harness.nodes[2]
    harness.world.crash(node)
    node.clock.wall_offset_s = -3_600.0
    monkeypatch.setattr(world_module, "first_incarnation", lambda reserve, unix_ms: unix_ms)
    harness.world.restart(node)
    assert harness.complainers() == {"own-incarnation"}


def test_own_incarnation_exempts_a_node_that_lost_its_disk() -> None:
    """Such a node has only the clock to go by, so it may start below its old incarnation."""
    harness = CheckerHarness()
    node = harness.nodes[2]
    harness.world.crash(node)
    node.clock.wall_offset_s = -3_600.0
    harness.world.restart(node, keep_disk=False)
    harness.world.join(node, harness.nodes[0])
    harness.world.run(10.0)
    assert harness.complainers() == set()


def test_own_status_reports_an_engine_that_merges_accusations_of_itself(monkeypatch: pytest.MonkeyPatch) -> None:

    def believe(self: UpdateHandler, now: float, sender: MemberId, claim: Claim) -> None:
        if isinstance(claim.statement, Accusation):
            self._context.membership.apply(now, claim)

    monkeypatch.setattr(UpdateHandler, "_answer_claim", believe)
    harness = CheckerHarness()
    harness.world.block(harness.nodes[1], 5.0)
    harness.world.run(8.0)
    assert harness.complainers() == {"own-status"}


def test_persisted_first_reports_a_leave_that_is_sent_before_it_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    begin = LeaveSequence.begin

    def send_before_storing(self: LeaveSequence, now: float, *arguments, **keywords) -> None:
        begin(self, now, *arguments, **keywords)
        self._context._outbox.sort(key=lambda effect: isinstance(effect, PersistPresence))

    monkeypatch.setattr(LeaveSequence, "begin", send_before_storing)
    harness = CheckerHarness()
    harness.world.leave(harness.nodes[1])
    harness.world.run(3.0)
    assert harness.complainers() == {"persisted-first"}


def test_persisted_first_reports_an_incarnation_beyond_the_reserve(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(world_module, "RESERVE_STEP", 2)
    harness = CheckerHarness()
    node = harness.nodes[1]
    for turn in range(3):
        harness.world.perform(node, "tags", node.engine.set_tags(harness.world.now, {"turn": str(turn)}, ()))
    assert harness.complainers() == {"persisted-first"}
