"""starved_member: one process has a tight CPU limit, and pauses once for 5 s.

The limit is enough for its ordinary work. But after the pause, the probes of every other member wait in its queue, and
further probes would keep it behind. The cluster forms by joining and its members publish facts, so that address proofs
and the relay tree add their share of the load.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Pause, PutFacts, Starve
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, positive, settle_in
from shoal.simulations.scenarios.observations import changes_of, faults_of

MILLICORES_MIN = 10.0
MILLICORES_PER_MEMBER = 0.1
LIMIT_AT_S = 10.0
PAUSE_AT_S = 15.0
PAUSE_S = 5.0
SMALL_PAUSE_S = 3.5
SMALL_NODES = 30
"""A smaller cluster gets the shorter pause, because its suspicion timeout would end within the longer one."""
CATCH_UP_S = 30.0
OBSERVED_S = 20.0
FACT_EVERY_S = 2.0


def draw(draft: Draft) -> None:
    """Plan the limit, the pause and the facts."""
    need(draft, 3)
    settle_in(draft, "lan")
    draft.beginning = "settled" if draft.choice("beginning", "joined", ("joined", "settled")) == "settled" else "joined"
    millicores = positive(draft, "millicores", max(MILLICORES_MIN, MILLICORES_PER_MEMBER * draft.nodes))
    starved = draft.one()
    draft.lasts_s = PAUSE_AT_S + PAUSE_S + CATCH_UP_S + OBSERVED_S
    draft.at(LIMIT_AT_S, Starve(starved, millicores, draft.lasts_s - LIMIT_AT_S))
    draft.at(PAUSE_AT_S, Pause(starved, SMALL_PAUSE_S if draft.nodes < SMALL_NODES else PAUSE_S))
    for number in range(int(draft.lasts_s / FACT_EVERY_S)):
        draft.at(number * FACT_EVERY_S, PutFacts(draft.one(starved), 1))


def judge(run: Run) -> Iterator[str]:
    """Check that the member has caught up in time, and is not suspected afterward."""
    for paused_at, pause in faults_of(run, Pause):
        starved = run.nodes[pause.concerns[0]]
        if starved.longest_busy_s > CATCH_UP_S:
            yield f"{starved.name} was behind for {starved.longest_busy_s:.0f} s"
        suspected_at = (
            observer.clock.virtual(change.at)
            for observer in run.nodes
            for change in changes_of(run, observer, starved, ChangeKind.SUSPECT)
        )
        after_s = max(suspected_at, default=paused_at) - (paused_at + pause.lasts_s)
        if after_s > CATCH_UP_S:
            yield f"{starved.name} was suspected {after_s:.0f} s after its pause"


SCENARIO = Scenario(
    name="starved_member",
    summary="one process has 0.1 millicore per member, but at least 10, and pauses once for 5 s",
    promises=("it is never declared failed", "it catches up within 30 s, and is not suspected afterward"),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(70, 100),
    reached=("fault_starve", "pause", "stalls", "refutations"),
    options={
        "millicores": "its CPU limit",
        "beginning": "joined (the default), or settled, which is faster for hundreds of members",
    },
    needs_seals=True,
)
