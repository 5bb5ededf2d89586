"""The read routes of the catalog: data centres, nodes and services. All but the first can wait for a change.

`external` has the write routes.
"""

from typing import Any, Final

from shoal.api.consul.answers import ConsulNodeServiceList, Instances, Nodes, NodeServices, ServiceTags, Texts
from shoal.api.consul.catalog.listing import Lister, Listing, Plan
from shoal.api.consul.catalog.query import Directory, choice_watches, node_watches, service_watches
from shoal.api.consul.filters import INSTANCE, NODE, NODE_SERVICE
from shoal.api.consul.messages import NODE_NAME_MISSING
from shoal.api.consul.query_options import is_pretty, read_options
from shoal.api.consul.routes import check_readable
from shoal.api.consul.serialize import indexed_service_shape, instance_shape, node_shape
from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import JsonList, JsonObject, encode_json
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import CACHED, LISTING, PRETTY, SERVICE_TAG
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.registration import SERVICE_NAME_MISSING
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from shoal.scheduler import Steps

NO_NODE: Final[dict[str, Any]] = {"Node": None, "Services": None}
"""What a Consul answers for a node that it does not know, or does not show."""


def add_catalog_routes(app: HttpApp, view: Facade, lister: Lister) -> None:
    """Add what is under /v1/catalog, but for the service mesh."""
    catalog = CatalogRoutes(view)
    app.add_routes(
        (
            ("/v1/catalog/datacenters", GET, catalog.datacenters),
            ("/v1/catalog/nodes", GET, lister.read(catalog.nodes)),
            ("/v1/catalog/services", GET, lister.read(catalog.services)),
            ("/v1/catalog/service/<rest:name>", GET, lister.read(catalog.service)),
            ("/v1/catalog/node/<rest:name>", GET, lister.read(catalog.node)),
            ("/v1/catalog/node-services/<rest:name>", GET, lister.read(catalog.node_services)),
        )
    )


class CatalogRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade) -> None:
        self._view = view

    @operation(None, PRETTY, answer=Texts)
    def datacenters(self, request: Request) -> Response:
        """List the datacenters, starting with this node's."""
        require_sync(request, self._view.catalog)
        return Response(encode_json(self._view.catalog.datacenters(), is_pretty(request.query())))

    @operation(Scope.NODE_READ, *LISTING, answer=Nodes)
    def nodes(self, request: Request) -> Plan:
        """List the members that have not left."""
        options = read_options(self._view.catalog, NODE, request.query())

        def build(directory: Directory) -> Steps[JsonList]:
            return JsonList(map(node_shape, (yield from directory.nodes())), options.keep)

        listing = Listing(Scope.NODE_READ, (TopicWatch("nodes"),), ("nodes",), build, [])
        return listing, options

    @operation(Scope.SERVICE_READ, CACHED, *LISTING, answer=ServiceTags)
    def services(self, request: Request) -> Plan:
        """List the names of the services, each with the tags of all its instances."""
        options = read_options(self._view.catalog, INSTANCE, request.query())
        # the nodes of a service matter only where nodes are selected
        watches = (TopicWatch("services"), *choice_watches(options))

        def keep(node: CatalogNode, service: Indexed[Service]) -> bool:
            return options.keep(instance_shape(node, service))

        def build(directory: Directory) -> Steps[JsonObject]:
            tags = yield from directory.services(keep if options.filter_text else None)
            return JsonObject((name, JsonList(held)) for name, held in (yield from tags.in_order()))

        listing = Listing(Scope.SERVICE_READ, watches, ("services",), build, {}, may_be_cached=True)
        return listing, options

    @operation(Scope.SERVICE_READ, SERVICE_TAG, CACHED, *LISTING, answer=Instances)
    def service(self, request: Request, name: str) -> Plan:
        """List a service's instances."""
        options = read_options(self._view.catalog, INSTANCE, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(SERVICE_NAME_MISSING)

        def build(directory: Directory) -> Steps[JsonList]:
            instances = yield from directory.instances(name, with_checks=False)
            return JsonList((instance_shape(one.node, one.service) for one in instances), options.keep)

        key = ("service", name.lower(), tuple(options.query.every("tag")))
        listing = Listing(Scope.SERVICE_READ, service_watches(name), key, build, [], may_be_cached=True)
        return listing, options

    @operation(Scope.NODE_READ, *LISTING, answer=NodeServices)
    def node(self, request: Request, name: str) -> Plan:
        """Show a node and its services, or null for an unknown node."""
        options = read_options(self._view.catalog, NODE_SERVICE, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(NODE_NAME_MISSING)

        def build(directory: Directory) -> JsonObject | None:
            node = directory.node(name)
            if node is None:
                return None
            shapes = ((service.value.id, indexed_service_shape(service)) for service in directory.services_of(node))
            return JsonObject((("Node", node_shape(node)), ("Services", JsonObject(shapes, options.keep))))

        listing = Listing(Scope.NODE_READ, node_watches(self._view.catalog, name), ("node", name), build, None)
        return listing, options

    @operation(Scope.NODE_READ, *LISTING, answer=ConsulNodeServiceList)
    def node_services(self, request: Request, name: str) -> Plan:
        """Show a node and a list of its services. Both are null for an unknown node."""
        options = read_options(self._view.catalog, NODE_SERVICE, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(NODE_NAME_MISSING)

        def build(directory: Directory) -> JsonObject | dict[str, Any]:
            node = directory.node(name)
            if node is None:
                return NO_NODE
            shapes = map(indexed_service_shape, directory.services_of(node))
            return JsonObject((("Node", node_shape(node)), ("Services", JsonList(shapes, options.keep))))

        watches = node_watches(self._view.catalog, name)
        listing = Listing(Scope.NODE_READ, watches, ("node services", name), build, NO_NODE)
        return listing, options
