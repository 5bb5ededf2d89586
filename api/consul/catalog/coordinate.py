"""Network coordinates, from which `consul rtt` estimates round-trip times.

Unlike in Consul, all datacenters share one coordinate space.
"""

from collections.abc import Iterable
from typing import Final

from shoal.api.consul.answers import ConsulDatacenterPlaces, Coordinates, DatacenterCoordinates
from shoal.api.consul.catalog.directory import Directory, node_watches
from shoal.api.consul.catalog.listing import COORDINATES, Listing, NotFound, Plan
from shoal.api.consul.handlers import is_pretty
from shoal.api.consul.query_options import read_block_options
from shoal.api.consul.request import path_parameter
from shoal.api.consul.serialize import node_coordinate_shape
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.api.openapi.parameters import BLOCKING, PRETTY, SEGMENT
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.datacenter_names import distinct_datacenters

AREA: Final = "wan"
"""Consul's name for the gossip pool that connects datacenters."""


class CoordinateRoutes(Handlers):
    """The reads under /v1/coordinate."""

    @operation(Scope.NODE_READ, PRETTY, answer=DatacenterCoordinates)
    def datacenters(self, request: Request) -> Steps[Response]:
        """List the datacenters and their nodes' coordinates, starting with this node's datacenter."""
        catalog = self._facade.catalog
        require_sync(request, catalog)
        nodes: dict[str, list[CatalogNode]] = {}
        for node in catalog.nodes():
            if node.coordinate is not None:
                nodes.setdefault(node.datacenter.lower(), []).append(node)
            yield
        # External nodes can outlive the members of their datacenter.
        spellings = (group[0].datacenter for group in nodes.values())
        names = distinct_datacenters(spellings, preferred=catalog.datacenters())
        groups = ((name, nodes.get(name.lower(), [])) for name in names)
        shapes = (
            JsonObject.of(ConsulDatacenterPlaces, Datacenter=name, AreaID=AREA, Coordinates=_coordinates(group))
            for name, group in groups
        )
        return (yield from write_response(JsonList(shapes), is_pretty(request.query())))

    @operation(Scope.NODE_READ, SEGMENT, *BLOCKING, answer=Coordinates)
    def nodes(self, request: Request) -> Plan:
        """List the nodes' coordinates by name."""
        options = read_block_options(self._facade.catalog, request.query())
        is_other_segment = bool(options.query.first("segment"))

        def build(directory: Directory) -> Steps[JsonList]:
            nodes = [] if is_other_segment else (yield from directory.nodes())
            return _coordinates((yield from gather(nodes, lambda node: node.coordinate)))

        watches = (COORDINATES, TopicWatch("nodes"))
        key = ("coordinates", is_other_segment)
        return Listing(watches, key, build, shows_coordinates=True), options

    @operation(Scope.NODE_READ, SEGMENT, *BLOCKING, answer=Coordinates)
    def node(self, request: Request, name: str) -> Plan:
        """Return a node's network coordinate, as a list of one entry."""
        options = read_block_options(self._facade.catalog, request.query())
        path_parameter(name, request)
        is_other_segment = bool(options.query.first("segment"))

        def build(directory: Directory) -> JsonList | NotFound:
            node = None if is_other_segment else directory.node(name)
            return NotFound() if node is None or node.coordinate is None else _coordinates([node])

        watches = (COORDINATES, *node_watches(self._facade.catalog, name, options))
        key = ("coordinate", name, is_other_segment)
        return Listing(watches, key, build, shows_coordinates=True), options


def _coordinates(nodes: Iterable[CatalogNode]) -> JsonList:
    return JsonList(node_coordinate_shape(node, node.coordinate) for node in nodes if node.coordinate is not None)
