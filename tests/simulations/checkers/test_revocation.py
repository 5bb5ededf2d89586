"""Checkers of revocations and removals, each with an engine that breaks its law and no other."""

import pytest

from shoal.protocol.swim.effects import ChangeKind, RevocationMerged
from shoal.protocol.swim.members import revocations as revocations_module
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.revocations import Revocations
from shoal.protocol.swim.reaper import Reaper
from shoal.protocol.swim.revocation_handler import RevocationHandler
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.updates.new_record import RecordHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Record, Revocation
from shoal.simulations.attackers.signer import made_up_signer
from tests.simulations.checkers.checker_harness import CheckerHarness, UnawareOfLeave

merge = Revocations.merge


def revoke(harness: CheckerHarness, subject: int = 4, *, revoked: bool = True, run_s: float = 3.0) -> None:
    """Have the first node revoke or reinstate another, and run until every node has merged that."""
    harness.world.revoke(harness.nodes[0], harness.nodes[subject].id, revoked=revoked)
    harness.world.run(run_s)


@pytest.mark.slow
def test_revocation_and_reinstatement_break_no_law() -> None:
    """A member is revoked, fails to join, and is then reinstated and invited."""
    harness = CheckerHarness()
    revoke(harness)
    harness.world.join(harness.nodes[4], harness.nodes[1])
    harness.world.run(20.0)
    revoke(harness, revoked=False)
    harness.world.invite(harness.nodes[1], harness.nodes[4])
    harness.world.run(10.0)
    assert harness.nodes[1].joins[-1].peer == harness.nodes[4].id
    assert {len(node.engine.membership) for node in harness.nodes} == {5}
    assert harness.complainers() == set()


def test_revoked_stay_off_reports_an_engine_that_admits_the_revoked(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = CheckerHarness()
    subject = harness.nodes[4]
    record = subject.engine.local.record
    revoke(harness)
    monkeypatch.setattr(Membership, "_rejects_new", lambda self, now, record: False)
    harness.receive(harness.nodes[1], harness.nodes[0], Claim(record))
    assert "out-stays-out" in harness.complainers()


def test_revoked_stay_off_reports_an_engine_that_keeps_the_revoked(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = CheckerHarness()
    harness.world.crash(harness.nodes[4])
    monkeypatch.setattr(RevocationHandler, "_remove_revoked", lambda self, now, revocation: None)
    harness.world.revoke(harness.nodes[0], harness.nodes[4].id)
    assert harness.complainers() == {"out-stays-out"}


def test_revocations_grow_reports_an_old_revocation_replacing_a_newer_one(monkeypatch: pytest.MonkeyPatch) -> None:

    def take_any(self: Revocations, revocation: Revocation, member_s: float | None = None) -> bool:
        self._held.pop(revocation.subject, None)
        return merge(self, revocation, member_s)

    harness = CheckerHarness()
    harness.world.crash(harness.nodes[4])
    revoke(harness)
    first = harness.nodes[0].engine.membership.revocations.listing()[0]
    revoke(harness, revoked=False)
    monkeypatch.setattr(Revocations, "merge", take_any)
    harness.receive(harness.nodes[1], harness.nodes[0], Claim(first))
    assert harness.complainers() == {"words-grow"}


def test_revocations_grow_reports_an_engine_that_forgets_at_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = CheckerHarness()
    revoke(harness)
    harness.world.crash(harness.nodes[1])
    monkeypatch.setattr(Revocations, "merge", lambda self, revocation, member_s: False)
    harness.world.restart(harness.nodes[1])
    assert "words-grow" in harness.complainers()


def test_revocations_may_be_dropped_beyond_their_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 3)
    monkeypatch.setattr("shoal.simulations.checkers.revocation.REVOCATIONS_MAX", 3)
    harness = CheckerHarness()
    for number in range(6):
        issuer = made_up_signer(harness.world, harness.nodes[3], number)
        word = issuer.revoke(MemberId(bytes([number] * 16)), 1, revoked=True)
        harness.world.perform_request(
            harness.nodes[0], harness.nodes[0].engine.merge_revocation(harness.world.now, word)
        )
    harness.world.run(10.0)
    assert {len(node.engine.membership.revocations) for node in harness.nodes} == {3}
    assert harness.complainers() == set()


def test_removed_with_cause_reports_an_engine_that_drops_a_live_member(monkeypatch: pytest.MonkeyPatch) -> None:
    handle_news = RecordHandler.handle

    def drop(self: RecordHandler, now: float, member: object, applied: object, claim: Claim) -> None:
        handle_news(self, now, member, applied, claim)  # type: ignore[arg-type]
        record = claim.statement
        row = self._context.membership.get(record.id) if isinstance(record, Record) and record.tags else None
        if row is not None:
            self._context.change(now, ChangeKind.REAP, row)
            self._context.membership.drop(row)

    monkeypatch.setattr(RecordHandler, "handle", drop)
    harness = CheckerHarness()
    node = harness.nodes[4]
    harness.world.perform(node, "tags", node.engine.set_tags(harness.world.now, {"drop": "me"}, ()))
    harness.world.run(0.5)
    assert "removed-with-cause" in harness.complainers()


@pytest.mark.slow
def test_removed_with_cause_reports_an_engine_that_reaps_too_early() -> None:
    harness = CheckerHarness()
    harness.crash(harness.nodes[4], 30.0)
    one = harness.nodes[0]
    one.engine.reaper.reap(harness.world.now, one.engine.membership.get(harness.nodes[4].id), harness.world.now)  # type: ignore[arg-type]
    harness.world.perform(one, "timer", one.engine.context.drain())
    assert "removed-with-cause" in harness.complainers()


@pytest.mark.slow
@pytest.mark.parametrize("is_forced", [False, True])
def test_removed_with_cause_accepts_a_verdict_and_its_reap_in_one_step(is_forced: bool) -> None:
    """The time on the list counts from the first accusation, so it can be over when the suspicion ends."""
    harness = CheckerHarness(settings=Settings.lan(reap_after_s=10.0, host_timeout_s=20.0))
    world, one, dead = harness.world, harness.nodes[0], harness.nodes[4]
    world.crash(dead, host=True)
    world.run(8.0)
    if is_forced:
        world.perform(one, "force-leave", one.engine.force_leave(world.now, dead.id, prune=False))
    world.run(40.0)
    assert one.engine.membership.get(dead.id) is None
    assert harness.complainers() == set()


@pytest.mark.slow
def test_removed_with_cause_reports_an_engine_that_reaps_at_the_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Reaper, "schedule", lambda self, now, member: None)
    monkeypatch.setattr(Reaper, "prune_if_requested", lambda self, now, member: self.reap(now, member, now) or True)
    harness = CheckerHarness()
    harness.crash(harness.nodes[4], 15.0)
    assert "removed-with-cause" in harness.complainers()


def test_persisted_first_reports_a_revocation_that_is_sent_before_it_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    """The checker reports a revocation that is sent before it is stored: a crash would make the node forget it."""
    take = RevocationHandler.merge

    def send_before_storing(self: RevocationHandler, now: float, revocation: Revocation, *, relay: bool) -> None:
        take(self, now, revocation, relay=relay)
        self._context._outbox.sort(key=lambda effect: isinstance(effect, RevocationMerged))

    monkeypatch.setattr(RevocationHandler, "merge", send_before_storing)
    harness = CheckerHarness()
    revoke(harness)
    assert "persisted-first" in harness.complainers()


def test_genuine_reports_a_revocation_that_its_issuer_did_not_sign() -> None:
    harness = CheckerHarness()
    one, two = harness.nodes[:2]
    ghost = MemberId(bytes(16))
    forged = Revocation(bytes(200), two.id, two.profile.public_key, ghost, 5, revoked=True)
    harness.receive(two, one, Claim(forged))
    assert "genuine" in harness.complainers()


def test_silent_after_leave_reports_a_revoked_node_that_contacts_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    take = RevocationHandler.merge

    def go_on(self: RevocationHandler, now: float, revocation: Revocation, *, relay: bool) -> None:
        take(self, now, revocation, relay=relay)
        for node in harness.nodes:
            if node.engine.context is self._context:
                for component in (node.engine.reconnector, node.engine.syncs):
                    component._context = UnawareOfLeave(self._context)
                node.engine.reconnector.seek(now)

    monkeypatch.setattr(RevocationHandler, "merge", go_on)
    harness = CheckerHarness()
    revoke(harness, run_s=10.0)
    assert "silent-after-leave" in harness.complainers()
