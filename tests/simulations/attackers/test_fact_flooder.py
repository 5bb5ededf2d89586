"""The fact flooder: it publishes too many facts, two values under one version, and forged facts of others."""

import pytest

from shoal.protocol.swim.members import fact_store as facts_module
from shoal.protocol.swim.members.fact_overflow import KnownS
from shoal.protocol.swim.members.fact_store import FACTS_MAX, FactOutcome, Facts
from shoal.protocol.wire.fact import Fact
from shoal.simulations.attackers.fact_flooder import FactFlooder
from shoal.simulations.world import Node, World
from tests.simulations.attackers.attack_harness import AttackHarness

merge = Facts.merge


def views_of(nodes: list[Node], owner: Node) -> set[frozenset[bytes]]:
    """Return the distinct sets of facts that nodes store for one owner."""
    return {frozenset(f.raw for f in node.engine.membership.facts.of(owner.id).values()) for node in nodes}


def forgeries_held(harness: AttackHarness) -> int:
    """Count facts at healthy nodes that their owner did not sign."""
    return sum(fact.raw in harness.impact.forged for node in harness.healthy for fact in node.engine.membership.facts)


@pytest.mark.long
def test_fact_flooder_harms_nobody() -> None:
    """No forged fact is stored, its sender is muted, and an honest member's fact still spreads."""
    harness = AttackHarness("boaster")
    attacker = harness.begin(20.0, 100.0)
    world, honest = harness.world, harness.nodes[2]
    for turn in range(10):
        world.put_fact(honest, b"web", b"%d" % turn)
        world.run(2.0)
    assert attacker.counts["forged_facts"] > 20
    assert attacker.counts["boasts"] > 1_000
    assert attacker.counts["pairs_of_facts"] > 500
    assert world.mute_count >= attacker.counts["forged_facts"]
    assert (harness.impact.harms, harness.impact.suspicions, forgeries_held(harness)) == ([], 0, 0)
    world.run(20.0)
    assert all(dict(n.engine.membership.facts.of(honest.id))[b"web"].value == b"9" for n in harness.healthy)


def equivocate(harness: AttackHarness) -> None:
    """Send each half of the cluster a different value for one version, and keep running."""
    attacker = harness.begin(60.0, 0.0)
    assert isinstance(attacker, FactFlooder)
    attacker._equivocate()
    harness.world.run(20.0)


def test_conflicting_facts_converge_on_the_larger_digest() -> None:
    harness = AttackHarness("boaster")
    equivocate(harness)
    assert len(views_of(harness.healthy, harness.nodes[0])) == 1
    assert len(harness.nodes[1].engine.membership.facts) == 1


@pytest.mark.slow
def test_fact_flooder_removes_its_facts_after_the_attack() -> None:
    harness = AttackHarness("boaster")
    harness.attack(5.0, 60.0)
    harness.world.run(30.0)
    assert len(views_of(harness.healthy, harness.nodes[0])) == 1
    assert len({node.engine.membership.hash.digest for node in harness.nodes}) == 1
    assert not any(fact.value for fact in harness.nodes[1].engine.membership.facts)


@pytest.mark.long
def test_flooded_facts_stay_within_limits() -> None:
    harness = AttackHarness("boaster", 3)
    harness.attack(60.0, 200.0)
    harness.world.run(10.0)
    assert max(len(node.engine.membership.facts.of(harness.nodes[0].id)) for node in harness.healthy) <= FACTS_MAX


def syncs_of(world: World, nodes: list[Node]) -> int:
    """Count the syncs that the given nodes started."""
    return sum(node.engine.counters.syncs for node in nodes)


def syncs_of_a_minute(harness: AttackHarness, changes: int) -> int:
    """Count the syncs of healthy nodes while one of them changes a fact every ten seconds."""
    before = syncs_of(harness.world, harness.healthy)
    for turn in range(changes):
        harness.world.put_fact(harness.nodes[2], b"web", b"%d" % turn)
        harness.world.run(10.0)
    return syncs_of(harness.world, harness.healthy) - before


@pytest.mark.long
def test_fact_flooder_at_its_bounds_costs_no_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Members agree on a flooder's facts, so another member's change costs at most one sync."""
    monkeypatch.setattr(facts_module, "FACTS_MAX", 200)
    quiet, harness = AttackHarness("boaster", 6), AttackHarness("boaster", 6)
    quiet.world.run(75.1)
    harness.attack(15.0, 100.0)
    harness.world.run(60.0)
    usual, syncs = syncs_of_a_minute(quiet, 6), syncs_of_a_minute(harness, 6)
    views = len(views_of(harness.healthy, harness.nodes[0]))
    assert (views, syncs <= usual + 6) == (1, True), f"{views} views, {syncs} syncs of 5 nodes; {usual} without it"


def test_conflicting_facts_split_views_without_the_digest_tiebreak(
    monkeypatch: pytest.MonkeyPatch,
) -> None:

    def first_heard(self: Facts, fact: Fact, known_s: KnownS, **options) -> FactOutcome:
        held = self.get(fact.owner, fact.key)
        if held is not None and held.version == fact.version:
            return FactOutcome.KNOWN
        return merge(self, fact, known_s, **options)

    monkeypatch.setattr(Facts, "merge", first_heard)
    harness = AttackHarness("boaster")
    equivocate(harness)
    assert len(views_of(harness.healthy, harness.nodes[0])) > 1


@pytest.mark.slow
def test_forged_facts_are_stored_without_signature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = AttackHarness("boaster")
    monkeypatch.setattr(harness.world.signatures, "is_genuine", lambda statement: True)
    attacker = harness.begin(3.0, 60.0)
    seen = 0
    for _ in range(30):
        harness.world.run(0.1)
        seen = max(seen, forgeries_held(harness))
    assert isinstance(attacker, FactFlooder)
    assert seen > 0
