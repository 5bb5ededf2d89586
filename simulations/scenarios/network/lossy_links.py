"""lossy_links: datagrams are lost on all links, or more heavily at a few members; some are duplicated or delayed.

With up to 20% loss everywhere, no member is declared failed. A probe uses a ping, a retry, relays and a stream; every
ping tells an accused member of the accusation; and each observer probes once more before its verdict. Members with up
to 40% loss may be suspected, but refute it. A member also survives a burst of total loss that is shorter than the
suspicion timeout.
"""

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Disorder, Lose, Retag
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle, share

EVERYWHERE_MAX = 0.2
AT_FEW_MAX = 0.4
BURST_S = 3.2
"""Probe intervals for which one member loses all traffic, including streams.

It starts a probe in the first two, which fails in the next, and no suspicion expires that quickly.
"""
LOCAL_ALPHA = 4
"""The minimum suspicion timeout, in probe intervals, when this scenario runs the `local` profile. The profile's own
value of 3 is shorter than the burst, so the silenced member could legitimately be declared failed."""


def draw(draft: Draft) -> None:
    """Plan the location and rate of loss, a burst at one member, and a tag change."""
    interval_s = settle(draft, 3)
    if draft.profile == "local":
        draft.settings = {"suspicion_alpha": LOCAL_ALPHA}
    lasts_s = draft.between(20.0, 40.0) * min(2.0, interval_s)
    everywhere = draft.rng.random() < 0.6
    if everywhere:
        draft.at(0.0, Lose(lasts_s, (), share(draft, "loss", draft.between(0.01, EVERYWHERE_MAX))))
    else:
        few = draft.choose(max(1, draft.nodes // 8))
        loss = share(draft, "loss", draft.between(0.1, AT_FEW_MAX))
        arriving, leaving = draft.rng.choice(((True, True), (True, False), (False, True)))
        draft.at(0.0, Lose(lasts_s, few, loss, arriving=arriving, leaving=leaving))
    late_s = draft.between(0.01, 0.1) * interval_s
    draft.at(0.0, Disorder(lasts_s, draft.between(0.02, 0.2), draft.between(0.02, 0.2), late_s))
    draft.at(draft.between(0.0, lasts_s - 2 * BURST_S * interval_s), Lose(BURST_S * interval_s, (draft.one(),), 1.0))
    draft.at(draft.between(0.0, lasts_s), Retag(draft.one(), "colour", "green"))
    draft.lasts_s = lasts_s


SCENARIO = Scenario(
    name="lossy_links",
    summary="up to 20% of datagrams are lost everywhere, or up to 40% at a few members",
    promises=("no member is declared failed", "a tag change reaches all members"),
    draw=draw,
    false_positives=FalsePositivePolicy.ALL,
    reached=("fault_lose", "lost", "duplicated", "delayed", "probe_failures", "updates"),
    options={
        "loss": (
            "fraction of datagrams lost, above 0 and at most 1 (random: up to 0.2 everywhere, 0.4 at a few members)"
        )
    },
)
