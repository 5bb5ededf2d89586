"""The checker of events, with engines that hide a change, or publish a wrong one."""

from dataclasses import replace
from typing import Any

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Changed, ChangeKind
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.merge import MemberState
from shoal.simulations.checkers.events import _is_published
from shoal.simulations.checkers.shadow import HeldState, Transition
from tests.protocol.swim.bench import FIRST, SUBJECT
from tests.simulations.checkers.checker_harness import CheckerHarness

KEPT = (
    ChangeKind.JOIN,
    ChangeKind.FAILED,
    ChangeKind.LEAVE,
    ChangeKind.RESTART,
    ChangeKind.UPDATE,
    ChangeKind.REAP,
    ChangeKind.ALIVE,
)


def play(harness: CheckerHarness) -> None:
    """Cause a change of each kind."""
    world, nodes = harness.world, harness.nodes
    world.perform(nodes[1], "tags", nodes[1].engine.set_tags(world.now, {"a": "b"}, ()))
    world.run(3.0)
    world.crash(nodes[2])
    world.restart(nodes[2])
    world.block(nodes[3], 4.0)
    world.leave(nodes[1])
    world.run(10.0)
    harness.crash(nodes[4])
    world.perform(nodes[0], "force-leave", nodes[0].engine.force_leave(world.now, nodes[4].id, prune=True))
    world.run(5.0)


@pytest.mark.slow
def test_published_changes_accepts_the_production_engine() -> None:
    harness = CheckerHarness()
    play(harness)
    kinds = {change.kind for node in harness.nodes for change in node.changes}
    assert kinds >= set(KEPT)
    assert harness.complainers() == set()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KEPT, ids=lambda kind: kind.value)
def test_published_changes_reports_a_missing_event(monkeypatch: pytest.MonkeyPatch, kind: ChangeKind) -> None:
    change = Context.change

    def keep(self: Context, now: float, kind_: ChangeKind, member: Member, **details: Any) -> None:
        if kind_ is not kind:
            change(self, now, kind_, member, **details)

    monkeypatch.setattr(Context, "change", keep)
    harness = CheckerHarness()
    play(harness)
    assert harness.complainers() == {"published-changes"}


@pytest.mark.slow
@pytest.mark.parametrize("wrong", [{"status": Status.ALIVE}, {"incarnation": 7}, {"kind": ChangeKind.LEAVE}])
def test_published_changes_reports_a_wrong_event(monkeypatch: pytest.MonkeyPatch, wrong: dict[str, object]) -> None:
    emit = Context.emit

    def twist(self: Context, effect: object) -> None:
        if isinstance(effect, Changed) and effect.change.kind is ChangeKind.FAILED:
            effect = Changed(replace(effect.change, **wrong))  # type: ignore[arg-type]
        emit(self, effect)  # type: ignore[arg-type]

    monkeypatch.setattr(Context, "emit", twist)
    harness = CheckerHarness()
    harness.crash(harness.nodes[4])
    assert harness.complainers() == {"published-changes"}


@pytest.mark.parametrize("has_joined", [False, True])
def test_update_is_due_only_for_a_member_that_users_saw_join(has_joined):
    before, now = (
        HeldState(MemberState(SUBJECT.record(FIRST + number, tags={"v": str(number)})), 0, Status.SUSPECT, has_joined)
        for number in (0, 1)
    )
    transition = Transition(SUBJECT.id, before, now)
    assert _is_published(transition, {ChangeKind.SUSPECT}) is not has_joined
    assert not _is_published(transition, set())
