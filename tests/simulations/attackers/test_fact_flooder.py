"""The fact flooder: it publishes too many facts, two values under one version, and forged facts of others."""

import pytest

from shoal.protocol.swim.facts import store as facts_module
from shoal.protocol.swim.facts.overflow import KnownS
from shoal.protocol.swim.facts.store import FACTS_MAX, FactOutcome, Facts
from shoal.protocol.wire.fact import Fact
from shoal.simulations.attackers.fact_flooder import FactFlooder
from shoal.simulations.world import Node, World
from tests.simulations.attackers.attack_harness import AttackHarness

merge = Facts.merge


def views_of(nodes: list[Node], owner: Node) -> set[frozenset[bytes]]:
    """Return the different stores that are held of one."""
    return {frozenset(f.raw for f in node.engine.membership.facts.of(owner.id).values()) for node in nodes}


def forgeries_held(harness: AttackHarness) -> int:
    """Count facts at healthy nodes that their owner did not sign."""
    return sum(fact.raw in harness.impact.forged for node in harness.healthy for fact in node.engine.membership.facts)


@pytest.mark.long
def test_fact_flooder_harms_nobody() -> None:
    """No forged fact is held, a member that relays one is muted, and an honest member's fact reaches all meanwhile."""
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
    """Send each half another value of one version, once, and run on."""
    attacker = harness.begin(60.0, 0.0)
    assert isinstance(attacker, FactFlooder)
    attacker._equivocate()
    harness.world.run(20.0)


def test_fact_flooders_two_facts_of_one_version_end_as_one() -> None:
    """Of two facts of one version all members end with the one of the larger digest."""
    harness = AttackHarness("boaster")
    equivocate(harness)
    assert len(views_of(harness.healthy, harness.nodes[0])) == 1
    assert len(harness.nodes[1].engine.membership.facts) == 1


def test_fact_flooder_that_is_honest_again_removes_all() -> None:
    """When the attack is over, the node's own engine meets the facts of the attack, and removes them."""
    harness = AttackHarness("boaster")
    harness.attack(5.0, 60.0)
    harness.world.run(30.0)
    assert len(views_of(harness.healthy, harness.nodes[0])) == 1
    assert len({node.engine.membership.hash.digest for node in harness.nodes}) == 1
    assert not any(fact.value for fact in harness.nodes[1].engine.membership.facts)


@pytest.mark.long
def test_fact_flooder_is_held_to_its_bounds() -> None:
    """A node's facts stay within their bounds, however long it floods."""
    harness = AttackHarness("boaster", 3)
    harness.attack(60.0, 200.0)
    harness.world.run(10.0)
    assert max(len(node.engine.membership.facts.of(harness.nodes[0].id)) for node in harness.healthy) <= FACTS_MAX


def syncs_of(world: World, nodes: list[Node]) -> int:
    """Count the syncs that some began."""
    return sum(node.engine.counters.syncs for node in nodes)


def syncs_of_a_minute(harness: AttackHarness, changes: int) -> int:
    """Count the syncs of the healthy while one of them changes a fact every ten seconds."""
    before = syncs_of(harness.world, harness.healthy)
    for turn in range(changes):
        harness.world.put_fact(harness.nodes[2], b"web", b"%d" % turn)
        harness.world.run(10.0)
    return syncs_of(harness.world, harness.healthy) - before


@pytest.mark.long
def test_fact_flooder_at_its_bounds_costs_no_syncs(monkeypatch: pytest.MonkeyPatch) -> None:
    """All hold the same facts of a flooder at its bounds: another member's change costs one sync at most."""
    monkeypatch.setattr(facts_module, "FACTS_MAX", 200)
    quiet, harness = AttackHarness("boaster", 6), AttackHarness("boaster", 6)
    quiet.world.run(75.1)
    harness.attack(15.0, 100.0)
    harness.world.run(60.0)
    usual, syncs = syncs_of_a_minute(quiet, 6), syncs_of_a_minute(harness, 6)
    views = len(views_of(harness.healthy, harness.nodes[0]))
    assert (views, syncs <= usual + 6) == (1, True), f"{views} views, {syncs} syncs of 5 nodes; {usual} without it"


def test_fact_flooder_parts_views_where_the_larger_digest_does_not_count(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without the rule that the larger digest wins, each half keeps its own value of one version."""

    def first_heard(self: Facts, fact: Fact, known_s: KnownS) -> FactOutcome:
        held = self.get(fact.owner, fact.key)
        if held is not None and held.version == fact.version:
            return FactOutcome.KNOWN
        return merge(self, fact, known_s)

    monkeypatch.setattr(Facts, "merge", first_heard)
    harness = AttackHarness("boaster")
    equivocate(harness)
    assert len(views_of(harness.healthy, harness.nodes[0])) > 1


def test_fact_flooders_forgeries_are_held_where_signatures_are_not_checked(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without a check of signatures forged facts are held: the check is what stops them."""
    harness = AttackHarness("boaster")
    monkeypatch.setattr(harness.world.signatures, "is_genuine", lambda statement: True)
    attacker = harness.begin(3.0, 60.0)
    seen = 0
    for _ in range(30):
        harness.world.run(0.1)
        seen = max(seen, forgeries_held(harness))
    assert isinstance(attacker, FactFlooder)
    assert seen > 0
