"""twin: nodes' data directories are copied or moved, and started at other addresses.

Two originals are running when their copies start. Members probe an original before admitting its copy, so both copies
are rejected, whether they join through a seed or through stored contacts. A third original is unreachable:

* `stopped`: it is paused. The copy is admitted, and the original finds out when it resumes.
* `cut_off`: its volume moved during a partition. It finds out when the partition heals.
* `killed`: it crashed. The copy is admitted at once, even if the crash is still undetected.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.faults import Crash, Cut, Pause, Twin
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import STEP_S, changes_of, faults_of, not_renewed
from shoal.simulations.world import Node

CASES = ("stopped", "cut_off", "killed")
AWAY = (12.0, 40.0)
"""Probe intervals for which the original is unreachable: enough to admit its copy, even after a failure verdict."""
BESIDE = 2
"""The copies that start first, while their originals are running."""


def draw(draft: Draft) -> None:
    """Copy three nodes. The third one's case cycles with the seed, so three seeds cover all cases."""
    interval_s = settle(draft, 5)
    case = draft.choice("case", CASES[draft.seed % len(CASES)], CASES)
    *beside, victim = draft.choose(BESIDE + 1)
    for node, seed in zip(beside, (draft.one(*beside, victim), None), strict=True):
        draft.at(draft.between(0.0, 2.0), Twin(node, _place(node), seed=seed))
    at, away_s = draft.between(2.5, 4.0), round(draft.between(*AWAY) * interval_s, 3)
    if case == "stopped":
        draft.at(at, Pause(victim, away_s))
    elif case == "cut_off":
        draft.at(at, Cut(away_s, (victim,), ()))
    else:
        draft.at(at, Crash(victim))
    started_at = round(at + draft.between(0.01, 4.0) * interval_s, 3)
    draft.at(started_at, Twin(victim, _place(victim), seed=draft.rng.choice((None, draft.one(*beside, victim)))))
    if case == "cut_off":
        draft.at(started_at, Cut(round(at + away_s - started_at, 3), (victim,), (draft.nodes + BESIDE,)))
    draft.lasts_s = at + away_s


def _place(node: int) -> str:
    return f"10.200.0.{node + 1}"


def judge(run: Run) -> Iterator[str]:
    """Check that only the expected process of each pair survives, and that all members store its record."""
    for place, (at, fault) in enumerate(faults_of(run, Twin)):
        original, copy = run.nodes[fault.concerns[0]], run.nodes[run.plan.nodes + place]
        survivor, loser = (original, copy) if place < BESIDE else (copy, original)
        if not survivor.running:
            yield f"{survivor.name} at {survivor.address} should have kept running, but exited"
            continue
        if loser.running:
            yield f"{loser.name} at {loser.address} should have exited, but is still running"
        yield from not_renewed(run, survivor)
        if place < BESIDE:
            yield from _judge_calm(run, original, at)


def _judge_calm(run: Run, original: Node, at: float) -> Iterator[str]:
    """Report events about a node whose copy was rejected, at members that stayed up and reachable."""
    for observer in run.members:
        for change in changes_of(run, observer, original, ChangeKind.RESTART, ChangeKind.UPDATE, ChangeKind.LEAVE):
            if observer.index < run.plan.nodes and observer.clock.virtual(change.at) >= at - STEP_S:
                yield f"{observer.name} published {change.kind.value} for {original.name}, whose copy was rejected"


SCENARIO = Scenario(
    name="twin",
    summary="nodes' data directories are copied or moved, and started at other addresses",
    promises=(
        "a copy that starts while the original runs is rejected, and causes no event about the original",
        "if the original is unreachable, the copy is admitted and the original exits",
        "exactly one of the two processes survives, and all members store its record",
    ),
    draw=draw,
    judge=judge,
    sizes=(5, 16),
    reached=("fault_twin", "refused_id_in_use", "cloned", "twins_found"),
    options={"case": f"one of {', '.join(CASES)} (cycles with the seed)"},
)
