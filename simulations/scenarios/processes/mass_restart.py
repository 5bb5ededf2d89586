"""mass_restart: half of all processes end at once and start again, then all, as after an upgrade pushed everywhere.

In the field some then stayed dead for ever (memberlist#311), or alone, because only live members had been stored
(serf#333). Here each finds its way back by its address book, or, where its disk was lost too, through a seed; and
nothing from before the restart is left over.
"""

from collections.abc import Iterator

from shoal.simulations.faults import Crash, Restart
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import faults_of, not_renewed
from shoal.simulations.world.world import EPOCH_MS

MISSED_S = 25.0
"""Probe intervals after which a dead member is held failed."""


def draw(draft: Draft) -> None:
    """End half of them, and then all; start each again, some without their disks.

    Of the half one is back before anybody misses it, and another after it was held failed.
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
    """End processes at one moment, and start each after its time; one that lost its disk joins through the survivor."""
    for node, down_s in downs.items():
        draft.at(at, Crash(node))
        keep_disk = node == survivor or draft.rng.random() < 0.8
        draft.at(at + down_s, Restart(node, keep_disk=keep_disk, seed=None if keep_disk else survivor))
    return at + max(downs.values())


def judge(run: Run) -> Iterator[str]:
    """Each is back at a larger incarnation, and nobody holds anything older of it."""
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
