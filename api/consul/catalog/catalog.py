"""The catalog's reads: datacenters, nodes and services. All but the first are blocking queries."""

from collections.abc import Iterator
from typing import Final

from shoal.api.consul.answers import (
    ConsulInstance,
    ConsulNodeServiceList,
    ConsulNodeServices,
    Instances,
    Nodes,
    NodeServices,
    ServiceTags,
    Texts,
)
from shoal.api.consul.catalog.directory import Directory, node_watches, read_lookup, selection_watches, service_watches
from shoal.api.consul.catalog.instance_list import InstanceList
from shoal.api.consul.catalog.listing import Listing, Plan
from shoal.api.consul.filters import INSTANCE, NODE, NODE_SERVICE
from shoal.api.consul.handlers import NODE_NAME_MISSING, json_response
from shoal.api.consul.query_options import read_options
from shoal.api.consul.request import path_parameter
from shoal.api.consul.serialize import indexed_service_shape, instance_shape, node_shape
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.service_health import Instance
from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Remote, operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.openapi.parameters import CACHED, LISTING, PRETTY, SERVICE_TAG
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.registration import SERVICE_NAME_MISSING
from shoal.protocol.catalog.service import Service

NO_NODE: Final[ConsulNodeServiceList] = {"Node": None, "Services": None}
"""Consul's response for a node that is unknown."""


def _instance_shapes(instances: list[Instance]) -> Iterator[ConsulInstance]:
    return (instance_shape(one.node, one.service) for one in instances)


def _node_scopes(_request: Request) -> tuple[Scope, ...]:
    return Scope.NODE_READ, Scope.SERVICE_READ


class CatalogRoutes(Handlers):
    """The reads under /v1/catalog."""

    @operation(None, PRETTY, answer=Texts, remote=Remote.REJECTED)
    def datacenters(self, request: Request) -> Response:
        """List the datacenters, starting with this node's and then by round-trip time."""
        require_sync(request, self._facade.catalog)
        return json_response(request, self._facade.failover.datacenters())

    @operation(Scope.NODE_READ, *LISTING, answer=Nodes, is_discovery=True)
    def nodes(self, request: Request) -> Plan:
        """List the members that have not left."""
        options = read_options(self._facade.catalog, NODE, request.query())

        def build(directory: Directory) -> Steps[JsonList]:
            return JsonList(map(node_shape, (yield from directory.nodes())), options.keep)

        return Listing((TopicWatch("nodes"),), ("nodes",), build), options

    @operation(Scope.SERVICE_READ, CACHED, *LISTING, answer=ServiceTags, is_discovery=True)
    def services(self, request: Request) -> Plan:
        """List the names of the services, each with the tags of all its instances."""
        options = read_options(self._facade.catalog, INSTANCE, request.query())
        watches = (TopicWatch("services"), *selection_watches(options))

        def keep(node: CatalogNode, service: Indexed[Service]) -> bool:
            return options.keep(instance_shape(node, service))

        def build(directory: Directory) -> Steps[JsonObject]:
            tags = yield from directory.services(keep if options.filter_text else None)
            return JsonObject((name, JsonList(held)) for name, held in (yield from tags.in_order()))

        return Listing(watches, ("services",), build, lists_all_services=True, may_be_cached=True), options

    @operation(Scope.SERVICE_READ, SERVICE_TAG, CACHED, *LISTING, answer=Instances, is_discovery=True)
    def service(self, request: Request, name: str) -> Plan:
        """List a service's instances."""
        options = read_options(self._facade.catalog, INSTANCE, request.query())
        path_parameter(name, request, SERVICE_NAME_MISSING)

        instances = InstanceList(read_lookup(name, options), options, _instance_shapes, with_checks=False)
        key = ("service", name.lower(), instances.lookup.tags)
        watches = service_watches(name)
        listing = Listing(watches, key, instances.build, may_be_cached=True, instances=instances)
        return listing, options

    @operation(Scope.NODE_READ, *LISTING, answer=NodeServices, scopes=_node_scopes, is_discovery=True)
    def node(self, request: Request, name: str) -> Plan:
        """Show a node and its services, or null for an unknown node. The token needs `service:read` too."""
        options = read_options(self._facade.catalog, NODE_SERVICE, request.query())
        path_parameter(name, request, NODE_NAME_MISSING)

        def build(directory: Directory) -> JsonObject | None:
            node = directory.node(name)
            if node is None:
                return None
            services = directory.services_of(node)
            shapes = ((service.value.id, indexed_service_shape(service)) for service in services)
            return JsonObject.of(ConsulNodeServices, Node=node_shape(node), Services=JsonObject(shapes, options.keep))

        watches = node_watches(self._facade.catalog, name, options)
        return Listing(watches, ("node", name), build, node=name), options

    @operation(Scope.NODE_READ, *LISTING, answer=ConsulNodeServiceList, scopes=_node_scopes, is_discovery=True)
    def node_services(self, request: Request, name: str) -> Plan:
        """Show a node and a list of its services. Both are null for an unknown node.

        The token needs `service:read` too.
        """
        options = read_options(self._facade.catalog, NODE_SERVICE, request.query())
        path_parameter(name, request, NODE_NAME_MISSING)

        def build(directory: Directory) -> JsonObject | ConsulNodeServiceList:
            node = directory.node(name)
            if node is None:
                return NO_NODE
            services = directory.services_of(node)
            shapes = map(indexed_service_shape, services)
            return JsonObject.of(ConsulNodeServiceList, Node=node_shape(node), Services=JsonList(shapes, options.keep))

        watches = node_watches(self._facade.catalog, name, options)
        return Listing(watches, ("node services", name), build, node=name), options
