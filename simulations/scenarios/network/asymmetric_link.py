"""asymmetric_link: traffic from one member to another is dropped, while the reverse path and all other links work.

In Serf and Consul, one partially reachable node made unrelated nodes flap (serf#185, consul#5567). Here relays reach
both ends, so one such link causes no suspicion, and a few cause no failure.
"""

from collections.abc import Iterator

from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Cut, Retag
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import faults_of


def draw(draft: Draft) -> None:
    """Cut one to three links, usually one way, for a full probe round, while one node changes a tag."""
    interval_s = settle(draft, 4)
    lasts_s = max(draft.between(20.0, 40.0) * min(2.0, interval_s), 2 * draft.nodes * interval_s)
    for _ in range(draft.rng.choice((1, 1, 2, 3))):
        source, target = draft.choose(2)
        both_ways = draft.rng.random() < 0.2
        draft.at(draft.between(0.0, 3.0), Cut(lasts_s, (source,), (target,), both_ways=both_ways))
    draft.at(draft.between(3.0, lasts_s), Retag(draft.one(), "colour", "blue"))
    draft.lasts_s = lasts_s


def judge(run: Run) -> Iterator[str]:
    """Check that a single broken link causes no suspicion."""
    links = sum(1 for _ in faults_of(run, Cut))
    suspicions = run.recorder.counts["suspicions"]
    if links == 1 and suspicions:
        yield f"{suspicions} suspicions caused by one broken link, although relays reach both ends"


SCENARIO = Scenario(
    name="asymmetric_link",
    summary="the link between two members drops all traffic in one direction",
    promises=("with one broken link, no member is suspected", "with up to three, no member is declared failed"),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("fault_cut", "cut", "updates"),
)
