"""steady: an idle cluster with drifting clocks raises no suspicion and sends only baseline traffic.

That is one heartbeat per member and probe interval, a ping and an ack in two intervals out of three, and one sync per
member about every ten sync periods. Without watch connections, there are no heartbeats and a probe in every interval.
There is a lower bound too: the death of a member that is not probed would not be detected.
"""

from collections.abc import Iterator
from math import ceil

from shoal.protocol.swim.sync.anti_entropy import AGREED_SKIPS_MAX, sync_period_s
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import positive, settle

DATAGRAMS_PER_PROBE = 2
PROBES_BESIDE_HEARTBEATS = 2 / 3
"""Probes per interval, while heartbeats arrive."""
SLACK = 3
"""Tolerance in a node's probe count, for the start and end of the run and for clock drift."""


def draw(draft: Draft) -> None:
    """Run a converged cluster with drifting clocks for a minute."""
    settle(draft, 1)
    draft.beginning = "settled"
    draft.drift = draft.rng.choice((0.0, 0.0001, 0.001))
    draft.lasts_s = positive(draft, "lasts_s", 60.0)


def judge(run: Run) -> Iterator[str]:
    """Check that no member was suspected, each member probed at the usual rate, and almost nothing else was sent."""
    counts, settings = run.recorder.counts, run.settings
    if counts["suspicions"]:
        yield f"{counts['suspicions']} suspicions in a run without faults"
    lasted_s, others = run.world.now - run.began_at, len(run.nodes) - 1
    intervals = lasted_s / settings.probe_interval_s if others else 0.0
    expected = intervals * PROBES_BESIDE_HEARTBEATS if settings.watch_connections else intervals
    heartbeats = intervals if settings.watch_connections else 0.0
    left_out = AGREED_SKIPS_MAX + 1
    syncs_max = ceil(2 * lasted_s / (left_out * sync_period_s(settings.sync_interval_s, len(run.nodes)))) + 1
    for node in run.nodes:
        counters = node.engine.counters
        if abs(counters.probes - expected) > SLACK + expected * 0.002:
            yield f"{node.name} sent {counters.probes} probes in {lasted_s:g} s instead of {expected:.0f}"
        if counters.syncs > syncs_max:
            yield f"{node.name} started {counters.syncs} syncs in {lasted_s:g} s (the limit is {syncs_max})"
        if counters.stalls:
            yield f"{node.name} detected {counters.stalls} stalls but was never paused"
    sent = sum(node.sent for node in run.nodes)
    most = (DATAGRAMS_PER_PROBE * (expected + SLACK) + heartbeats) * len(run.nodes)
    if sent > most:
        yield f"{sent} datagrams in {lasted_s:g} s (the limit is {most:.0f})"


SCENARIO = Scenario(
    name="steady",
    summary="the cluster is idle for a minute",
    promises=(
        "no member is suspected, and no node detects a stall",
        "in three intervals, each member sends three heartbeats and two probes, which costs seven datagrams",
        "each member starts at most two syncs per ten sync periods, plus one",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("probes",),
    options={"lasts_s": "duration in virtual seconds (60)"},
)
