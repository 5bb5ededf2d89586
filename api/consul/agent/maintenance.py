"""Maintenance mode for the node and its services. As in Consul, the arguments are validated before the token."""

from shoal.api.consul.request import path_parameter
from shoal.api.facade.tokens import Scope
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request, parse_bool, parse_field
from shoal.api.http.responses import Problem, Response, empty_response
from shoal.api.openapi.parameters import ENABLE, REASON
from shoal.protocol.catalog.service import NoSuchService
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest


def _read_enable(request: Request, service_id: str | None = None) -> bool:
    if service_id is not None:
        path_parameter(service_id, request, "Missing service ID")
    text = request.query().first("enable")
    if text is None:
        raise InvalidRequest("Missing value for enable")
    return parse_field("enable", parse_bool, text, f"Invalid value for enable: {quote(text)}")


class MaintenanceRoutes(Handlers):
    """/v1/agent/maintenance and /v1/agent/service/maintenance."""

    @operation(Scope.AGENT_WRITE, ENABLE, REASON, validate=_read_enable)
    async def set_node(self, request: Request) -> Response:
        """Turn maintenance mode on or off for this node."""
        return await self._set(request, None)

    @operation(Scope.SERVICE_WRITE, ENABLE, REASON, validate=_read_enable)
    async def set_service(self, request: Request, service_id: str) -> Response:
        """Turn maintenance mode on or off for a service. Returns 404 if it does not exist."""
        try:
            return await self._set(request, service_id)
        except NoSuchService:
            raise Problem(404, "NOT_FOUND", f"No service registered with ID {quote(service_id)}") from None

    async def _set(self, request: Request, service_id: str | None) -> Response:
        is_enabled = _read_enable(request)
        reason = request.query().text("reason")
        services = self._facade.services
        await services.set_maintenance(service_id, enabled=is_enabled, reason=reason, token_id=request.token_id)
        return empty_response()
