"""The status routes. Shoal has no leader, so the oldest alive member of a datacenter stands in for one.

A dial-only member is neither a leader nor a peer, because clients dial those.
"""

from shoal.api.consul.answers import Texts
from shoal.api.consul.handlers import json_response
from shoal.api.consul.query_options import read_datacenter
from shoal.api.http.blocking import require_sync
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Remote, operation
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.openapi.parameters import DC, PRETTY


class StatusRoutes(Handlers):
    """/v1/status."""

    @operation(None, DC, PRETTY, answer=str, remote=Remote.REDACTED)
    def leader(self, request: Request) -> Response:
        """Return the gossip address of the oldest alive member of a datacenter; empty if the node has not synced."""
        query = request.query()
        catalog = self._facade.catalog
        require_sync(request, catalog)
        datacenter = read_datacenter(catalog, query)
        leader = "" if catalog.completeness.is_partial_in(datacenter) else catalog.leader(datacenter)
        if leader and request.is_redacted:  # probes only test for a leader, and this node's address is public
            leader = str(self._facade.members.local().address)
        return json_response(request, leader)

    @operation(None, DC, PRETTY, answer=Texts, remote=Remote.REJECTED)
    def peers(self, request: Request) -> Response:
        """List the gossip addresses of the alive members in a datacenter, except the dial-only ones."""
        query = request.query()
        require_sync(request, self._facade.catalog)
        datacenter = read_datacenter(self._facade.catalog, query)
        return json_response(request, list(self._facade.catalog.alive_addresses(datacenter)))
