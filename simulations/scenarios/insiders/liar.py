"""liar: a member with the cluster key lies constantly, but cannot get a healthy member failed or removed."""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.simulations.attackers import Impact
from shoal.simulations.attackers.attacker import FOCUS
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Crash, Lose, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario

BEGINS_S = 2.0
FOR_S = (8.0, 16.0)
LOSSES = (0.0, 0.0, 0.02, 0.05)
PACE = 60.0
DEAD_EACH = 6
"""One additional member crashes for every this many nodes."""


def draw(draft: Draft) -> None:
    """Plan a lying member while others crash and one joins. Finally the liar turns honest or crashes.

    Enough members crash that the liar becomes a relay for one of them: a prober asks three relays after a failed ping.

    No node joins through the liar, because it would stay isolated from the other members.
    """
    liar = draft.one()
    dead = draft.choose(1 + draft.nodes // DEAD_EACH, liar)
    for_s = draft.option("for_s", draft.between(*FOR_S))
    loss = draft.option("loss", draft.rng.choice(LOSSES))
    draft.at(BEGINS_S, Attack(liar, "liar", for_s, draft.option("pace", PACE), int(draft.option("focus", FOCUS))))
    for node in dead:
        draft.at(BEGINS_S + draft.between(0.05, 0.5) * for_s, Crash(node))
    draft.at(BEGINS_S + draft.between(0.1, 0.8) * for_s, Start(draft.one(liar, *dead)))
    if loss:
        draft.at(BEGINS_S, Lose(for_s, (), loss))
    if draft.rng.random() < 0.5:
        draft.at(BEGINS_S + for_s, Crash(liar))
    draft.lasts_s = BEGINS_S + for_s


def judge(run: Run) -> Iterator[str]:
    """Check that no healthy member was removed or hijacked, crashes were detected, and records are authentic."""
    gauge = Impact.of(run.world)
    run.recorder.counts.update(gauge.counts())
    yield from gauge.harms
    yield from hijacks(run)
    for dead in (node for node in run.nodes if not node.running):
        for observer in run.members:
            held = observer.engine.membership.get(dead.id)
            if held is not None and held.status not in (Status.FAILED, Status.LEFT):
                yield f"{observer.name} lists dead member {dead.name} as {held.status.value}"


def hijacks(run: Run) -> Iterator[str]:
    """Describe each member entry that has an outdated record or a forgery."""
    forged = Impact.of(run.world).forged
    for observer in run.members:
        for subject in run.members:
            held = observer.engine.membership.get(subject.id)
            if held is not None and held.record.raw != subject.engine.local.record.raw:
                yield f"{observer.name} stores a record of {subject.name} that is not its latest"
        for member in observer.engine.membership:
            entry = member.entry
            held_words = (entry.record, entry.eviction, *entry.accusations)
            if any(word is not None and word.raw in forged for word in held_words):
                yield f"{observer.name} stores a forged statement about {member.record.name}"


SCENARIO = Scenario(
    name="liar",
    summary="one member with the cluster key keeps accusing and evicting others and acks for dead members",
    promises=(
        "no healthy member lists another healthy member as failed or left",
        "every stored record is the latest one that its member signed",
        "members that die during the attack are declared failed or removed",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(5, 16),
    reached=("attack_accusations", "attack_evictions", "attack_suspicions", "refutations", "attack_relays_lied_about"),
    options={
        "for_s": "duration of the attack, in virtual seconds (8 to 16)",
        "pace": "datagrams sent per second (60)",
        "focus": "number of victims at a time, reselected every 15 s (12)",
        "loss": "fraction of datagrams lost during the attack (0 to 0.05)",
    },
)
