"""Checkers of silence, each with an engine that breaks its law and no other."""

import pytest

from shoal.protocol.swim.leave import LeaveSequence
from shoal.protocol.swim.members import address_book
from shoal.protocol.swim.sync.streams import Streams
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import decode_statement
from tests.simulations.checkers.checker_harness import CheckerHarness, UnawareOfLeave


def test_silent_after_leave_reports_continued_gossip(monkeypatch: pytest.MonkeyPatch) -> None:
    begin = LeaveSequence.begin

    def talk(self: LeaveSequence, now: float, *arguments, **keywords) -> None:
        begin(self, now, *arguments, **keywords)
        self._gossip._context = UnawareOfLeave(self._context)
        self._gossip.arm(now)

    monkeypatch.setattr(LeaveSequence, "begin", talk)
    harness = CheckerHarness()
    harness.world.leave(harness.nodes[1])
    harness.world.run(10.0)
    assert harness.complainers() == {"silent-after-leave"}


@pytest.mark.slow
def test_silent_after_leave_accepts_a_node_that_leaves_and_returns() -> None:
    harness = CheckerHarness()
    harness.world.leave(harness.nodes[1])
    harness.world.run(10.0)
    harness.world.join(harness.nodes[1], harness.nodes[0])
    harness.world.run(10.0)
    assert harness.complainers() == set()


def test_silent_after_leave_reports_a_join_that_outlives_the_leave(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Streams, "cancel_joins", lambda self, now: None)
    harness = CheckerHarness()
    harness.world.join(harness.nodes[1], harness.nodes[0])
    harness.world.leave(harness.nodes[1])
    harness.world.run(10.0)
    assert harness.complainers() == {"silent-after-leave"}


def test_silent_after_leave_accepts_a_join_that_was_asked_for_before_a_revocation() -> None:
    """A node is asked to join, and is revoked before the seed knows: that join may bring it back for a moment."""
    returns = []
    for number in range(1, 7):  # in about half of the runs, the revocation overtakes the join
        harness = CheckerHarness(seed=number)
        operator, owner, seed = harness.nodes[:3]
        harness.world.join(owner, seed)
        revocation = operator.engine.sign_revocation(owner.id, harness.world.unix_ms(operator), revoked=True)
        harness.receive(operator, owner, Claim(decode_statement(revocation)))
        assert owner.engine.standing.has_left
        returns.append(harness.world.run_until(lambda owner=owner: not owner.engine.standing.has_left, 1.0, 0.001))
        harness.world.run(10.0)
        assert harness.complainers() == set()
    assert any(returns)


@pytest.mark.slow
def test_quiet_about_the_dead_reports_retries_without_backoff(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(address_book, "RETRY_LONGEST_ON_LIST_INTERVALS", 1)
    harness = CheckerHarness()
    harness.crash(harness.nodes[4], 120.0)
    assert harness.complainers() == {"quiet-about-the-dead"}


@pytest.mark.slow
def test_quiet_about_the_dead_accepts_retries_with_backoff() -> None:
    harness = CheckerHarness()
    harness.crash(harness.nodes[4], 600.0)
    assert harness.complainers() == set()
