"""Passing the engine's effects to a catalog, as a node does, and reading its services."""

from shoal.api.facade.service_health import TagsByService
from shoal.node.services.catalog import Catalog
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.service import Service
from shoal.protocol.swim.effects import Changed, Effect, FactDropped, FactMerged, OthersDropped, PersistPresence
from shoal.protocol.ulid import MemberId
from tests.work import finish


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
