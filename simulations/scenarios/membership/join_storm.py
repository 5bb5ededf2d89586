"""join_storm: as many newcomers as there are members, or twice that, join a running cluster at once, under loss.

A newcomer must not be suspected because others have not received its record, nor may a thousand broadcasts at once
delay the few that matter. (memberlist's cap on states, #253, kept every newcomer out.)
"""

from collections.abc import Iterator

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Lose, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import faults_of

LOSS_MIN, LOSS_MAX = 0.05, 0.1
"""The smallest run sends about 200 datagrams and must lose a few.

At 10% loss a probe still has four ways to succeed.
"""


def draw(draft: Draft) -> None:
    """Plan loss on all links, and joins through several members."""
    settle(draft, 2)
    count = draft.rng.randint(max(1, draft.nodes // 2), 2 * draft.nodes)
    seeds = draft.choose(draft.rng.randint(1, 3))
    spread_s = draft.rng.choice((0.0, 1.0))
    draft.at(0.0, Lose(12.0, (), draft.between(LOSS_MIN, LOSS_MAX)))
    for _ in range(count):
        draft.at(2.0 + draft.between(0.0, spread_s), Start(draft.rng.choice(seeds)))
    draft.lasts_s = 12.0


def judge(run: Run) -> Iterator[str]:
    """Check that every newcomer joined."""
    newcomers = sum(1 for _ in faults_of(run, Start))
    if len(run.nodes) != run.plan.nodes + newcomers:
        yield f"there are {len(run.nodes)} nodes after {newcomers} newcomers joined a cluster of {run.plan.nodes}"
    for node in run.nodes[run.plan.nodes :]:
        if not any(join.peer is not None for join in node.joins):
            yield f"{node.name} never joined: {node.joins[-1].reason if node.joins else 'no attempt ended'}"


SCENARIO = Scenario(
    name="join_storm",
    summary="up to twice as many newcomers as members join at once, under loss",
    promises=("every newcomer joins and is listed by all members", "no member is declared failed"),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(3, 12),
    reached=("fault_start", "joins", "lost"),
)
