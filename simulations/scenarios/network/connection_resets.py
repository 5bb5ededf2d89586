"""connection_resets: a NAT or a proxy resets TCP connections, at single members and everywhere at once.

A reset looks like an exit to the watcher, and the member may be slow to prove otherwise: it is paused, short of CPU, or
behind a lossy link. Its port stays open, so nobody is declared failed, even with a restart grace period of zero.
"""

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Lose, Pause, ResetStreams, Stutter
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import GRACE_OPTION, choose_grace, settle

LOSS = 0.2
LASTS = 12.0
"""Probe intervals."""
PAUSE_MAX = 2.0
"""Probe intervals. A member that is paused for a whole suspicion timeout fails with or without a reset."""


def draw(draft: Draft) -> None:
    """Plan resets at a paused member, at a slow one, at random and everywhere. Half of the runs also have 20% loss."""
    interval_s = settle(draft, 2)
    choose_grace(draft)
    draft.lasts_s = lasts_s = LASTS * interval_s
    paused, slow = draft.choose(2)
    at = draft.between(interval_s, lasts_s / 2)
    draft.at(at, Pause(paused, draft.between(0.5, PAUSE_MAX) * interval_s))
    draft.at(at + 0.01, ResetStreams((paused,)))
    draft.at(0.0, Stutter(slow, draft.between(0.1, 0.6) * interval_s, draft.between(0.05, 0.2) * interval_s, lasts_s))
    for nodes in [(slow,), (), (), *(draft.choose(1) for _ in range(draft.nodes))]:
        draft.at(draft.between(interval_s, lasts_s), ResetStreams(nodes))
    if draft.rng.random() < 0.5:
        draft.at(0.0, Lose(lasts_s, (), LOSS))


SCENARIO = Scenario(
    name="connection_resets",
    summary="TCP connections are reset, including at paused and slow members and under 20% loss",
    promises=("no member is declared failed",),
    draw=draw,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(2, 12),
    reached=("fault_resetstreams", "watches_closed", "pause"),
    options=GRACE_OPTION,
)
