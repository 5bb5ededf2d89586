"""seats_partition: a full cluster is partitioned, and one or both sides force-leave the other and refill its seats.

After healing there are more members than seats. No member is removed, views converge, and newcomers are rejected.
"""

from collections.abc import Iterator

from shoal.node.cluster.seeds import PASSING_REFUSALS_S
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import ChangeKind, SteppedDown
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Cut, ForceLeave, Lose, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, settle
from shoal.simulations.scenarios.observations import changes_of, faults_of, shortest_suspicion_s
from shoal.simulations.world import Node

FAILED_S = 60.0
"""Probe intervals in which one side usually declares the other failed. A two-node side takes longest."""
GIVEN_S = 50.0
"""Additional duration of the partition, in probe intervals.

A rejected newcomer retries for 30 s. One that joined within the last ten intervals cannot tell the other side's
newcomers from rivals in a race (`last_seat`), and might have to step down.
"""
HEALED_S = 60.0
"""Probe intervals after healing until newcomers are rejected again."""
LOSS_MAX = 0.02

Sides = tuple[tuple[int, ...], tuple[int, ...]]
"""A node's own side and the opposite side."""


def draw(draft: Draft) -> None:
    """Partition the cluster, start newcomers for the freed seats, heal, and start one more."""
    need(draft, 4)
    interval_s = settle(draft, 4)
    draft.settings = {"seats": draft.nodes}
    nodes = draft.choose(draft.nodes)
    place = draft.rng.randint(2, draft.nodes - 2)
    sides = [(nodes[:place], nodes[place:])]
    if draft.rng.random() < 0.4:
        sides.append((nodes[place:], nodes[:place]))
    cut_s = (FAILED_S + GIVEN_S) * interval_s
    draft.at(0.0, Cut(cut_s, nodes[:place], nodes[place:]))
    newcomers: list[tuple[float, int, int]] = []
    for side, (one, other) in enumerate(sides):
        at = draft.between(FAILED_S - 5.0, FAILED_S) * interval_s
        evicted = draft.rng.sample(other, draft.rng.randint(1, min(3, len(other))))
        for subject in evicted:
            draft.at(at, ForceLeave(draft.rng.choice(one), subject))
        for _ in evicted:
            at += draft.between(1.0, 2.5) * interval_s
            newcomers.append((at, side, draft.rng.choice(one)))
    _start_newcomers(draft, sides, sorted(newcomers), cut_s)
    late = cut_s + draft.between(0.0, 2.0) * HEALED_S * interval_s
    draft.at(late, Start(draft.one()))
    draft.lasts_s = max(late + PASSING_REFUSALS_S + 3.0, cut_s + HEALED_S * interval_s)
    if draft.rng.random() < 0.3:
        draft.at(0.0, Lose(draft.lasts_s, (), draft.between(0.005, LOSS_MAX)))


def _start_newcomers(draft: Draft, sides: list[Sides], newcomers: list[tuple[float, int, int]], cut_s: float) -> None:
    """Start newcomers in order, each cut off from the other side and its earlier newcomers."""
    came: tuple[list[int], list[int]] = ([], [])
    for place, (at, side, seed) in enumerate(newcomers):
        index = draft.nodes + place
        draft.at(at, Start(seed))
        draft.at(at, Cut(cut_s - at, (index,), (*sides[side][1], *came[1 - side])))
        came[side].append(index)


def judge(run: Run) -> Iterator[str]:
    """Check that both sides' members remain despite the seat limit, and that the last newcomer was rejected.

    A newcomer may have lost its seat to another on the same side, if news of the freed seats arrived late.
    """
    members, seats = run.members, run.plan.settings["seats"]
    let_in = [
        node for node in run.nodes if any(join.peer is not None for join in node.joins) and not _lost_race(run, node)
    ]
    late = run.nodes[-1]
    expected = run.plan.nodes + sum(1 for node in let_in if node is not late and node.index >= run.plan.nodes)
    if late in let_in or late in members:
        yield f"{late.name} was admitted although no seat was free"
    elif not any(join.refusal is Refusal.NODE_LIMIT for join in late.joins):
        yield f"{late.name} was not rejected for lack of a seat: {[join.refusal for join in late.joins][-3:]}"
    if len(members) != expected:
        yield f"there are {len(members)} members, but the two sides had {expected} in total"
    run.recorder.counts["seats_in_excess"] += max(0, len(members) - int(seats))
    for node in members:
        excess = node.engine.membership.admission.excess
        if excess != max(0, len(members) - seats):
            yield (
                f"{node.name} counts {excess} members over the limit of {seats} seats, but there are {len(members)} "
                "members"
            )
        if any(isinstance(refusal, SteppedDown) for refusal in node.refusals):
            yield f"{node.name} gave up its seat because a partition healed"
    yield from _judge_healed(run, members)


def _healed_at(run: Run) -> float:
    return run.began_at + max(fault.lasts_s for at, fault in faults_of(run, Cut) if at <= run.began_at)


def _lost_race(run: Run, node: Node) -> bool:
    """Return whether a node stepped down during the partition."""
    if not any(isinstance(refusal, SteppedDown) for refusal in node.refusals):
        return False
    return any(
        observer.clock.virtual(change.at) < _healed_at(run)
        for observer in run.members
        for change in changes_of(run, observer, node, ChangeKind.LEAVE)
    )


def _judge_healed(run: Run, members: list[Node]) -> Iterator[str]:
    """Report members that were removed after all suspicions from the partition had ended."""
    settled_at = _healed_at(run) + run.settings.suspicion_beta * shortest_suspicion_s(run, len(run.nodes))
    for observer in members:
        for subject in members:
            for change in changes_of(run, observer, subject, ChangeKind.LEAVE, ChangeKind.REAP):
                if observer.clock.virtual(change.at) > settled_at:
                    yield (
                        f"{observer.name} marked {subject.name} as {change.status.value} after the partition had healed"
                    )


SCENARIO = Scenario(
    name="seats_partition",
    summary="seats are reassigned during a partition, leaving more members than seats when it heals",
    promises=(
        "no member is removed or steps down when the partition heals",
        "views converge and include the members of both sides",
        "no newcomer is admitted while there are more members than seats",
    ),
    draw=draw,
    judge=judge,
    sizes=(5, 16),
    false_positives=FalsePositivePolicy.NOBODY,
    reached=("fault_cut", "fault_forceleave", "leaves", "seats_in_excess", "refused_node_limit"),
)
