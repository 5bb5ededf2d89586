"""malicious_watcher: one member closes watch connections on purpose, opens many, and accuses those that it watches.

A close is only a hint, and an accusation is not evidence, so nobody fails even with a restart grace period of zero.
Watch connections take no stream slots, so a newcomer can still join.
"""

from collections.abc import Iterator
from math import log2

from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.attackers import Impact
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import GRACE_OPTION, choose_grace, need, positive
from shoal.simulations.scenarios.observations import changes_of, faults_of, seen_after_s

BEGINS_S = 1.0
PACE = 20.0
JOIN_S = 3.0
"""Within this time, every honest member lists the newcomer."""


def draw(draft: Draft) -> None:
    """Plan the attacker, and a newcomer that joins through another member during the attack."""
    need(draft, 3)
    choose_grace(draft)
    draft.beginning = "settled"
    attacker, for_s = draft.one(), draft.between(6.0, 10.0)
    draft.at(BEGINS_S, Attack(attacker, "watcher", for_s, positive(draft, "pace", PACE)))
    draft.at(BEGINS_S + draft.between(1.0, for_s - JOIN_S), Start(draft.one(attacker)))
    draft.lasts_s = BEGINS_S + for_s


def judge(run: Run) -> Iterator[str]:
    """Check that the newcomer got in promptly, and that honest members backed off before they dialed again."""
    run.recorder.counts.update(Impact.of(run.world).counts())
    attackers = {fault.concerns[0] for _, fault in faults_of(run, Attack)}
    honest = [node for node in run.members if node.index not in attackers]
    for (at, _), newcomer in zip(faults_of(run, Start), run.nodes[run.plan.nodes :], strict=True):
        for observer in honest:
            joined = next(changes_of(run, observer, newcomer, ChangeKind.JOIN), None)
            if observer is not newcomer and (joined is None or seen_after_s(observer, joined, at) > JOIN_S):
                yield f"{observer.name} did not list {newcomer.name} within {JOIN_S:g} s"
    # The shortest backoff is half a probe interval, and it doubles with each close.
    dials_max = 2 + log2(1 + 2 * (run.world.now - run.began_at) / run.settings.probe_interval_s)
    for (index, _), count in run.recorder.watch_dials.items():
        if index not in attackers and count > dials_max:
            yield f"{run.nodes[index].name} dialed one watch connection {count} times (the limit is {dials_max:.0f})"


SCENARIO = Scenario(
    name="malicious_watcher",
    summary="one member closes watch connections on purpose, opens many, and accuses the members that it watches",
    promises=(
        "no member is declared failed",
        "every honest member lists a newcomer within 3 s",
        "the number of redials grows only with the logarithm of the attack's duration",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.ALL,
    sizes=(4, 10),
    reached=("attack_hangups", "attack_streams", "attack_accusations", "watches_closed", "refutations"),
    options=GRACE_OPTION | {"pace": "watch connections that it opens per second (20)"},
)
