"""crowd: one member makes up hundreds that answer every ping; the others still learn of a change, and of a death.

Members that have known each other for ten minutes have turns of their own in gossip and in probes.
"""

from collections.abc import Iterator

from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.members.long_lived_peers import LONG_LIVED_MIN_S
from shoal.simulations.attackers import Impact
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Crash, Retag
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, positive, settle_in
from shoal.simulations.scenarios.observations import changes_of, faults_of, seen_after_s

DRAWS_S = 50.0
"""Until each has drawn its long-lived peers, which it does with each slow sync."""
SIZE = 300
PACE = 200.0
COMES_S = 20.0
"""Until all know the crowd; for a larger one longer."""
SPREAD_S = 15.0
"""Until a change is known to all. Without such turns it took 64 s among 300, and ten minutes among 3,000."""
FOUND_S = 90.0
"""The same for a death: without them 264 s, and half an hour."""
PARTS_S = 20.0


def draw(draft: Draft) -> None:
    """Draw ten quiet minutes, and then the crowd, a change and a death."""
    need(draft, 5)
    settle_in(draft, "lan")
    draft.settings["watch_connections"] = draft.seed % 2 == 1  # without them, only probes can find the death
    size = round(positive(draft, "size", SIZE))
    attacker, changed, dead = draft.choose(3)
    share = max(1.0, size / SIZE)
    begins_s, comes_s, parts_s = LONG_LIVED_MIN_S + DRAWS_S, COMES_S * share, PARTS_S * share
    draft.at(begins_s, Attack(attacker, "crowd", comes_s + SPREAD_S + FOUND_S + parts_s, PACE, size))
    draft.at(begins_s + comes_s, Retag(changed, "colour", "green"))
    draft.at(begins_s + comes_s + SPREAD_S, Crash(dead))
    draft.lasts_s = begins_s + comes_s + SPREAD_S + FOUND_S + parts_s


def judge(run: Run) -> Iterator[str]:
    """Check that all learned of both in time; the attacker is left out."""
    run.recorder.counts.update(Impact.of(run.world).counts())
    attackers = {fault.concerns[0] for _, fault in faults_of(run, Attack)}
    observers = [node for node in run.members if node.index not in attackers]
    for faults, news, within_s in ((Retag, ChangeKind.UPDATE, SPREAD_S), (Crash, ChangeKind.FAILED, FOUND_S)):
        for at, fault in faults_of(run, faults):
            subject = run.nodes[fault.concerns[0]]
            for observer in observers:
                after_s = (seen_after_s(observer, change, at) for change in changes_of(run, observer, subject, news))
                if observer is not subject and not any(0.0 <= one <= within_s for one in after_s):
                    yield f"{observer.name} did not notice within {within_s:g} s: {fault.text()}"


SCENARIO = Scenario(
    name="crowd",
    summary="one member creates hundreds of fake identities that answer every ping",
    promises=(
        "a change reaches all other members within 15 s",
        "all other members detect a crash within 90 s",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(5, 7),
    reached=("attack_answers", "fault_retag", "crash", "failures"),
    options={"size": "number of fake members (300)"},
)
