"""liar: one member that holds the cluster key lies without pause; no member fails or loses its place by that."""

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
"""One more dies for each so many nodes."""


def draw(draft: Draft) -> None:
    """Draw a lying member, while others die and one joins; in the end it is honest again, or crashes.

    So many die that the liar is asked about one: after a failed ping a prober asks three relays.

    No node joins through the liar: one that did would learn of no other member, and no member of it.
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
    """Nobody healthy was removed or moved at a healthy one; the dead are known as dead; records are the signed ones."""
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
    """Return each member's state that is not of its subject's last record, or holds a forgery."""
    forged = Impact.of(run.world).forged
    for observer in run.members:
        for subject in run.members:
            held = observer.engine.membership.get(subject.id)
            if held is not None and held.record.raw != subject.engine.local.record.raw:
                yield f"{observer.name} stores a record of {subject.name} that is not its latest"
        for member in observer.engine.membership:
            entry = member.entry
            held_words = (entry.record, *entry.accusations, *((entry.eviction,) if entry.eviction else ()))
            if any(word.raw in forged for word in held_words):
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
