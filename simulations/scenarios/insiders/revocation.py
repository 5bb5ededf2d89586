"""revocation: members are revoked under packet loss and keep trying to rejoin; some are reinstated.

One or several operators sign revocations at different members, while other nodes crash, restart and join. A revoked
node tries every way back in: joining, restarting with or without its disk, or running modified code that ignores the
revocation. A malicious member may keep publishing the records of revoked nodes; no node joins through it.
"""

from collections.abc import Callable, Iterator

from shoal.simulations.attackers import Impact
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import Attack, Crash, Invite, Join, Lose, Reinstate, Restart, Revoke, Start
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.scenarios.observations import faults_of
from shoal.simulations.world import Node

LOSS_MAX = 0.05
SECOND_SHARE = 0.4
"""The fraction of revocations that a second member also signs, at the same time or slightly later."""
STUBBORN_PACE = 10.0
HEARD_S = 4.0
"""Probe intervals after which all have received a revocation."""
TRIES_S = 12.0
"""Probe intervals for which a revoked node keeps trying."""

Fate = Callable[[Draft, int, float, float, int], None]


def draw(draft: Draft) -> None:
    """Plan revocations with varying times and follow-ups, while one node crashes and one joins."""
    interval_s = settle(draft, 4)
    subjects = draft.choose(min(max(len(SURE), round(draft.nodes * draft.between(0.1, 0.4))), draft.nodes - 2))
    crasher = draft.one(*subjects) if draft.nodes - len(subjects) > 3 else None
    steady = [index for index in range(draft.nodes) if index not in (*subjects, crasher)]
    loyal = steady.pop() if len(steady) > 4 and draft.rng.random() < 0.3 else None
    at = 0.0
    for place, subject in enumerate(subjects):
        at += draft.rng.choice((0.0, draft.between(0.0, 3.0))) * interval_s
        draft.at(at, Revoke(draft.rng.choice(steady), subject))
        if draft.rng.random() < SECOND_SHARE:
            draft.at(at + draft.rng.choice((0.0, draft.between(0.0, 2.0))), Revoke(draft.rng.choice(steady), subject))
        fate = SURE[place] if place < len(SURE) else draft.rng.choice(FATES)
        fate(draft, subject, at, interval_s, draft.rng.choice(steady))
    if crasher is not None:
        down = draft.between(0.0, at + interval_s)
        draft.at(down, Crash(crasher))
        draft.at(down + draft.between(0.2, 12.0) * interval_s, Restart(crasher, seed=draft.rng.choice(steady)))
    draft.at(draft.between(0.0, at + interval_s), Start(draft.rng.choice(steady)))
    if loyal is not None:
        draft.at(draft.between(0.0, at), Attack(loyal, "stubborn", TRIES_S * interval_s, STUBBORN_PACE))
    draft.lasts_s = at + (TRIES_S + 4.0) * interval_s
    if draft.rng.random() < 0.6:
        draft.at(0.0, Lose(draft.lasts_s, (), draft.between(0.01, LOSS_MAX)))


def _submits(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Stay out."""
    del draft, subject, at, interval_s, seed


def _joins(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Make futile join attempts, including one after every member has the revocation."""
    draft.at(at + draft.between(0.0, TRIES_S) * interval_s, Join(subject, seed))
    draft.at(at + draft.between(HEARD_S, TRIES_S) * interval_s, Join(subject, seed))


def _restarts(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Restart, with or without the disk, before or after the revocation could arrive."""
    down = max(0.0, at + draft.between(-2.0, 3.0) * interval_s)
    keeps = draft.rng.random() < 0.6
    back = down + draft.between(0.2, TRIES_S) * interval_s
    draft.at(down, Crash(subject))
    draft.at(back, Restart(subject, keep_disk=keeps, seed=seed if draft.rng.random() < 0.7 else None))


def _ignores(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Ignore the revocation and keep acting as a member."""
    del seed
    draft.at(max(0.0, at - 0.1), Attack(subject, "stubborn", TRIES_S * interval_s, STUBBORN_PACE))


def _returns(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Reinstate it, and ask it to join."""
    draft.at(_reinstate(draft, subject, at, interval_s, seed), Join(subject, seed))


def _is_invited(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> None:
    """Reinstate and invite it."""
    draft.at(_reinstate(draft, subject, at, interval_s, seed), Invite(seed, subject))


def _reinstate(draft: Draft, subject: int, at: float, interval_s: float, seed: int) -> float:
    again = at + draft.between(HEARD_S, TRIES_S) * interval_s
    draft.at(again, Reinstate(seed, subject))
    return again + draft.rng.choice((0.0, draft.between(0.0, 4.0))) * interval_s


SURE: tuple[Fate, ...] = (_joins, _ignores, _is_invited)
"""The cases that every run includes. A run may add more."""
FATES: tuple[Fate, ...] = (*SURE, _submits, _restarts, _returns)


def judge(run: Run) -> Iterator[str]:
    """Check that revoked nodes are on no list, and that invited ones are members."""
    run.recorder.counts.update(Impact.of(run.world).counts())
    words, members = run.world.revocations, run.members
    modified = {fault.concerns[0] for _, fault in faults_of(run, Attack)}
    for index in sorted({fault.concerns[0] for _, fault in faults_of(run, Revoke)}):
        subject = run.nodes[index]
        if words.is_revoked(subject.id):
            yield from _judge_out(run, subject, index in modified)
        elif _was_asked(run, index) and subject.running and subject not in members:
            yield f"{subject.name} was reinstated and asked to rejoin, but is not a member"


def _judge_out(run: Run, subject: Node, is_modified: bool) -> Iterator[str]:
    for observer in run.members:
        if observer is subject:
            yield f"{subject.name} counts as a member although it is revoked"
            continue
        if observer.engine.membership.get(subject.id) is not None:
            yield f"{observer.name} lists revoked member {subject.name}"
        if not observer.engine.membership.revocations.is_revoked(subject.id):
            yield f"{observer.name} does not know that {subject.name} is revoked"
    knows = subject.engine.membership.revocations.is_revoked(subject.id)
    if knows and subject.running and not is_modified and not subject.engine.standing.has_left:
        yield f"{subject.name} knows that it is revoked, but still acts as a member"


def _was_asked(run: Run, index: int) -> bool:
    """Return whether the plan asked a reinstated node to rejoin."""
    reinstated = [at for at, fault in faults_of(run, Reinstate) if fault.concerns == (index,)]
    for at, fault in faults_of(run, Invite, Join):
        asked = fault.subject if isinstance(fault, Invite) else fault.concerns[0]
        if asked == index and reinstated and at >= min(reinstated):
            return True
    return False


SCENARIO = Scenario(
    name="revocation",
    summary="some members are revoked and keep trying to rejoin; some are reinstated and invited",
    promises=(
        "all members learn of a revocation, and none lists the revoked node, whatever it does",
        "an honest node stops when it learns that it is revoked",
        "a reinstated node becomes a member again once it is invited or asked to join",
        "no other member is removed",
    ),
    draw=draw,
    judge=judge,
    sizes=(7, 20),
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=(
        "words_out",
        "words_in",
        "expulsions",
        "refused_revoked",
        "attack_smuggled",
        "attack_streams",
        "fault_invite",
        "restart",
    ),
)
