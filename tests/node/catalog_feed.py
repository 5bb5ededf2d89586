"""Passing the engine's effects to a catalog, as a node does, and reading its services."""

from shoal.api.facade.service_health import TagsByService
from shoal.node.events.event import CheckChange, ServiceChange, ServiceChangeKind
from shoal.node.services.catalog import Catalog
from shoal.node.services.changes import pop_changes
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.service import Service
from shoal.protocol.swim.effects import Changed, Effect, FactDropped, FactMerged, OthersDropped, PersistPresence
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId, parse_ulid
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Statement
from tests.protocol.swim.bench import FIRST, ME, PEER, advance, started
from tests.support.work import finish


def feed(catalog: Catalog, effect: Effect) -> None:
    """Call the method of the catalog for an effect; others change nothing."""
    if isinstance(effect, Changed):
        catalog.nodes.handle_change(effect.change)
    elif isinstance(effect, FactMerged | FactDropped):
        catalog.handle_fact(effect)
    elif isinstance(effect, OthersDropped):
        catalog.rebuild()
    elif isinstance(effect, PersistPresence):
        catalog.nodes.update_member(catalog._membership.own_id)


def tags_of(catalog: Catalog) -> dict[str, set[str]]:
    """Return the tags of each service that is shown."""
    return finish(TagsByService.of(catalog.services()))


def instances_of(catalog: Catalog, name: str) -> list[tuple[MemberId, Indexed[Service]]]:
    """Return the instances of a service that are shown, each with its owner."""
    return [(id, held) for id in catalog.shown_ids(name) for held in catalog.instances(name, id)]


def external_names(catalog: Catalog) -> list[str]:
    """Return the names of the external nodes that are shown, in order."""
    return [node.name for node in map(catalog.external_node, catalog.shown_ids()) if node is not None]


class FedNode:
    """An engine, and the catalog that gets its effects."""

    def __init__(self, settings: Settings | None = None) -> None:
        self.engine = started(ME, settings, PEER.record(FIRST))
        self.catalog = Catalog(self.engine.membership, 1, on_change=self.replay)
        self.services, self.statuses = {}, {}
        self.now = 0.0

    def perform(self, effects: list[Effect]) -> None:
        """Pass effects to the catalog."""
        for effect in effects:
            feed(self.catalog, effect)

    def receive(self, *statements: Statement) -> None:
        """Merge statements as one frame of a sync."""
        self.engine.updates.accept_all(self.now, PEER.id, [Claim(statement) for statement in statements])
        self.perform(self.engine.context.drain())

    def wait(self, duration_s: float) -> None:
        """Serve the timers of some time."""
        self.now += duration_s
        self.perform(advance(self.engine, self.now))

    def replay(self, change: ServiceChange | CheckChange) -> None:
        """Follow a report, which must differ from the previous one about the same service or check."""
        if isinstance(change, ServiceChange):
            before = self.services.pop((parse_ulid(change.node_id), change.service.id), None)
            assert (before is None) == (change.kind is ServiceChangeKind.REGISTERED)
            if change.kind is not ServiceChangeKind.DEREGISTERED:
                assert before != change.service
                self.services[parse_ulid(change.node_id), change.service.id] = change.service
        elif change.check.id != "serfHealth":
            assert (
                self.statuses.pop((parse_ulid(change.node_id), change.check.id), None)
                is change.previous
                is not change.status
            )
            if change.status is not None:
                self.statuses[parse_ulid(change.node_id), change.check.id] = change.status

    def check_reports(self) -> None:
        """Check that the reports so far add up to the listings."""
        for change in pop_changes(self.catalog.listings):
            self.replay(change)
        nodes = [(node, self.catalog.of(node)) for node in self.catalog.shown_ids()]
        assert self.services == {(node, id): one.value for node, of in nodes for id, one in of.services.items()}
        assert self.statuses == {(node, id): one.value.status for node, of in nodes for id, one in of.checks.items()}

    def settle(self) -> None:
        """Carry out all removals that wait."""
        while self.catalog.removals.backlog:
            self.catalog.removals.start_iteration()
