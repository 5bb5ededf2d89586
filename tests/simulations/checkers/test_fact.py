"""Checkers of facts, each with an engine that breaks its law and no other."""

from collections.abc import Callable

import pytest

from shoal.protocol.swim.facts import publisher as publisher_module
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.members.fact_overflow import KnownS
from shoal.protocol.swim.members.fact_store import FactOutcome, Facts
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact, encode_fact
from shoal.protocol.wire.message import Claim
from shoal.simulations.attackers.signer import own_signer
from shoal.simulations.world import Node
from tests.simulations.checkers.checker_harness import CheckerHarness

merge, put = Facts.merge, Facts._put


def publish(
    harness: CheckerHarness, index: int, key: bytes = b"web", value: bytes | None = b"80", run_s: float = 2.0
) -> Fact | None:
    """Publish a fact, run until every node has it, and return it."""
    node = harness.nodes[index]
    harness.world.put_fact(node, key, value)
    harness.world.run(run_s)
    return node.engine.membership.facts.get(node.id, key)


def held(harness: CheckerHarness, subject: Node) -> list[dict[bytes, bytes]]:
    """Return the live facts that each node stores for one owner."""
    facts = [node.engine.membership.facts.of(subject.id) for node in harness.nodes]
    return [{key: fact.value for key, fact in of.items() if fact.value} for of in facts]


@pytest.mark.slow
def test_adding_changing_and_removing_facts_breaks_no_law() -> None:
    """Covers a crash, restarts with and without the disk, and a watermark."""
    harness = CheckerHarness()
    world, one = harness.world, harness.nodes[1]
    for n in range(100):
        publish(harness, 1, b"%d" % n, b"v", 0.0)
    world.run(5.0)
    for n in range(90):
        publish(harness, 1, b"%d" % n, None, 0.0)
    world.run(5.0)
    assert held(harness, one) == [{b"%d" % n: b"v" for n in range(90, 100)}] * 5
    for keep in (True, False):
        world.crash(one)
        world.run(0.5)
        world.restart(one, keep_disk=keep)
        world.join(one, harness.nodes[2])
        world.run(20.0)
        assert held(harness, one) == [one.disk.facts] * 5
    assert one.disk.facts == {}
    assert harness.complainers() == set()


def test_facts_genuine_reports_a_fact_that_its_owner_never_published() -> None:
    harness = CheckerHarness()
    one, two = harness.nodes[:2]
    body = encode_fact(two.id, b"web", 5, b"80")
    harness.receive(harness.nodes[2], one, Claim(Fact(bytes(64) + body, two.id, b"web", 5, b"80")))
    assert harness.complainers() == {"facts-said", "genuine"}


def test_facts_genuine_reports_a_validly_signed_but_unpublished_fact() -> None:
    harness = CheckerHarness()
    one, two = harness.nodes[:2]
    harness.receive(harness.nodes[2], one, Claim(own_signer(harness.world, two).fact(b"web", 5, b"80")))
    assert harness.complainers() == {"facts-said"}


def test_facts_grow_reports_an_old_value_replacing_a_newer_one(monkeypatch: pytest.MonkeyPatch) -> None:

    def take_any(self: Facts, fact: Fact, known_s: KnownS, **options) -> FactOutcome:
        before = self.get(fact.owner, fact.key)
        if before is not None and before.raw != fact.raw:
            self._remove(self._owned[fact.owner], before)
        return merge(self, fact, known_s, **options)

    harness = CheckerHarness()
    first = publish(harness, 1)
    publish(harness, 1, value=b"81")
    monkeypatch.setattr(Facts, "merge", take_any)
    assert first is not None
    harness.receive(harness.nodes[2], harness.nodes[0], Claim(first))
    assert harness.complainers() == {"facts-grow"}


def test_facts_grow_reports_a_fact_resurrected_below_the_watermark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(publisher_module, "TOMBSTONES_MIN", 1)
    monkeypatch.setattr(publisher_module, "WATERMARK_INTERVALS", 1)
    harness = CheckerHarness()
    first = publish(harness, 1)
    for n in range(3):
        publish(harness, 1, b"%d" % n, b"v", 0.0)
    for n in range(3):
        publish(harness, 1, b"%d" % n, None, 0.0)
    publish(harness, 1, value=None, run_s=5.0)
    for n in range(3):
        publish(harness, 1, b"%d" % n, b"v", 0.0)
        publish(harness, 1, b"%d" % n, None, 3.0)
    assert first is not None
    assert first.key not in harness.nodes[0].engine.membership.facts.of(harness.nodes[1].id)
    monkeypatch.setattr(Facts, "beats", lambda self, fact: None)
    harness.receive(harness.nodes[2], harness.nodes[0], Claim(first))
    assert "facts-grow" in harness.complainers()


def test_facts_grow_reports_an_engine_without_events(monkeypatch: pytest.MonkeyPatch) -> None:

    def take(self: FactPublisher, now: float, fact: Fact, *_: object, spreads: bool) -> None:
        self._context.membership.facts.merge(fact)

    harness = CheckerHarness()
    monkeypatch.setattr(FactPublisher, "merge", take)
    publish(harness, 1)
    assert harness.complainers() == {"facts-grow"}


def test_facts_grow_reports_a_fact_that_is_lost() -> None:
    """The fact disappears from the store while the view hash stays correct."""
    harness = CheckerHarness()
    fact = publish(harness, 1)
    facts = harness.nodes[0].engine.membership.facts
    assert fact is not None
    facts._remove(facts._owned[fact.owner], fact)
    assert harness.complainers() == {"facts-grow"}


def _forget_size(self, owned, fact):
    owned.size -= 1
    return put(self, owned, fact)


def _forget_to_count(self, owned, fact):
    self._count += 1
    return put(self, owned, fact)


replace = ViewHash.replace


def _hash_no_fact(self: ViewHash, id: MemberId, old_mark: bytes, new_mark: bytes) -> None:
    if id[:1] == b"\x01":  # member IDs start with a present-day timestamp
        replace(self, id, old_mark, new_mark)


DEFECTS: dict[str, tuple[type, str, Callable[..., object]]] = {
    "bytes are counted wrongly": (Facts, "_put", _forget_size),
    "facts are counted wrongly": (Facts, "_put", _forget_to_count),
    "watermarks take nothing away": (Facts, "_remove_all", lambda self, owner, facts: None),
    "facts have no share of the hash": (ViewHash, "replace", _hash_no_fact),
    "facts outlive their owner": (Facts, "drop", lambda self, owner: None),
}


@pytest.mark.parametrize(("part", "method", "defect"), DEFECTS.values(), ids=DEFECTS)
def test_parts_agree_reports_inconsistent_fact_bookkeeping(
    monkeypatch: pytest.MonkeyPatch, part: type, method: str, defect: Callable[..., object]
) -> None:
    """Covers counts, hash contributions, watermarks and the facts of removed members."""
    monkeypatch.setattr(publisher_module, "TOMBSTONES_MIN", 1)
    monkeypatch.setattr(publisher_module, "WATERMARK_INTERVALS", 0)
    harness = CheckerHarness()
    monkeypatch.setattr(part, method, defect)
    for n in range(6):
        publish(harness, 1, b"%d" % n, b"v" * n + b"1", 0.2)
    for n in range(5):
        publish(harness, 1, b"%d" % n, None, 0.2)
    harness.world.revoke(harness.nodes[0], harness.nodes[1].id)
    harness.world.run(3.0)
    assert "parts-agree" in harness.complainers()


def test_bounds_reports_an_oversized_fact_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    harness = CheckerHarness()
    monkeypatch.setattr(FactTree, "_schedule", lambda self, now: None)
    monkeypatch.setattr("shoal.simulations.checkers.bound.FACTS_QUEUED_MAX", 256)
    for n in range(300):
        publish(harness, 1, b"%d" % n, b"v", 0.0)
    assert "bounds" in harness.complainers()


@pytest.mark.slow
def test_bounds_reports_an_owner_with_too_many_facts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The engine enforces a different limit from the one that the checker uses."""
    monkeypatch.setattr("shoal.simulations.checkers.bound.FACTS_MAX", 20)
    harness = CheckerHarness()
    for n in range(30):
        publish(harness, 1, b"%d" % n, b"v", 0.0)
    assert harness.complainers() == {"bounds"}
