"""flip_flop: for some members one direction is cut 20 s of each 40 s (Rapid's set-up, 10 of 1,000).

They receive nothing, accuse all others, and then receive again; or nobody receives them. Memberlist never settled. Here
the troubled may be declared failed and return, but no healthy member is declared failed by a healthy one.
"""

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Flap
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import positive, settle


def draw(draft: Draft) -> None:
    """Draw up to a tenth that flap, in, out, or both."""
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
