"""The leader and the peers of a Consul: the oldest alive member of a data centre stands for a leader."""

from shoal.api.consul.answers import Texts
from shoal.api.consul.query_options import is_pretty, read_datacenter
from shoal.api.facade import Facade
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import encode_json
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import DC, PRETTY


def add_status_routes(app: HttpApp, view: Facade) -> None:
    """Add /v1/status/leader and /v1/status/peers."""
    status = StatusRoutes(view)
    app.add_routes((("/v1/status/leader", GET, status.leader), ("/v1/status/peers", GET, status.peers)))


class StatusRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade) -> None:
        self._view = view

    @operation(None, DC, PRETTY, answer=str)
    def leader(self, request: Request) -> Response:
        """Return the gossip address of the oldest alive member of a datacenter; empty if the node has not synced."""
        query, catalog = request.query(), self._view.catalog
        require_sync(request, catalog)
        datacenter = read_datacenter(catalog, query)
        return Response(encode_json("" if catalog.sync.is_partial else catalog.leader(datacenter), is_pretty(query)))

    @operation(None, DC, PRETTY, answer=Texts)
    def peers(self, request: Request) -> Response:
        """List the gossip addresses of the alive members in a datacenter."""
        query = request.query()
        require_sync(request, self._view.catalog)
        datacenter = read_datacenter(self._view.catalog, query)
        return Response(encode_json(list(self._view.catalog.alive_addresses(datacenter)), is_pretty(query)))
