"""rolling_upgrade: members are upgraded to the next protocol version one at a time, and some are rolled back.

The next version adds record fields, a message type and a kind of fact. If the others rejected any of these, they
would drop whole packets and stop forwarding them, which would split the cluster.
"""

from collections.abc import Iterator

from shoal.protocol.version import common_version
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Crash, Cut, Lose, Restart
from shoal.simulations.faults.attack import AttackKind
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import not_renewed
from shoal.simulations.world.later_version import LATER_FACT, is_later

LOSS_MAX = 0.05
ATTACKS: tuple[AttackKind, ...] = ("liar", "replayer", "forger")
PACE = 60.0


def draw(draft: Draft) -> None:
    """Upgrade most or all nodes under loss, possibly with a partition or an attacker, and then roll some back.

    The attacker holds the cluster key, keeps its version, and nobody joins through it.
    """
    interval_s = settle(draft, 3)
    rng, at = draft.rng, 0.0
    attackers = (draft.one(),) if rng.random() < 0.3 else ()
    others = draft.nodes - len(attackers)
    upgraded = draft.choose(rng.choice((others, others - 1, (others + 1) // 2)), *attackers)
    back = upgraded[: rng.choice((0, 0, 1, len(upgraded)))]
    for node, later in [*((node, True) for node in upgraded), *((node, False) for node in back)]:
        draft.at(at, Crash(node))
        at += draft.between(0.1, 2.0) * interval_s
        draft.at(at, Restart(node, seed=draft.one(node, *attackers) if rng.random() < 0.5 else None, later=later))
        at += draft.between(0.5, 3.0) * interval_s
    draft.at(0.0, Lose(at, (), draft.between(0.0, LOSS_MAX)))
    for attacker in attackers:
        draft.at(0.0, Attack(attacker, rng.choice(ATTACKS), at, PACE))
    if not attackers and rng.random() < 0.4:
        side = draft.choose(draft.nodes // 2)
        draft.at(draft.between(0.0, at / 2), Cut(draft.between(5.0, 40.0) * interval_s, side, ()))
    draft.lasts_s = at


def judge(run: Run) -> Iterator[str]:
    """Check that all members have each other's current records and facts, and agree on the common version."""
    common = common_version(node.engine.local.profile.protocol_range for node in run.members)
    for subject in run.members:
        yield from not_renewed(run, subject)
        for observer in run.members:
            fact = observer.engine.membership.facts.get(subject.id, LATER_FACT)
            if (fact is not None and bool(fact.value)) != is_later(subject.profile):
                yield f"{observer.name} {'holds' if fact else 'lacks'} the next-version fact of {subject.name}"
    for observer in run.members:
        live = [member for member in observer.engine.membership if member.is_live]
        held = common_version(member.record.protocol_range for member in live)
        if held != common:
            yield f"{observer.name} reports common version {held} instead of {common}"


SCENARIO = Scenario(
    name="rolling_upgrade",
    summary="processes are upgraded to the next protocol version one at a time, and some are rolled back",
    promises=(
        "members of both versions store every member's current record, with all its fields",
        "facts that only the next version understands reach all members, even through old ones",
        "all members agree on the common protocol version",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.UNHARMED,
    sizes=(3, 12),
    reached=("restart",),
)
