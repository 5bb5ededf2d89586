"""facts: services are added, changed and removed on many nodes, while datagrams are lost and nodes crash and return.

Some publish more than gossip can carry, some publish facts larger than a datagram, and some remove so many that they
raise a watermark. Disks are kept or lost, clocks jump back before a start, and some nodes are revoked and reinstated.
"""

from collections.abc import Callable, Iterator

from shoal.protocol.swim.facts.publisher import WATERMARK_INTERVALS
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import (
    Crash,
    Cut,
    Invite,
    Jump,
    Lose,
    Pause,
    PutFact,
    PutFacts,
    Reinstate,
    RemoveFact,
    RemoveFacts,
    Restart,
    Revoke,
    Start,
)
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import settle
from shoal.simulations.world import Node

KEYS = ("web", "db", "cache", "check/web", "check/db")
"""Few keys, so that a republished fact collides with older versions at other nodes."""
SIZES = (20, 100, 250, 250, 1_000, 2_500)
LARGE = 1_200
LOSS_MAX = 0.1
SAYS_S = 25.0
"""Probe intervals for which facts are changed."""
MANY = (70, 260)

Trouble = Callable[[Draft, int, float, float, int], None]


def draw(draft: Draft) -> None:
    """Plan fact updates on all nodes, enough removals on one to raise a watermark, and faults on some."""
    interval_s = settle(draft, 4)
    rng, lasts_s = draft.rng, SAYS_S * interval_s
    for node in range(draft.nodes):
        for _ in range(rng.randrange(2, 6)):
            at = draft.between(0.0, lasts_s)
            draft.at(rng.choice((0.0, at)), PutFact(node, rng.choice(KEYS), rng.choice(SIZES)))
            if rng.random() < 0.6:
                draft.at(at + draft.between(0.0, 8.0) * interval_s, RemoveFact(node, rng.choice(KEYS)))
    troubled = draft.choose(min(max(len(SURE), draft.nodes // 3) + rng.randint(1, 2), draft.nodes - 2))
    steady = [node for node in range(draft.nodes) if node not in troubled]
    for node in (steady[0], draft.one(steady[0])):
        count, at = rng.randint(*MANY), draft.between(0.0, lasts_s / 2)
        draft.at(at, PutFacts(node, count, rng.choice((20, 100, 250))))
        fewest = max(MANY[0], count * 2 // 3) if node == steady[0] else MANY[0]
        draft.at(at + draft.between(0.0, 10.0) * interval_s, RemoveFacts(node, rng.randint(fewest, count)))
    draft.at(lasts_s, PutFact(steady[1], "large", rng.choice(SIZES[-2:]) + LARGE))
    for place, node in enumerate(troubled):
        trouble = SURE[place] if place < len(SURE) else rng.choice(TROUBLES)
        trouble(draft, node, draft.between(0.0, lasts_s), interval_s, rng.choice(steady))
    if rng.random() < 0.5:
        draft.at(draft.between(0.0, lasts_s), Start(rng.choice(steady)))
    draft.lasts_s = lasts_s + (WATERMARK_INTERVALS + 2.0) * interval_s
    if rng.random() < 0.7:
        draft.at(0.0, Lose(draft.lasts_s, (), draft.between(0.01, LOSS_MAX)))


def _restarts(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Crash and restart, possibly without the disk or with the clock set back, and publish at once or later."""
    back = at + draft.between(0.1, 15.0) * interval_s
    draft.at(at, Crash(node))
    if draft.rng.random() < 0.4:
        draft.at(back, Jump(node, -draft.between(0.0, 60.0)))
    draft.at(back, Restart(node, keep_disk=draft.rng.random() < 0.6, seed=seed))
    draft.at(back + draft.rng.choice((0.0, draft.between(0.0, 10.0))), PutFact(node, draft.rng.choice(KEYS), 50))


def _dies(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Publish a fact and crash permanently."""
    del seed
    draft.at(at, PutFact(node, "last", 50))
    draft.at(at + draft.rng.choice((0.0, 3.0)) * interval_s, Crash(node))


def _is_cut_off(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Publish and remove many facts while partitioned."""
    del seed
    for_s = draft.between(2.0, 25.0) * interval_s
    draft.at(at, Cut(for_s, (node,), ()))
    draft.at(at + for_s / 3, PutFacts(node, draft.rng.randint(*MANY), 40))
    draft.at(at + for_s / 2, RemoveFacts(node, MANY[1]))
    draft.at(at + for_s / 2, PutFact(node, "web", 60))


def _stands_still(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Pause the node, so that it receives updates late."""
    del seed
    draft.at(at, Pause(node, draft.between(1.0, 8.0) * interval_s))


def _is_put_out(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Revoke the node permanently."""
    del interval_s
    draft.at(at, Revoke(seed, node))


def _is_out_for_a_while(draft: Draft, node: int, at: float, interval_s: float, seed: int) -> None:
    """Revoke it, and reinstate it with all its facts."""
    draft.at(at, Revoke(seed, node))
    again = at + draft.between(4.0, 10.0) * interval_s
    draft.at(again, Reinstate(seed, node))
    draft.at(again + draft.between(0.0, 2.0) * interval_s, Invite(seed, node))


SURE: tuple[Trouble, ...] = (_restarts, _dies, _is_out_for_a_while)
"""The cases that every run includes. A run may add more."""
TROUBLES: tuple[Trouble, ...] = (*SURE, _is_cut_off, _stands_still, _is_put_out)


def judge(run: Run) -> Iterator[str]:
    """Check that no facts of revoked nodes remain, and that all members agree on the facts of stopped ones."""
    members, counts = run.members, run.recorder.counts
    for observer in members:
        facts = observer.engine.membership.facts
        counts["facts_held"] += len(facts)
        counts["facts_large"] += sum(len(fact.value) >= LARGE for fact in facts)
        for subject in run.nodes:
            held = facts.of(subject.id)
            counts["watermarks_held"] += b"" in held
            if subject in members:
                continue
            if held and run.world.revocations.is_revoked(subject.id):
                yield f"{observer.name} stores facts of revoked member {subject.name}"
            yield from _compare_of_the_gone(observer, members[0], subject)
        yield from _compare_with_the_said(observer, members)


def _compare_of_the_gone(observer: Node, other: Node, subject: Node) -> Iterator[str]:
    if observer.engine.membership.get(subject.id) is None:
        return
    ours, theirs = (dict(node.engine.membership.facts.of(subject.id)) for node in (observer, other))
    if ours != theirs and other.engine.membership.get(subject.id) is not None:
        yield f"{observer.name} and {other.name} store different facts for departed member {subject.name}"


def _compare_with_the_said(observer: Node, members: list[Node]) -> Iterator[str]:
    for subject in members:
        held = observer.engine.membership.facts.of(subject.id)
        for key in sorted(set(held) | set(subject.disk.facts)):
            value, published = held[key].value if key in held else b"", subject.disk.facts.get(key, b"")
            if value and not published:
                yield f"{observer.name} still stores {key!r}, which {subject.name} removed"
            elif published and not value:
                yield f"{observer.name} is missing {key!r} of {subject.name}"
            elif value != published:
                yield f"{observer.name} stores a different value for {key!r} than {subject.name} published"


SCENARIO = Scenario(
    name="facts",
    summary="many nodes add, change and remove services through loss, crashes, lost disks, partitions and revocations",
    promises=(
        "every member ends up with exactly the facts that the others published",
        "no member keeps a removed fact or a fact of a revoked member",
        "all members store the same facts for a dead member",
    ),
    draw=draw,
    judge=judge,
    sizes=(5, 16),
    false_positives=FalsePositivePolicy.UNHARMED,
    reached=(
        "fault_putfacts",
        "fault_removefacts",
        "facts_large",
        "watermarks_held",
        "restart",
        "words_out",
        "words_in",
        "failures",
    ),
)
