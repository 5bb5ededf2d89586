"""The catalog is bounded: deleted facts and departed members leave nothing in it."""

import pytest
import trio
from trio.testing import MockClock

from shoal.node.services.catalog import Catalog
from shoal.node.services.removal_queue import REMOVALS_PER_FACT, REMOVALS_PER_ITERATION
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.swim.effects import Changed, FactDropped, FactMerged
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members import fact_store as facts_module
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.statement import Statement
from tests.node.catalog_feed import external_names, instances_of
from tests.protocol.swim.bench import FIRST, ME, PEER, deliver_claim, started
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import author


@pytest.fixture
def engine() -> Engine:
    """Start an engine that knows another member."""
    return started(ME, None, PEER.record(FIRST))


@pytest.fixture
def catalog(engine: Engine) -> Catalog:
    """Return the catalog of its node."""
    return Catalog(engine.membership, 1)


def receive(engine: Engine, catalog: Catalog, statement: Statement) -> None:
    """Pass a statement to the engine, and its effects to the catalog."""
    for effect in deliver_claim(engine, 0.0, statement):
        if isinstance(effect, FactMerged):
            catalog.apply_fact(effect.owner, effect.fact)
        elif isinstance(effect, FactDropped):
            catalog.handle_fact(effect)
        elif isinstance(effect, Changed):
            catalog.nodes.handle_change(effect.change)


def offer(id: str, version: int) -> Fact:
    """Publish a service of the other member."""
    return sign_fact(PEER, service_key(id), version, Service(id, id).encode())


def external_node(name: str, version: int) -> Fact:
    """Return the fact by which a member registers an external node."""
    value = ExternalEntry(version, ExternalNode(name, "10.0.0.1").encode()).encode()
    return sign_fact(PEER, ExternalKey(name, Part.NODE).encode(), version, value)


def test_watermark_removes_a_service_whose_tombstone_was_missed(engine: Engine, catalog: Catalog) -> None:
    receive(engine, catalog, offer("web", 10))
    receive(engine, catalog, offer("db", 20))
    receive(engine, catalog, sign_watermark(PEER, 15))
    assert not instances_of(catalog, "web")
    assert instances_of(catalog, "db")


def test_catalog_holds_no_more_than_the_engine(
    monkeypatch: pytest.MonkeyPatch, engine: Engine, catalog: Catalog
) -> None:
    monkeypatch.setattr(facts_module, "FACTS_MAX", 5)
    for number in range(20):
        receive(engine, catalog, offer(f"s{number}", 10 + number))
    assert set(catalog.of(PEER.id).services) == {f"s{number}" for number in range(15, 20)}


def test_catalog_forgets_members_that_come_and_go() -> None:
    """Identities that join and leave without end fill neither the list nor the catalog."""
    engine = started(ME, Settings.lan(members_max=4), PEER.record(FIRST))
    catalog = Catalog(engine.membership, 1)
    for number in range(20, 60):
        receive(engine, catalog, author(number).record(FIRST))
        if number % 2:
            receive(engine, catalog, sign_fact(author(number), service_key("web"), 1, Service("web", "web").encode()))
        receive(engine, catalog, author(number).record(FIRST + 1, has_left=True))
    assert len(engine.membership) == 2 + 2 * 4
    assert len(catalog.listings.nodes) <= len(engine.membership)
    assert len(catalog.nodes._by_name) == 2


@pytest.mark.slow
async def test_copies_of_external_entries_are_removed_in_batches(
    engine: Engine, catalog: Catalog, autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    """A copy that is published again in the meantime stays, and so does every entry."""
    count = 3 * REMOVALS_PER_ITERATION
    for number in range(count):
        receive(engine, catalog, external_node(f"x{number}", 1 + number))
    assert len(external_names(catalog)) == count
    receive(engine, catalog, sign_watermark(PEER, count + 1))
    assert len(catalog.external.keys_of(PEER.id)) == 2 * REMOVALS_PER_ITERATION - REMOVALS_PER_FACT
    receive(engine, catalog, external_node(f"x{count - 1}", count + 2))
    nursery.start_soon(catalog.run)
    await trio.sleep(1.0)
    assert [key.node for key in catalog.external.keys_of(PEER.id)] == [f"x{count - 1}"]
    assert len(external_names(catalog)) == count
