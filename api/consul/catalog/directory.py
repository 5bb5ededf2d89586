"""Select and order the catalog's entries according to a request's options.

Every Consul server offers a service named `consul`, without checks. In Shoal every member does. It is never registered:
this module synthesizes it, with the member's gossip port.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from operator import itemgetter
from typing import TypeVar

from shoal.api.consul.query_options import NEAR_SELF, Options
from shoal.api.facade.catalog import CatalogNode, CatalogView, Offer, TopicWatch, own_service
from shoal.api.facade.service_health import Instance, TagsByService, limit_repeats, read_instances
from shoal.node.runtime.scheduler import Steps, gather, sort
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.catalog.service import Service
from shoal.protocol.ulid import MemberId

Listed = TypeVar("Listed")


class Directory:
    """One datacenter of the catalog, as one request sees it."""

    def __init__(self, catalog: CatalogView, options: Options, local_name: str) -> None:
        """`local_name` is the node that `near=_agent` means."""
        self._catalog = catalog
        self._options = options
        self._local_name = local_name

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

    def instances(self, name: str, *, with_checks: bool) -> Steps[list[Instance]]:
        """Return a service's instances that have all the requested tags, ignoring case."""
        service = None if name.lower() == OWN_SERVICE else name  # the catalog does not index `consul`
        checks_of = partial(self._catalog.checks_of, service=service) if with_checks else lambda _: ()
        instances = yield from read_instances(self._offers(name), checks_of)
        instances = yield from self._tagged(instances)
        yield from limit_repeats([one.node_checks for one in instances])
        return (yield from self._ordered(instances, lambda one: one.node))

    def node_instances(self, name: str, id: MemberId) -> Steps[list[Instance]]:
        """Like `instances`, for one node and with all its checks."""
        offer = self._catalog.offer(name, id)
        if offer is None or not self._options.wants(offer[0]):
            return []
        instances = yield from read_instances([offer], partial(self._catalog.checks_of, service=name))
        return (yield from self._tagged(instances))

    def _tagged(self, instances: list[Instance]) -> Steps[list[Instance]]:
        wanted = {tag.lower() for tag in self._options.query.every("tag")}
        if not wanted:
            return instances
        return (yield from gather(instances, lambda one: wanted <= set(map(str.lower, one.service.value.tags))))

    def node(self, name: str) -> CatalogNode | None:
        """Find a node by name, ignoring case and the `node-meta` option."""
        node = self._catalog.node(name, self._options.datacenter)
        return node if node is not None and node.datacenter.lower() == self._options.datacenter.lower() else None

    def services_of(self, node: CatalogNode) -> list[Indexed[Service]]:
        """Return a node's services, including `consul`."""
        services = self._catalog.services_of(node)
        return [*services] if node.is_external else [own_service(node), *services]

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

    def _offers(self, name: str) -> Iterator[Offer]:
        """Yield the nodes of a service. Unselected ones come without instances, so that each still ends a step."""
        wants = self._options.wants
        if name.lower() == OWN_SERVICE:
            for node in self._catalog.nodes():
                yield node, (own_service(node),) if wants(node) and not node.is_external else ()
        for node, services in self._catalog.instances(name):
            yield node, services if wants(node) else ()

    def _ordered(self, items: list[Listed], node_of: Callable[[Listed], CatalogNode]) -> Steps[list[Listed]]:
        """Sort by distance if `near` names a node with a coordinate. Nodes without one come last."""
        near = self._options.near
        source = (self._local_name, self._catalog.datacenter) if near == NEAR_SELF else (near, self._options.datacenter)
        measure = self._catalog.distance_from(*source) if near else None
        return items if measure is None else (yield from sort(items, lambda item: measure(node_of(item))))


def service_watches(name: str) -> tuple[TopicWatch, ...]:
    """Return the watches for a service. The `consul` service changes with the list of nodes."""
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
