"""Finished runs, and helpers that tamper with their results."""

from collections.abc import Iterator
from dataclasses import replace

import msgspec

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import Node


def carry_out(name: str, seed: int, nodes: int, options: dict[str, str] | None = None, **changes: object) -> Run:
    """Generate a plan, apply the given changes, and run it."""
    scenario = SCENARIOS[name]
    plan = msgspec.structs.replace(scenario.plan(seed, nodes, options), **changes)
    run = Run(plan, scenario)
    run.carry_out("")
    return run


def verdict(run: Run) -> str:
    """Return the messages of the scenario's judge."""
    judge = SCENARIOS[run.plan.scenario].judge
    return "" if judge is None else "\n".join(judge(run))


def add_false_change(run: Run, observer: Node, subject: Node, kind: ChangeKind, status: Status = Status.FAILED) -> None:
    """Add a fabricated change to an observer's events."""
    at = observer.now(run.world.now)
    incarnation = subject.engine.local.incarnation
    observer.changes.append(Change(kind, subject.id, subject.name, subject.address, incarnation, status, at))


def remove_changes(run: Run, *kinds: ChangeKind) -> None:
    """Remove changes of some kinds from all events."""
    for node in run.nodes:
        node.changes[:] = [change for change in node.changes if change.kind not in kinds]


def delay(run: Run, kind: ChangeKind, by_s: float) -> None:
    """Move changes of a kind to a later time."""
    for node in run.nodes:
        node.changes[:] = [replace(c, at=c.at + by_s) if c.kind is kind else c for c in node.changes]


def revive(run: Run) -> None:
    """Mark every failed or left member as alive, without a new record."""
    for observer, subject in pairs(run):
        member = observer.engine.membership.get(subject.id)
        if member is not None:
            member.failed_incarnation = -1
            member.entry = replace(member.entry, record=replace(member.record, has_left=False))


def pairs(run: Run) -> Iterator[tuple[Node, Node]]:
    """Return each member with each other node."""
    for observer in run.members:
        for subject in run.nodes:
            if observer is not subject:
                yield observer, subject
