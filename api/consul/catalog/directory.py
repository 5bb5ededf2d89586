"""Select and order the catalog's entries according to a request's options.

Every Consul server offers a service named `consul`, without checks. In Shoal every member does. It is never registered:
the catalog synthesizes it, with the member's gossip port.
"""

from collections.abc import Callable, Iterator
from itertools import chain
from operator import itemgetter

from shoal.api.consul.query_options import NEAR_SELF, Options
from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, CatalogView, TopicWatch, own_service
from shoal.api.facade.lookup import Lookup, find
from shoal.api.facade.service_health import HealthFilter, Instance, TagsByService, limit_repeats
from shoal.node.runtime.scheduler import Steps, gather, sort
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.catalog.service import Service


class Directory:
    """One datacenter of the catalog, as one request sees it."""

    def __init__(self, facade: Facade, options: Options) -> None:
        self._facade = facade
        self._catalog = facade.catalog
        self._options = options

    def nodes(self) -> Steps[list[CatalogNode]]:
        """Return the nodes, sorted by distance if requested."""
        nodes = yield from gather(self._catalog.nodes(), self._options.wants)
        return (yield from self._ordered(nodes, lambda node: node))

    def services(self, keep: Callable[[CatalogNode, Indexed[Service]], bool] | None = None) -> Steps[TagsByService]:
        """Return the tags of each service: those of all its instances, or of the ones that `keep` selects."""
        catalog = self._catalog
        datacenters = {*map(str.lower, catalog.datacenters()), *catalog.external_datacenters()}
        if keep is None and not self._options.node_meta and len(datacenters) <= 1:
            tags = yield from TagsByService.of(catalog.services())
            tags.setdefault(OWN_SERVICE, set())
            return tags
        tags = TagsByService()
        for node in catalog.nodes():
            for service in self.services_of(node) if self._options.wants(node) else ():
                if keep is None or keep(node, service):
                    tags.add(service.value)
                yield
            yield
        return tags

    def instances(self, lookup: Lookup, *, with_checks: bool) -> Steps[list[Instance]]:
        """Return the instances that a lookup finds on the nodes with the requested metadata."""
        instances = (yield from find(self._facade, lookup, with_checks=with_checks)).instances
        if self._options.node_meta:
            instances = yield from gather(instances, lambda one: self._options.wants(one.node))
        yield from limit_repeats([one.node_checks for one in instances])
        return (yield from self._ordered(instances, lambda one: one.node))

    def node(self, name: str) -> CatalogNode | None:
        """Find a node by name, ignoring case and the `node-meta` option."""
        node = self._catalog.node(name, self._options.datacenter)
        if node is None or node.datacenter.lower() != self._options.datacenter.lower():
            return None
        return node

    def services_of(self, node: CatalogNode) -> list[Indexed[Service]]:
        """Return a node's services, including `consul`."""
        services = self._catalog.services_of(node)
        is_server = not node.is_external and node.address.is_dialable
        return [own_service(node), *services] if is_server else [*services]

    def service_checks(self, name: str) -> Steps[list[ListedCheck]]:
        """Return all checks of a service, ignoring the case of its name."""
        lower = name.lower()
        nodes = (node for node, _ in self._catalog.instances(name))
        return self._checks(nodes, lambda check: check.service_name.lower() == lower, name)

    def checks(self, keep: Callable[[ListedCheck], bool]) -> Steps[list[ListedCheck]]:
        """Return those checks of all nodes that `keep` selects."""
        return self._checks(self._catalog.nodes(), keep)

    def _checks(
        self, nodes: Iterator[CatalogNode], keep: Callable[[ListedCheck], bool], service: str | None = None
    ) -> Steps[list[ListedCheck]]:
        """Read each node and its checks in the same step, because serfHealth derives from the node's status."""
        found: list[tuple[CatalogNode, list[ListedCheck]]] = []
        for node in nodes:
            if self._options.wants(node) and (kept := list(filter(keep, self._catalog.checks_of(node, service)))):
                found.append((node, kept))
            yield
        return list(chain.from_iterable(kept for _, kept in (yield from self._ordered(found, itemgetter(0)))))

    def _ordered[Listed](self, items: list[Listed], node_of: Callable[[Listed], CatalogNode]) -> Steps[list[Listed]]:
        """Sort by distance if `near` names a node with a coordinate. Nodes without one come last."""
        near = self._options.near
        source = (near, self._options.datacenter)
        if near == NEAR_SELF:
            source = (self._facade.members.local().name, self._catalog.datacenter)
        measure = self._catalog.distance_from(*source) if near else None
        return items if measure is None else (yield from sort(items, lambda item: measure(node_of(item))))


def read_lookup(name: str, options: Options, *, only_passing: bool = False) -> Lookup:
    """Return the lookup that a request for a service's instances makes."""
    health = HealthFilter.for_listing(only_passing=only_passing)
    return Lookup(name, frozenset(options.query.every("tag")), health, options.datacenter)


def service_watches(name: str) -> tuple[TopicWatch, ...]:
    """Return the watches for a service without its checks. The `consul` service changes with the list of nodes."""
    own = (TopicWatch("nodes"),) if name.lower() == OWN_SERVICE else ()
    return (*own, TopicWatch("service", name))


def selection_watches(options: Options) -> tuple[TopicWatch, ...]:
    """Return a watch on the nodes if the options select by a node's fields."""
    return (TopicWatch("nodes"),) if options.node_meta or options.filter_text else ()


def node_watches(catalog: CatalogView, name: str, options: Options) -> tuple[TopicWatch, ...]:
    """Return the watches for a node, under its own name and the requested one; on all nodes if it is unknown."""
    node = catalog.node(name, options.datacenter)
    if node is None or node.datacenter.lower() != options.datacenter.lower():
        return TopicWatch("node", name), TopicWatch("nodes")
    own = TopicWatch("node", node.name)
    return (own,) if node.name.lower() == name.lower() else (own, TopicWatch("node", name))
