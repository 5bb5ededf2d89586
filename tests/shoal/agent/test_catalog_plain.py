"""The catalog raises the same indexes as a reference implementation that compares everything after each change."""

from collections.abc import Iterable
from typing import Any, cast

import pytest
from hypothesis import example, given, settings

from shoal.node.services.catalog import Catalog
from shoal.node.services.node_list import NodeList
from shoal.node.services.topic_index import Topic, TopicIndex
from shoal.protocol.swim.effects import Change
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from tests.shoal.agent.catalog_actions import ACTS, act, begun
from tests.shoal.agent.catalog_harness import CatalogHarness
from tests.support.effort import examples


class PlainCatalog(Catalog):
    """Invalidates every response that shows a change, and compares all members whenever one changes."""

    def __init__(self, harness: CatalogHarness) -> None:
        super().__init__(harness.membership, 0)
        self.topics = self.listings.topics = PlainIndex(self)
        self.nodes = PlainNodeList(harness.membership, self.listings, self.external, self._supervisor)


class PlainNodeList(NodeList):
    def update_member(self, subject: MemberId) -> None:
        """Compare all members, starting with the one that changed."""
        super().update_member(subject)
        for member in self._membership:
            super().update_member(member.id)


class PlainIndex(TopicIndex):
    """Tracks no sources, so each response is invalidated individually."""

    def __init__(self, catalog: PlainCatalog) -> None:
        super().__init__(0)
        self._catalog = catalog

    def touch(self, topics: Iterable[Topic], sources: Iterable[Topic] = (), datacenter: str = "") -> int:
        """Touch the responses found by a pass over all services."""
        offers = [
            (id, held.value.name.lower())
            for id, one in self._catalog.listings.nodes.items()
            for held in one.services.values()
        ]
        return super().touch(
            [*topics, *((kind, name) for kind, owner in sources for id, name in offers if id == owner)],
            datacenter=datacenter,
        )


class Both:
    """Passes each change to several catalogs."""

    def __init__(self, *catalogs: Catalog) -> None:
        self.catalogs = catalogs
        self.nodes = self

    def handle_change(self, change: Change) -> None:
        """As `NodeList.handle_change`."""
        for catalog in self.catalogs:
            catalog.nodes.handle_change(change)

    def apply_fact(self, owner: MemberId, fact: Fact | None) -> None:
        """As `Catalog.apply_fact`."""
        for catalog in self.catalogs:
            catalog.apply_fact(owner, fact)


TOPICS: tuple[Topic, ...] = (
    *(("service", name) for name in ("web", "db")),
    *(("checks", name) for name in ("web", "db", "")),
    *(("node", name) for name in ("n1", "n2", "web", "ext")),
    *((kind, "") for kind in ("nodes", "services", "coordinates")),
)


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None)
@given(ACTS)
@example([("leave", 2, "n2"), ("fail", 1), ("member", 2, "N2", {})])
@example([("leave", 2, "n2"), ("fail", 1), ("leave", 2, "N2")])
@example([("leave", 2, "n2"), ("fail", 1), ("forget", 2)])
def test_incremental_indexes_match_a_full_comparison(acts: list[tuple[Any, ...]]) -> None:
    harness = CatalogHarness()
    catalog, plain = harness.catalog, PlainCatalog(harness)
    harness.catalog = cast(Catalog, Both(catalog, plain))
    begun(harness)
    for step in acts:
        before = [(catalog.topics.index(topic), plain.topics.index(topic)) for topic in TOPICS]
        act(harness, step)
        for topic, (index, plain_index) in zip(TOPICS, before, strict=True):
            assert (catalog.topics.index(topic) > index) == (plain.topics.index(topic) > plain_index), topic
        assert (
            catalog.nodes.members
            == plain.nodes.members
            == {
                member.id: shown
                for member in harness.membership
                if (shown := catalog.nodes._read_member(member.id)) is not None
            }
        )
        assert catalog.nodes._by_name == plain.nodes._by_name
        assert catalog.listings.by_name == plain.listings.by_name
