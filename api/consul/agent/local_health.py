"""The health of this node's services as one word and an HTTP status, for load balancers and scripts.

A service's health is the worst status among its own checks and the node's, in the order of `Severity`. A service
without checks is passing. A lookup by name reports the worst of the matching services.
"""

from collections.abc import Collection, Iterable
from enum import IntEnum
from http import HTTPStatus
from typing import Any, Final

from shoal.api.consul.answers import ConsulLocalHealth, LocalHealthList
from shoal.api.consul.handlers import failed, is_pretty
from shoal.api.consul.request import path_parameter
from shoal.api.consul.serialize import local_check_shape, service_shape
from shoal.api.facade.catalog import redact_checks
from shoal.api.facade.service_health import NodeChecks, limit_repeats
from shoal.api.facade.tokens import Scope
from shoal.api.http.encoding import JsonList, JsonObject, write_json
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.request import Request
from shoal.api.http.responses import JSON_TYPE, Response
from shoal.api.openapi.parameters import HEALTH_FORMAT, PRETTY
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import Service
from shoal.protocol.escape import escape

REASON_HEADER: Final = "X-Consul-Reason"
PLAIN_TYPE: Final = "text/plain"
"""Consul omits the charset on these routes."""
SERVICE_ID_MISSING: Final = "Bad request: Missing serviceID"
SERVICE_NAME_MISSING: Final = "Bad request: Missing service Name"
REASON_LENGTH_MAX: Final = 256
"""Characters of an ID or name that the reason header quotes."""


class Severity(IntEnum):
    """The health of a service. Larger is worse."""

    PASSING = 0
    WARNING = 1
    CRITICAL = 2
    MAINTENANCE = 3

    @property
    def text(self) -> str:
        """Consul's word for it."""
        return self.name.lower()


STATUSES: Final = {
    Severity.PASSING: HTTPStatus.OK,
    Severity.WARNING: HTTPStatus.TOO_MANY_REQUESTS,
    Severity.CRITICAL: HTTPStatus.SERVICE_UNAVAILABLE,
    Severity.MAINTENANCE: HTTPStatus.SERVICE_UNAVAILABLE,
}


def aggregate(checks: Iterable[Check]) -> Severity:
    """Return the worst severity among the checks; passing if there are none."""
    return max(
        (Severity.MAINTENANCE if check.is_maintenance else Severity[check.status.name] for check in checks),
        default=Severity.PASSING,
    )


class LocalHealthRoutes(Handlers):
    """/v1/agent/health."""

    @operation(
        Scope.SERVICE_READ, HEALTH_FORMAT, PRETTY, answer=ConsulLocalHealth, also=(404, 429, 503), is_discovery=True
    )
    def by_id(self, request: Request, service_id: str) -> Steps[Response]:
        """Show a local service and its health. Returns 404 if no service has this exact ID."""
        if not path_parameter(service_id, request):
            raise failed(SERVICE_ID_MISSING)
        service = self._facade.services.service(service_id)
        if service is None:
            reason = f"ServiceId {_truncate(service_id)} not found"
            unknown = ConsulLocalHealth(AggregatedStatus=Severity.CRITICAL.text, Service=None, Checks=None)
            # Consul sends JSON even if text was requested, but only on this route
            return _respond(request, HTTPStatus.NOT_FOUND, reason, reason if _wants_text(request) else unknown)
        health = _Health(self._facade.catalog.local_checks().values(), request.is_redacted)
        severity = health.severity(service)
        return _respond(
            request, STATUSES[severity], severity.text, None if _wants_text(request) else health.shape(service)
        )

    @operation(
        Scope.SERVICE_READ, HEALTH_FORMAT, PRETTY, answer=LocalHealthList, also=(404, 429, 503), is_discovery=True
    )
    def by_name(self, request: Request, name: str) -> Steps[Response]:
        """List the local services with this name and their health. The HTTP status reflects the least healthy one."""
        if not path_parameter(name, request):
            raise failed(SERVICE_NAME_MISSING)
        services = self._facade.services.services()
        named = [services[id] for id in sorted(services) if services[id].name == name]
        if not named:
            reason = f"ServiceName {_truncate(name)} Not Found"
            return (yield from _respond(request, HTTPStatus.NOT_FOUND, reason, None if _wants_text(request) else []))
        health = _Health(self._facade.catalog.local_checks().values(), request.is_redacted)
        worst = max(map(health.severity, named))
        yield from limit_repeats([health.checks] * len(named))
        shapes = None if _wants_text(request) else JsonList(map(health.shape, named))
        return (yield from _respond(request, STATUSES[worst], worst.text, shapes))


class _Health:
    """A snapshot of this node's checks, grouped once for all its services."""

    def __init__(self, checks: Collection[ListedCheck], is_redacted: bool) -> None:
        self._is_redacted = is_redacted
        self._order = {listed.check.id: position for position, listed in enumerate(checks)}
        self.checks = NodeChecks(checks)
        self._of_node = aggregate(listed.check for listed in self.checks.of_node)

    def severity(self, service: Service) -> Severity:
        """Return the worst of a service's own checks and the node's."""
        return max(self._of_node, aggregate(listed.check for listed in self.checks.of_service(service)))

    def shape(self, service: Service) -> JsonObject:
        """Return a service with its severity and its checks, in registration order."""
        checks = self.checks.of_service(service) + self.checks.of_node
        checks.sort(key=lambda listed: self._order[listed.check.id])
        return JsonObject.of(
            ConsulLocalHealth,
            AggregatedStatus=self.severity(service).text,
            Service=service_shape(service),
            Checks=JsonList(map(local_check_shape, redact_checks(checks, self._is_redacted))),
        )


def _wants_text(request: Request) -> bool:
    """Return whether the client wants just the status word."""
    return request.headers().get("Accept", "").startswith(PLAIN_TYPE) or request.query().first("format") == "text"


def _respond(request: Request, status: HTTPStatus, reason: str, value: Any) -> Steps[Response]:
    """Send `value` as JSON, or the reason as text if `value` is None."""
    if value is None:
        body, content_type = reason.encode(), PLAIN_TYPE
    else:
        body, content_type = (yield from write_json(value, is_pretty(request.query()))), JSON_TYPE
    header = reason.encode("ascii", "replace").decode()
    return Response(body, status, content_type, ((REASON_HEADER, header),))


def _truncate(text: str) -> str:
    return escape(text[:REASON_LENGTH_MAX])
