"""Maintenance mode for the node and its services. As in Consul, the arguments are validated before the token."""

import trio

from shoal.api.consul.handlers import Handlers
from shoal.api.consul.request import path_parameter
from shoal.api.facade.tokens import Scope
from shoal.api.http.operation import operation
from shoal.api.http.request import Query, Request, parse_bool
from shoal.api.http.responses import Problem, Response, empty_response
from shoal.api.openapi.parameters import ENABLE, REASON
from shoal.protocol.catalog.service import NoSuchService
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest


class MaintenanceRoutes(Handlers):
    """/v1/agent/maintenance and /v1/agent/service/maintenance."""

    @operation(Scope.AGENT_WRITE, ENABLE, REASON)
    async def set_node(self, request: Request) -> Response:
        """Turn maintenance mode on or off for this node."""
        query = request.query()
        is_enabled = _read_enable(query)
        token_id = self._access.require(Scope.AGENT_WRITE, request)
        return await self._set(None, is_enabled, query, token_id)

    @operation(Scope.SERVICE_WRITE, ENABLE, REASON)
    async def set_service(self, request: Request, service_id: str) -> Response:
        """Turn maintenance mode on or off for a service. Returns 404 if it does not exist."""
        path_parameter(service_id, request, "Missing service ID")
        query = request.query()
        is_enabled = _read_enable(query)
        token_id = self._access.require(Scope.SERVICE_WRITE, request)
        try:
            return await self._set(service_id, is_enabled, query, token_id)
        except NoSuchService:
            raise Problem(404, "NOT_FOUND", f"No service registered with ID {quote(service_id)}") from None

    async def _set(self, service_id: str | None, is_enabled: bool, query: Query, token_id: str) -> Response:
        reason = query.text("reason")
        services = self._facade.services
        with trio.CancelScope(shield=True):
            await services.set_maintenance(service_id, enabled=is_enabled, reason=reason, token_id=token_id)
        return empty_response()


def _read_enable(query: Query) -> bool:
    text = query.first("enable")
    if text is None:
        raise InvalidRequest("Missing value for enable")
    try:
        return parse_bool(text)
    except ValueError:
        raise InvalidRequest(f"Invalid value for enable: {quote(text)}") from None
