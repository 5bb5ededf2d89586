"""bootstrap: all nodes start at once without any peers, and join through one to three seeds.

As in a typical startup script, the seeds join through the first seed and the other nodes through any seed. Views
converge soon after the last join.
"""

from collections.abc import Iterator
from math import ceil, log2

from shoal.protocol.swim.sync.anti_entropy import MISMATCH_QUIET_S
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Join
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle


def draw(draft: Draft) -> None:
    """Plan all joins at the same instant or within two seconds."""
    settle(draft, 2)
    draft.beginning = "alone"
    seeds = draft.choose(min(draft.nodes - 1, draft.rng.randint(1, 3)))
    spread_s = draft.rng.choice((0.0, 2.0))
    for node in range(draft.nodes):
        if node != seeds[0]:
            seed = seeds[0] if node in seeds else draft.rng.choice(seeds)
            draft.at(draft.between(0.0, spread_s), Join(node, seed))
    draft.lasts_s = spread_s + 0.001


def complete_longest_s(run: Run) -> float:
    """Return how long views may take to converge after the last join.

    A member that misses the gossip about a newcomer sees a different view hash in a probe, after a second without
    broadcasts, and syncs. Gossip then spreads the result. The bound is doubled, because syncs are limited to one per
    second and the peer may have missed the record too.
    """
    settings, nodes = run.settings, len(run.nodes)
    gossip_s = (ceil(log2(nodes)) + 1) * settings.gossip_interval_s * 2
    return 2 * (gossip_s + MISMATCH_QUIET_S + 2 * settings.probe_interval_s) + settings.probe_timeout_s


def judge(run: Run) -> Iterator[str]:
    """Check that no member was suspected, every join succeeded at once, and views converged in time."""
    if suspicions := run.recorder.counts["suspicions"]:
        yield f"{suspicions} suspicions in a run without faults"
    for node in run.nodes:
        for join in node.joins:
            if join.peer is None or not join.datagrams_reach:
                yield f"{node.name} did not join: {join.reason or 'its datagrams do not arrive'}"
    longest_s = complete_longest_s(run)
    if run.converged_s is not None and run.converged_s > longest_s:
        yield f"views converged {run.converged_s:.1f} s after the last join (the limit is {longest_s:.1f} s)"


SCENARIO = Scenario(
    name="bootstrap",
    summary="all nodes start at once and join through one to three seeds",
    promises=(
        "every join succeeds on the first attempt, and no member is suspected",
        "views converge within two rounds of gossip and sync after the last join",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("joins", "dials_join"),
)
