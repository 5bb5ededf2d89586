"""Checkers of statements, each with an engine that breaks its law and no other."""

from dataclasses import replace

import pytest

from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership, MergeResult
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation, Record, encode_accusation
from shoal.simulations.attackers.signer import Signer, made_up_signer
from tests.simulations.checkers.checker_harness import CheckerHarness


def stranger(harness: CheckerHarness) -> Signer:
    """Return a member whose engine is not part of this world."""
    return made_up_signer(harness.world, harness.nodes[4], 1)


def test_one_record_reports_a_tag_change_without_a_new_incarnation() -> None:
    harness = CheckerHarness()
    signer = stranger(harness)
    for place, target in enumerate(harness.nodes[:2]):
        harness.receive(harness.nodes[4], target, Claim(signer.record(1_000, tags={"role": f"r{place}"})))
    assert harness.complainers() == {"one-record"}


@pytest.mark.slow
def test_one_record_exempts_only_declared_equivocators() -> None:
    harness = CheckerHarness()
    node = harness.nodes[4]
    harness.world.equivocators.add(node.index)
    local = node.engine.local
    other, _ = local._compose(replace(local.profile, tags={"a": "b"}), local.incarnation, has_left=False)
    harness.receive(node, harness.nodes[0], Claim(other))
    assert harness.complainers() == set()


def test_genuine_reports_an_engine_that_changes_records(monkeypatch: pytest.MonkeyPatch) -> None:
    apply = Membership._apply_record

    def embellish(self: Membership, now: float, record: Record, age_s: int, member: Member | None) -> MergeResult:
        if record.id != self.own_id:
            record = replace(record, tags=(("role", "better"),))
        return apply(self, now, record, age_s, member)

    monkeypatch.setattr(Membership, "_apply_record", embellish)
    assert CheckerHarness().complainers() == {"genuine"}


def test_genuine_reports_an_accusation_that_its_author_did_not_sign() -> None:
    harness = CheckerHarness()
    one, two, three, *_ = harness.nodes
    body = encode_accusation(two.id, three.id, three.engine.local.incarnation)
    forged = Accusation(bytes(64) + body, two.id, three.id, three.engine.local.incarnation)
    harness.receive(two, one, Claim(forged))
    assert harness.complainers() == {"genuine"}
