"""last_seat: several newcomers race through different members for a license's last one or two seats.

Each of those members sees a free seat, but the cluster must converge within the limit. The license is then renewed with
an extra seat, which admits another newcomer, and finally expires, which keeps the next one out.
"""

from collections.abc import Iterator

from shoal.node.cluster.seeds import PASSING_REFUSALS_S
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import SteppedDown
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Cut, Join, Lose, Renew, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, settle
from shoal.simulations.scenarios.observations import faults_of
from shoal.simulations.world import Node

LOSS_MAX = 0.03
RACE_S = 3.0
APART_S, APART_LOCAL_S = 0.4, 0.15
"""Probe intervals for which the first admissions are hidden from each other, however long the handshakes take.

In the local profile both this and the probe retry delay are short. If a probe failed, the refutation would look like a
healing partition, after which no member has to step down.
"""
LATE_S = 4.0
"""The last contender's delay, in probe intervals. By then every member knows that no seat is left."""
SETTLED_S = 15.0
"""The maximum duration of the race, in probe intervals."""


def draw(draft: Draft) -> None:
    """Plan newcomers that join at once or within seconds, and one that is too late.

    Another newcomer arrives after the license gains a seat, and a final one after it expires.
    """
    need(draft, 3)
    interval_s = settle(draft, 3)
    spare = draft.rng.choice((1, 1, 2))
    draft.settings = {"seats": draft.nodes + spare}
    at_once = spare + 1
    newcomers = list(range(draft.nodes, draft.nodes + draft.rng.randint(at_once + 1, 6)))
    seeds = draft.choose(len(newcomers))
    for newcomer in newcomers:
        draft.at(0.0, Start(newcomer))
    apart_s = interval_s * (APART_LOCAL_S if draft.profile == "local" else APART_S)
    spread_s = draft.rng.choice((0.0, 0.02, 0.3, 2.0)) * interval_s
    draft.rng.shuffle(newcomers)
    for place, newcomer in enumerate(newcomers):
        after_s = 0.0 if place < at_once else draft.between(0.0, spread_s)
        if place < at_once:
            draft.at(RACE_S, Cut(apart_s, (newcomer, seeds[place]), ()))
        elif place == len(newcomers) - 1:
            after_s = spread_s + LATE_S * interval_s
        draft.at(RACE_S + after_s, Join(newcomer, seeds[place % len(seeds)]))
    over = RACE_S + spread_s + LATE_S * interval_s + max(PASSING_REFUSALS_S + 3.0, SETTLED_S * interval_s)
    seats = draft.nodes + spare
    for expired in (False, True):
        seats += 1
        there = draft.nodes + len(newcomers)
        for node in range(there):
            draft.at(over + draft.between(0.0, 1.0), Renew(node, seats, expired))
        draft.at(over + 2.0, Start(draft.one()))
        draft.at(over + 2.0, Renew(there, seats, expired))
        newcomers.append(there)
        over += 2.0 + SETTLED_S * interval_s
    draft.lasts_s = over + 3.0
    if draft.rng.random() < 0.5:
        begins = RACE_S + LATE_S * interval_s  # a datagram lost in the race may decide it before it begins
        draft.at(begins, Lose(draft.lasts_s - begins, (), draft.between(0.005, LOSS_MAX)))


def judge(run: Run) -> Iterator[str]:
    """Check that there are as many members as seats, and that the others were rejected or stepped down.

    The extra seat goes to the next newcomer, or to one that is still retrying.
    """
    members, newcomers = run.members, run.nodes[run.plan.nodes :]
    renewals = [fault for _, fault in faults_of(run, Renew) if isinstance(fault, Renew)]
    seats = max((fault.seats or 0 for fault in renewals if not fault.expired), default=run.settings.seats)
    if seats is not None and len(members) != min(seats, len(run.nodes)):
        yield f"{len(members)} of {len(run.nodes)} nodes are members, but there are {seats} seats"
    for node in run.nodes[: run.plan.nodes]:
        if node not in members:
            yield f"{node.name} was a member before the race and lost its seat"
    for node in newcomers:
        if node not in members:
            yield from _judge_loser(node)
    if renewals and newcomers[-1] in members:
        yield f"{newcomers[-1].name} was admitted although the license had expired"


def _judge_loser(node: Node) -> Iterator[str]:
    gave_way = any(isinstance(refusal, SteppedDown) for refusal in node.refusals)
    refusals = {join.refusal for join in node.joins if join.refusal is not None}
    if not gave_way and not refusals & {Refusal.NODE_LIMIT, Refusal.LICENSE_EXPIRED}:
        yield f"{node.name} is not a member and was not told why: {refusals}"


SCENARIO = Scenario(
    name="last_seat",
    summary="several newcomers race for the license's last seat through different members",
    promises=(
        "views converge with exactly as many members as seats",
        "the other newcomers are rejected or step down",
        "no existing member loses its seat",
        "a renewed license admits one more member, and an expired license admits none",
    ),
    draw=draw,
    judge=judge,
    sizes=(3, 16),
    false_positives=FalsePositivePolicy.ALL,
    reached=("fault_join", "stepped_down", "refused_node_limit", "refused_license_expired", "renew"),
)
