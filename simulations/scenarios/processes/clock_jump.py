"""clock_jump: wall clocks jump by days, monotonic clocks jump forward (as after a suspend), and some nodes restart.

Only startup reads the wall clock, and it never picks an incarnation below the reserve on disk, so setting the clock
back is harmless. A node that also lost its disk starts below its old incarnation, learns of it, and moves past it. A
monotonic jump is treated as a pause, so the node accuses no member.
"""

from collections.abc import Iterator

from shoal.protocol.swim.settings import DAY_S
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash, Jump, Restart
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import accused, faults_of, not_renewed

WALL_DAYS_MAX = 30.0


def draw(draft: Draft) -> None:
    """Plan clock jumps at two or more nodes. One machine is suspended, and some others restart soon after."""
    interval_s = settle(draft, 3)
    count = draft.rng.choice((2, max(2, draft.nodes // 3), draft.nodes))
    restart_count = 0
    for place, node in enumerate(draft.choose(count)):
        at = draft.between(0.0, 15.0)
        wall_s = round(draft.between(-WALL_DAYS_MAX, WALL_DAYS_MAX) * DAY_S)
        suspended_s = draft.between(2.0 * interval_s, 3_600.0)
        monotonic_s = draft.rng.choice((0.0, 0.0, draft.between(0.05, 5.0), suspended_s)) if place else suspended_s
        draft.at(at, Jump(node, wall_s, monotonic_s))
        if place and restart_count < max(1, draft.nodes // 4) and (place == 1 or draft.rng.random() < 0.5):
            restart_count += 1
            keep_disk = draft.rng.random() < 0.8
            draft.at(at + 1.0, Crash(node))
            seed = None if keep_disk else draft.one(node)
            draft.at(at + 1.0 + draft.between(0.1, 2.0), Restart(node, keep_disk=keep_disk, seed=seed))
    draft.lasts_s = 25.0


def judge(run: Run) -> Iterator[str]:
    """Check that clock jumps caused no accusations, and that restarted nodes' new records were accepted."""
    restarted = {fault.concerns[0] for _, fault in faults_of(run, Restart)}
    for index in sorted(restarted):
        node = run.nodes[index]
        yield from not_renewed(run, node)
        if node.cloned:
            yield f"{node.name} mistook its own old record for a clone"
    for node in run.nodes:
        wrongly = [name for name in accused(node) if int(name.removeprefix("n")) not in restarted]
        if wrongly:
            yield f"{node.name} accused {', '.join(wrongly)}, which stayed up"


SCENARIO = Scenario(
    name="clock_jump",
    summary="wall clocks jump by days, monotonic clocks jump forward, and some nodes restart",
    promises=(
        "no running member is declared failed, and no member that stayed up is accused",
        "a node that restarts with its clock set back has its new record accepted, with or without its disk",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("fault_jump", "restart", "restarts_seen", "stalls"),
)
