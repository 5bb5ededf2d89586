"""The routes of the nodes' coordinates, from which `consul rtt` estimates round trips.

All data centres share one coordinate space, so each lists its nodes with their coordinates in that.
"""

from collections.abc import Iterable
from typing import Any, Final

from shoal.api.consul.answers import DatacenterPlaces, Places
from shoal.api.consul.catalog.listing import PLACES, Absent, Lister, Listing, Plan
from shoal.api.consul.catalog.query import Directory, node_watches
from shoal.api.consul.query_options import is_pretty, read_block_options
from shoal.api.consul.routes import check_readable
from shoal.api.consul.serialize import place_shape
from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import JsonList, JsonObject
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import BLOCKING, PRETTY, SEGMENT
from shoal.scheduler import Steps, gather

AREA: Final = "wan"
"""Consul's name of the pool that joins data centres."""


def add_coordinate_routes(app: HttpApp, view: Facade, access: Access, lister: Lister) -> None:
    """Add what is read under /v1/coordinate."""
    coordinates = CoordinateRoutes(view, access)
    app.add_routes(
        (
            ("/v1/coordinate/datacenters", GET, coordinates.datacenters),
            ("/v1/coordinate/nodes", GET, lister.read(coordinates.nodes)),
            ("/v1/coordinate/node/<rest:name>", GET, lister.read(coordinates.node)),
        )
    )


class CoordinateRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade, access: Access) -> None:
        self._view = view
        self._access = access

    @operation(Scope.NODE_READ, PRETTY, answer=DatacenterPlaces)
    def datacenters(self, request: Request) -> Steps[Response]:
        """List the datacenters and their nodes' coordinates, starting with this node's datacenter."""
        is_shown = self._access.shows(Scope.NODE_READ, request)
        catalog = self._view.catalog
        require_sync(request, catalog)
        nodes: dict[str, list[CatalogNode]] = {name: [] for name in catalog.datacenters()} if is_shown else {}
        for node in catalog.nodes() if is_shown else ():
            if node.coordinate is not None:
                nodes.setdefault(node.datacenter, []).append(node)
            yield
        shapes = (
            JsonObject((("Datacenter", name), ("AreaID", AREA), ("Coordinates", _places(held))))
            for name, held in nodes.items()
        )
        return (yield from write_response(JsonList(shapes), is_pretty(request.query())))

    @operation(Scope.NODE_READ, SEGMENT, *BLOCKING, answer=Places)
    def nodes(self, request: Request) -> Plan:
        """List the nodes' coordinates by name."""
        options = read_block_options(self._view.catalog, request.query())
        is_elsewhere = bool(options.query.first("segment"))

        def build(directory: Directory) -> Steps[JsonList]:
            nodes = [] if is_elsewhere else (yield from directory.nodes())
            return _places((yield from gather(nodes, lambda node: node.coordinate)))

        watches, key = (PLACES, TopicWatch("nodes")), ("places", is_elsewhere)
        return Listing(Scope.NODE_READ, watches, key, build, [], shows_places=True), options

    @operation(Scope.NODE_READ, SEGMENT, *BLOCKING, answer=Places)
    def node(self, request: Request, name: str) -> Plan:
        """Return a node's network coordinate, as a list of one entry."""
        options = read_block_options(self._view.catalog, request.query())
        check_readable(name, request)
        is_elsewhere = bool(options.query.first("segment"))

        def build(directory: Directory) -> list[dict[str, Any]] | Absent:
            node = None if is_elsewhere else directory.node(name)
            return Absent() if node is None or node.coordinate is None else [place_shape(node, node.coordinate)]

        watches, key = (PLACES, *node_watches(self._view.catalog, name)), ("place", name, is_elsewhere)
        return Listing(Scope.NODE_READ, watches, key, build, Absent(), shows_places=True), options


def _places(nodes: Iterable[CatalogNode]) -> JsonList:
    return JsonList(place_shape(node, node.coordinate) for node in nodes if node.coordinate is not None)
