"""forger: insiders forge, replay, equivocate, flood and hold streams open, but no forgery is accepted."""

from collections.abc import Iterator
from math import ceil
from typing import cast

from shoal.simulations.attackers import Impact
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Crash, Leave, Restart
from shoal.simulations.faults.attack import AttackKind
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.insiders.liar import hijacks

BEGINS_S = 2.0
FOR_S = 5.0
PAUSE_S = 0.2
"""Seconds until an attacker is honest again and can start another attack."""
PACES: dict[AttackKind, float] = {
    "boaster": 40.0,
    "equivocator": 2.0,
    "flooder": 60.0,
    "forger": 40.0,
    "replayer": 60.0,
    "slow_stream": 20.0,
}
LOUD: tuple[AttackKind, ...] = ("flooder",)
"""Attackers that keep signing valid accusations, and so can cause a bounded number of false suspicions."""


def draw(draft: Draft) -> None:
    """Plan every kind of attack from two nodes, the accusing ones last, while one node restarts and one leaves.

    With the `kind` option, a single node runs only that attack.
    """
    kinds = sorted(PACES)
    for_s = draft.option("for_s", FOR_S)
    one, other = draft.choose(2)
    if "kind" in draft.options:
        lanes = [(one, [cast(AttackKind, draft.choice("kind", kinds[0], kinds))])]
    else:
        quiet = draft.rng.sample([kind for kind in kinds if kind not in LOUD], len(kinds) - len(LOUD))
        half = ceil(len(quiet) / 2)
        lanes = [(one, quiet[:half]), (other, quiet[half:])]
    ends_at = BEGINS_S
    for node, lane in lanes:
        at = BEGINS_S
        for kind in lane:
            draft.at(at, Attack(node, kind, for_s, draft.option("pace", PACES[kind])))
            at += for_s + PAUSE_S
        ends_at = max(ends_at, at)
    if len(lanes) > 1:
        for kind in LOUD:
            draft.at(ends_at, Attack(draft.rng.choice((one, other)), kind, for_s, draft.option("pace", PACES[kind])))
            ends_at += for_s + PAUSE_S
    restarted, leaver = draft.choose(2, one, other)
    began = BEGINS_S + draft.between(0.1, 0.4) * for_s
    draft.at(began, Crash(restarted))
    draft.at(began + draft.between(0.5, 2.0), Restart(restarted))
    draft.at(BEGINS_S + draft.between(0.1, 0.9) * (ends_at - BEGINS_S), Leave(leaver))
    draft.lasts_s = ends_at


def judge(run: Run) -> Iterator[str]:
    """Check that no forgery is stored, each forger was muted, and healthy members were disturbed within bounds."""
    gauge = Impact.of(run.world)
    counts = gauge.counts()
    run.recorder.counts.update(counts)
    yield from gauge.harms
    yield from hijacks(run)
    if counts.get("attack_forgeries") and not run.world.mute_count:
        yield f"{counts['attack_forgeries']} forgeries were sent, but no sender was caught"
    if gauge.unprovoked:
        yield f"{gauge.unprovoked} suspicions of healthy members were raised by other healthy members"
    if gauge.suspicions > (allowed := allowed_suspicions(run)):
        yield f"{gauge.suspicions} suspicions of healthy members (the limit is {allowed})"


def allowed_suspicions(run: Run) -> int:
    """Return the limit on total suspicions, given that a member can be accused again after each refutation."""
    members, interval_s = len(run.nodes), run.settings.probe_interval_s
    refutations = 8 + 2 * (run.calm_at - run.began_at) / interval_s
    return round(members * members * refutations)


SCENARIO = Scenario(
    name="forger",
    summary="members with the cluster key forge, replay, equivocate, flood, spam facts and hold streams open",
    promises=(
        "no member stores a forgery",
        "every forger is muted",
        "no healthy member lists another healthy member as failed or left",
        "no healthy member is suspected unless a flooder accuses it",
    ),
    draw=draw,
    judge=judge,
    sizes=(5, 20),
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=(
        "attack_forgeries",
        "convictions",
        "attack_pairs",
        "attack_boasts",
        "attack_forged_facts",
        "attack_pings",
        "attack_streams",
        "attack_records",
    ),
    options={
        "kind": f"one of {', '.join(sorted(PACES))} (all)",
        "for_s": "duration of each attack, in virtual seconds (5)",
        "pace": "datagrams or streams per second (depends on the kind)",
    },
)
