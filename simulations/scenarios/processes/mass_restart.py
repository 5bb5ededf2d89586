"""mass_restart: half of the processes restart at once, and then all of them, as in a fleet-wide upgrade.

In other systems some nodes then stayed dead forever (memberlist#311), or isolated because only live members had been
stored (serf#333). Here each node rejoins through its address book, or through a seed if it lost its disk, and no stale
state remains.
"""

from collections.abc import Iterator

from shoal.simulations.faults import Crash, Restart
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import faults_of, not_renewed
from shoal.simulations.world.world import EPOCH_MS

MISSED_S = 25.0
"""Probe intervals after which a dead member is declared failed."""


def draw(draft: Draft) -> None:
    """Crash and restart half of the nodes and then all of them, some without their disks.

    In the first wave, one node returns before it is suspected, and another after it was declared failed.
    """
    interval_s = settle(draft, 2)
    half = draft.choose(max(min(2, draft.nodes - 1), draft.nodes // 2))
    spread_s = draft.between(0.0, 5.0) * interval_s
    began = draft.between(0.0, 5.0)
    downs = {node: draft.between(0.5, 20.0) for node in half}
    downs[half[-1]] = draft.between(MISSED_S, MISSED_S + 10.0) * interval_s
    downs[half[0]] = draft.between(0.3, 1.5)
    over = _end_and_start(draft, downs, began, draft.one(*half))
    everybody = draft.choose(draft.nodes)
    down_s = draft.between(0.5, 20.0)
    downs = {node: round(down_s + draft.between(0.0, spread_s), 3) for node in everybody}
    draft.lasts_s = _end_and_start(draft, downs, over + draft.between(1.0, 10.0) * interval_s, everybody[0])


def _end_and_start(draft: Draft, downs: dict[int, float], at: float, survivor: int) -> float:
    """Crash nodes together and restart each after its delay. A node without its disk joins through the survivor."""
    for node, down_s in downs.items():
        draft.at(at, Crash(node))
        keep_disk = node == survivor or draft.rng.random() < 0.8
        draft.at(at + down_s, Restart(node, keep_disk=keep_disk, seed=None if keep_disk else survivor))
    return at + max(downs.values())


def judge(run: Run) -> Iterator[str]:
    """Check that each node returned at a higher incarnation, and that no older record remains."""
    for at, fault in faults_of(run, Restart):
        node = run.nodes[fault.concerns[0]]
        if not node.running:
            yield f"{node.name} was restarted but is not running"
            continue
        yield from not_renewed(run, node)
        least = EPOCH_MS + int((at + node.clock.wall_offset_s) * 1000) - 1
        if node.engine.local.incarnation < least:
            yield f"{node.name} is back at incarnation {node.engine.local.incarnation}, below its start at {least}"


SCENARIO = Scenario(
    name="mass_restart",
    summary="half of the processes crash and restart at once, and then all of them do",
    promises=("each member returns at a higher incarnation", "no node keeps a record from before its member's restart"),
    draw=draw,
    judge=judge,
    reached=("crash", "restart", "retries", "failures", "restarts_seen"),
)
