"""The routes of a service mesh: Shoal has none, so its lists are empty and its writes are refused."""

from typing import Any, Final

from shoal.api.consul.answers import Empty
from shoal.api.consul.catalog.listing import Lister, Listing, Plan
from shoal.api.consul.catalog.query import Directory, service_watches
from shoal.api.consul.filters import ENTRY, INSTANCE
from shoal.api.consul.messages import failed
from shoal.api.consul.query_options import read_options
from shoal.api.consul.routes import GET_PUT, check_readable
from shoal.api.facade import Facade
from shoal.api.facade.tokens import Scope
from shoal.api.filter.schema import Schema
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import CACHED, CHOICE, LISTING
from shoal.protocol.catalog.registration import SERVICE_NAME_MISSING
from shoal.protocol.error import InvalidRequest

CONNECT_OFF: Final = "Connect must be enabled in order to use this endpoint"
OFF: Final = (
    ("/v1/agent/connect/ca/roots", GET),
    ("/v1/agent/connect/ca/leaf/<rest:name>", GET),
    ("/v1/agent/connect/authorize", ("POST",)),
    ("/v1/connect/ca/roots", GET),
    ("/v1/connect/ca/configuration", GET_PUT),
    ("/v1/discovery-chain/<rest:name>", ("GET", "POST")),
)
"""A Consul's refusal while the mesh is disabled; intentions can be read all the same."""


def add_mesh_routes(app: HttpApp, view: Facade, lister: Lister) -> None:
    """Add the lists of services, instances and gateways in a mesh: empty, but with all headers of a list.

    What would run the mesh is refused, as by a Consul that has it disabled.
    """
    mesh = MeshRoutes(view)
    app.add_routes([(rule, methods, refuse_mesh) for rule, methods in OFF])
    app.add_routes(
        (
            ("/v1/health/connect/<rest:name>", GET, lister.read(mesh.list_no_entry)),
            ("/v1/health/ingress/<rest:name>", GET, lister.read(mesh.list_no_entry)),
            ("/v1/catalog/connect/<rest:name>", GET, lister.read(mesh.list_no_instance)),
            ("/v1/catalog/gateway-services/<rest:name>", GET, lister.read(mesh.list_no_gateway)),
        )
    )


@operation(status=500)
async def refuse_mesh(_request: Request, *_parts: str) -> Response:
    """Not supported: Shoal has no service mesh.

    Raises:
        Problem: 500, always.
    """
    raise failed(CONNECT_OFF)


class MeshRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade) -> None:
        self._view = view

    @operation(Scope.SERVICE_READ, CACHED, *LISTING, answer=Empty)
    def list_no_entry(self, request: Request, name: str) -> Plan:
        """Return an empty list, as for a service without instances. Blocking queries still wait."""
        return self._list_nothing(request, name, ENTRY)

    @operation(Scope.SERVICE_READ, CACHED, *LISTING, answer=Empty)
    def list_no_instance(self, request: Request, name: str) -> Plan:
        """Return an empty list; Shoal has no service mesh."""
        return self._list_nothing(request, name, INSTANCE)

    @operation(Scope.SERVICE_READ, *CHOICE, answer=Empty)
    def list_no_gateway(self, request: Request, name: str) -> Plan:
        """Return an empty list; Shoal has no gateways. This route takes no filter."""
        return self._list_nothing(request, name, None)

    def _list_nothing(self, request: Request, name: str, schema: Schema | None) -> Plan:
        options = read_options(self._view.catalog, schema, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(SERVICE_NAME_MISSING)
        may_be_cached = schema is not None
        listing = Listing(Scope.SERVICE_READ, service_watches(name), ("mesh",), _nothing, [], may_be_cached)
        return listing, options


def _nothing(directory: Directory) -> list[dict[str, Any]]:
    del directory
    return []
