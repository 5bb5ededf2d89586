"""crowd: despite hundreds of fake members that answer every ping, changes spread and crashes are detected.

Long-lived peers, known for ten minutes or more, get a fixed share of gossip and probes.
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
"""Time for every node to select its long-lived peers, which it does at each slow sync."""
SIZE = 300
PACE = 200.0
COMES_S = 20.0
"""Time for all nodes to learn of the fake members. It grows with their number."""
SPREAD_S = 15.0
"""Deadline for a change to spread. Without long-lived peers it takes 64 s among 300, and 10 min among 3,000."""
FOUND_S = 90.0
"""Deadline for detecting a crash. Without long-lived peers it takes 264 s and half an hour, respectively."""
PARTS_S = 20.0


def draw(draft: Draft) -> None:
    """Plan ten quiet minutes, followed by the Sybil attack, a change and a crash."""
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
    """Check that every honest member noticed the change and the crash in time."""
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
