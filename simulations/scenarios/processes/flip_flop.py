"""flip_flop: some members lose one direction of traffic for 20 s of every 40 s (Rapid's setup, 10 of 1,000).

They either receive nothing and accuse everyone, or cannot be heard. In that experiment memberlist never stabilized.
Here the affected members may fail and recover, but no healthy member is declared failed by another healthy member.
"""

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Flap
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import positive, settle


def draw(draft: Draft) -> None:
    """Pick up to a tenth of the members to flap inbound, outbound or both."""
    interval_s = settle(draft, 5)
    count = draft.rng.randint(1, max(1, draft.nodes // 10))
    off_s = positive(draft, "off_s", draft.rng.choice((5.0, 10.0, 20.0)) * interval_s)
    on_s = positive(draft, "on_s", off_s)
    arriving, leaving = draft.rng.choice(((True, False), (True, False), (False, True), (True, True)))
    lasts_s = (3 if off_s < 20.0 * interval_s else 2) * (off_s + on_s)
    draft.at(draft.between(0.0, 2.0), Flap(lasts_s, draft.choose(count), off_s, on_s, arriving, leaving))
    draft.lasts_s = lasts_s


SCENARIO = Scenario(
    name="flip_flop",
    summary="the links of some members flap in one direction",
    promises=("no healthy member is declared failed by another healthy member",),
    draw=draw,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(5, 20),
    reached=("fault_flap", "cut", "suspicions", "refutations", "probe_failures"),
    options={
        "off_s": "duration of each outage, in seconds (20, 10 or 5 probe intervals)",
        "on_s": ("seconds between outages (same as off_s)"),
    },
)
