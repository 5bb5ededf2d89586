"""The leader and the peers of a Consul: the oldest alive member of a data centre stands for a leader."""

from quart_trio import QuartTrio

from shoal.api.consul.answers import Texts
from shoal.api.consul.query_options import is_pretty, read_datacenter
from shoal.api.consul.routes import add_reads
from shoal.api.facade.node import NodeView
from shoal.api.http.blocking import require_sync
from shoal.api.http.fast_path import FastPath, RawRequest
from shoal.api.http.responses import RawResponse, encode_json
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import DC, PRETTY


def add_status_routes(app: QuartTrio, view: NodeView, fast_path: FastPath) -> None:
    """Add /v1/status/leader and /v1/status/peers."""
    status = StatusRoutes(view)
    add_reads(app, fast_path, (("/v1/status/leader", status.leader), ("/v1/status/peers", status.peers)))


class StatusRoutes:
    """Handlers over one node."""

    def __init__(self, view: NodeView) -> None:
        self._view = view

    @operation(None, DC, PRETTY, answer=str)
    def leader(self, request: RawRequest) -> RawResponse:
        """Return the gossip address of the oldest alive member of a datacenter; empty if the node has not synced."""
        query, catalog = request.query(), self._view.catalog
        require_sync(request, catalog)
        datacenter = read_datacenter(catalog, query)
        return RawResponse(encode_json("" if catalog.sync.is_partial else catalog.leader(datacenter), is_pretty(query)))

    @operation(None, DC, PRETTY, answer=Texts)
    def peers(self, request: RawRequest) -> RawResponse:
        """List the gossip addresses of the alive members in a datacenter."""
        query = request.query()
        require_sync(request, self._view.catalog)
        datacenter = read_datacenter(self._view.catalog, query)
        return RawResponse(encode_json(list(self._view.catalog.alive_addresses(datacenter)), is_pretty(query)))
