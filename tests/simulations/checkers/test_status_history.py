"""The status history checkers, each with an engine that breaks only its law."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.members import membership as membership_module
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.merge import MemberState, add_statement
from shoal.protocol.swim.updates.handler import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import MemberStatement, Record
from tests.simulations.checkers.checker_harness import CheckerHarness


def test_incarnation_grows_reports_an_engine_that_stores_older_records(monkeypatch: pytest.MonkeyPatch) -> None:

    def take_any(entry: MemberState, statement: MemberStatement) -> MemberState:
        return MemberState(statement) if isinstance(statement, Record) else add_statement(entry, statement)

    harness = CheckerHarness()
    one, two, three, *_ = harness.nodes
    old = three.engine.local.record
    three.engine.local.update(harness.world.now, three.engine.local.profile)  # another incarnation, the same content
    harness.world.run(5.0)
    monkeypatch.setattr(membership_module, "record_rank", lambda record: 0)
    monkeypatch.setattr(membership_module, "add_statement", take_any)
    harness.receive(two, one, Claim(old))
    assert harness.complainers() == {"incarnation-grows"}


@pytest.mark.slow
def test_no_resurrection_reports_an_engine_where_an_old_record_revives_a_member(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    accept = UpdateHandler.accept

    def forgive(self: UpdateHandler, now: float, sender: MemberId, claim: Claim) -> bool:
        membership = self._context.membership
        member = membership.get(claim.statement.id) if isinstance(claim.statement, Record) else None
        if member is not None and member.status is Status.FAILED:
            membership.forget(member, now)
            membership._forgotten.clear()
        return accept(self, now, sender, claim)

    harness = CheckerHarness()
    harness.crash(harness.nodes[4])
    monkeypatch.setattr(UpdateHandler, "accept", forgive)
    harness.receive(harness.nodes[1], harness.nodes[0], Claim(harness.nodes[4].engine.local.record))
    assert harness.complainers() == {"no-resurrection"}


@pytest.mark.slow
def test_no_resurrection_reports_a_pruned_member_back_at_the_same_incarnation(monkeypatch: pytest.MonkeyPatch) -> None:
    forget = Membership.forget

    def forget_all(self: Membership, member: object, gone_at: float) -> None:
        forget(self, member, gone_at)  # type: ignore[arg-type]
        self._forgotten.clear()

    harness = CheckerHarness()
    dead, one = harness.nodes[4], harness.nodes[0]
    harness.crash(dead)
    monkeypatch.setattr(Membership, "forget", forget_all)
    harness.world.perform(one, "force-leave", one.engine.force_leave(harness.world.now, dead.id, prune=True))
    harness.world.run(3.0)
    harness.receive(harness.nodes[1], one, Claim(dead.engine.local.record))
    assert harness.complainers() == {"no-resurrection"}


@pytest.mark.slow
def test_legal_states_reports_a_suspicion_cleared_without_refutation(monkeypatch: pytest.MonkeyPatch) -> None:

    def acquit(self: SuspicionTable, now: float, id: MemberId) -> None:
        member = self._context.membership.writable(id)
        member.entry = MemberState(member.record)
        self._context.membership._refresh(member)
        self.clear(id)
        self._context.change(now, ChangeKind.ALIVE, member)

    monkeypatch.setattr(SuspicionTable, "handle_timer", acquit)
    harness = CheckerHarness()
    harness.crash(harness.nodes[4])
    assert harness.complainers() == {"legal-states"}
