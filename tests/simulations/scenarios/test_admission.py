"""The judges of the admission scenarios detect errors in tampered runs."""

from collections.abc import Callable
from dataclasses import replace

import pytest

from shoal.protocol.swim.effects import ChangeKind, JoinEnded, SteppedDown
from shoal.protocol.swim.members.admission import Terms
from shoal.protocol.swim.standing import Input
from shoal.simulations.faults import AnyFault, Invite, Revoke
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.scenarios.observations import faults_of
from tests.simulations.scenarios.finished import add_false_change, carry_out, verdict

Doctor = Callable[[Run], None]


def seed_with(name: str, nodes: int, *faults: str) -> int:
    """Return a seed whose plan has faults of these kinds, and perhaps others."""
    for seed in range(1, 100):
        if {type(planned.fault).__name__ for planned in SCENARIOS[name].plan(seed, nodes).faults} >= set(faults):
            return seed
    raise LookupError(name)


def is_out(run: Run, fault: AnyFault) -> bool:
    """Return whether the subject of a fault is revoked in the end."""
    return run.world.revocations.is_revoked(run.nodes[fault.concerns[0]].id)


@pytest.mark.slow
def test_revocation_judge_reports_a_listed_revoked_member(monkeypatch: pytest.MonkeyPatch) -> None:
    run = carry_out("revocation", seed_with("revocation", 8, "Revoke"), 8)
    assert verdict(run) == ""
    subject = next(run.nodes[fault.concerns[0]] for _, fault in faults_of(run, Revoke) if is_out(run, fault))
    observer = run.members[0]
    observer.engine.membership.revocations._discard(subject.id)
    assert "does not know that" in verdict(run)
    monkeypatch.setattr(Run, "members", property(lambda self: self.nodes))
    assert "counts as a member although it is revoked" in verdict(run)


@pytest.mark.slow
def test_revocation_judge_reports_a_revoked_node_that_stays_active() -> None:
    for seed in range(1, 60):
        run = carry_out("revocation", seed, 8)
        for _, fault in faults_of(run, Revoke):
            subject = run.nodes[fault.concerns[0]]
            if is_out(run, fault) and subject.running and subject.engine.standing.has_left:
                assert verdict(run) == ""
                subject.engine.standing.apply(0.0, Input.JOIN)
                if "still acts as a member" in verdict(run):
                    return
    raise LookupError("no id is revoked")


@pytest.mark.slow
def test_revocation_judge_reports_a_missing_invited_member(monkeypatch: pytest.MonkeyPatch) -> None:
    run = carry_out("revocation", seed_with("revocation", 8, "Revoke", "Reinstate", "Invite"), 8)
    assert verdict(run) == ""
    back = {fault.subject for _, fault in faults_of(run, Invite) if isinstance(fault, Invite)}
    inside = [node for node in run.members if node.index not in back]
    monkeypatch.setattr(Run, "members", property(lambda self: inside))
    assert "is not a member" in verdict(run)


def end_newcomers(run: Run) -> None:
    """Stop all newcomers."""
    for node in run.nodes[run.plan.nodes :]:
        node.running = False


def end_first(run: Run) -> None:
    """Stop a node that was there from the beginning."""
    run.nodes[0].running = False


def remove_one(run: Run) -> None:
    """Add a leave event for another member."""
    add_false_change(run, run.members[0], run.members[1], ChangeKind.LEAVE)


def yield_seat(run: Run) -> None:
    """Make a member step down."""
    run.members[0].refusals.append(SteppedDown())


def forget_refusals(run: Run) -> None:
    """Remove all refusals."""
    for node in run.nodes:
        node.refusals.clear()
        node.joins[:] = [replace(join, refusal=None) for join in node.joins]


def let_in_last(run: Run) -> None:
    """Make the last newcomer a member."""
    run.nodes[-1].joins.append(JoinEnded(9, run.nodes[0].id))


def miscount(run: Run) -> None:
    """Change the terms of one member's license."""
    run.members[0].engine.change_terms(Terms(seats=1))


SEATS: list[tuple[str, Doctor, str]] = [
    ("last_seat", end_newcomers, "nodes are members, but"),
    ("last_seat", end_first, "was a member before the race"),
    ("last_seat", forget_refusals, "was not told why"),
    ("seats_partition", end_newcomers, "the two sides had"),
    ("seats_partition", forget_refusals, "was not rejected for lack of a seat"),
    ("seats_partition", let_in_last, "was admitted although no seat was free"),
    ("seats_partition", miscount, "over the limit"),
    (
        "seats_partition",
        remove_one,
        "after the partition had healed",
    ),
    ("seats_partition", yield_seat, "gave up its seat"),
]


@pytest.mark.parametrize(("name", "doctor", "wrong"), SEATS)
@pytest.mark.long
def test_seat_judges_report_wrong_admissions_and_rejections(name: str, doctor: Doctor, wrong: str) -> None:
    run = carry_out(name, seed_with(name, 6, "Start"), 6)
    assert verdict(run) == ""
    doctor(run)
    assert wrong in verdict(run)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("expired", "wrong"), [(True, "although the license had expired"), (False, "but there are 8 seats")]
)
def test_last_seat_judge_reports_an_unenforced_license(expired: bool, wrong: str) -> None:
    run = carry_out("last_seat", 1, 6)
    assert verdict(run) == ""
    late = run.nodes[-1 if expired else -2]
    late.running = expired
    if expired:
        late.engine.standing.apply(0.0, Input.JOIN)
    assert wrong in verdict(run)
