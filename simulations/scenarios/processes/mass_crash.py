"""mass_crash: 10% to 40% of all processes crash at once, as when a rack loses power.

Every survivor declares exactly the dead members failed. Dead relays must not make a prober blame live members
(Lifeguard's awareness), and the flood of broadcasts must not delay a refutation.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Crash
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import choose_bad_day, settle
from shoal.simulations.scenarios.observations import status_at

RETRIED_S = 30.0
"""Probe intervals until the dead members have been declared failed and retried."""


def draw(draft: Draft) -> None:
    """Plan crashes of processes or their hosts within a second. Those of hosts may follow a pause and stalls."""
    interval_s = settle(draft, 4)
    share = draft.between(0.1, 0.4)
    at, spread = draft.between(0.0, 5.0), draft.rng.choice((0.0, 1.0))
    hosts = draft.rng.random() < 0.5
    victims = draft.choose(max(2, round(draft.nodes * share)))
    delay_s = choose_bad_day(draft, at, victims) if hosts else 0.0
    for node in victims:
        draft.at(at + delay_s + draft.between(0.0, spread), Crash(node, host=hosts))
    draft.lasts_s = delay_s + RETRIED_S * interval_s


def judge(run: Run) -> Iterator[str]:
    """Check that every survivor lists every dead member as failed."""
    dead = [node for node in run.nodes if not node.running]
    for observer in run.members:
        missed = [node.name for node in dead if status_at(observer, node) is not Status.FAILED]
        if missed:
            yield f"{observer.name} does not list {', '.join(missed)} as failed"


SCENARIO = Scenario(
    name="mass_crash",
    summary="10% to 40% of all processes crash at once",
    promises=("every survivor declares every dead member failed", "no survivor is declared failed"),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    reached=("crash", "suspicions", "failures", "retries"),
)
