"""The health of this agent's services, as one word and one status code for load balancers and scripts.

The health of a service is the worst among its checks and the node's: `maintenance`, then critical, warning, passing.
Without a check it is passing. Of several services with one name the worst counts.
"""

from collections.abc import Collection, Iterable
from enum import IntEnum
from http import HTTPStatus
from typing import Any, Final

from shoal.api.consul.answers import ConsulLocalHealth, LocalHealthList
from shoal.api.consul.handlers import Handlers, failed, is_pretty
from shoal.api.consul.request import path_parameter
from shoal.api.consul.serialize import local_check_shape, service_shape
from shoal.api.facade.service_health import NodeChecks, limit_repeats
from shoal.api.facade.tokens import Scope
from shoal.api.http.encoding import JsonList, JsonObject, write_json
from shoal.api.http.request import Request
from shoal.api.http.responses import JSON_TYPE, Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import HEALTH_FORMAT, PRETTY
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import Service
from shoal.protocol.escape import escape
from shoal.scheduler import Steps

REASON_HEADER: Final = "X-Consul-Reason"
PLAIN_TYPE: Final = "text/plain"
"""Without a charset, as a Consul has it here."""
SERVICE_ID_ABSENT: Final = "Bad request: Missing serviceID"
SERVICE_NAME_ABSENT: Final = "Bad request: Missing service Name"
REASON_LENGTH_MAX: Final = 256
"""Of the id or name that a header quotes."""


class Severity(IntEnum):
    """The health of a service; the worse, the larger."""

    PASSING = 0
    WARNING = 1
    CRITICAL = 2
    MAINTENANCE = 3

    @property
    def text(self) -> str:
        """As Consul writes it."""
        return self.name.lower()


STATUSES: Final = {
    Severity.PASSING: HTTPStatus.OK,
    Severity.WARNING: HTTPStatus.TOO_MANY_REQUESTS,
    Severity.CRITICAL: HTTPStatus.SERVICE_UNAVAILABLE,
    Severity.MAINTENANCE: HTTPStatus.SERVICE_UNAVAILABLE,
}

_VERDICTS: Final = {
    CheckStatus.PASSING: Severity.PASSING,
    CheckStatus.WARNING: Severity.WARNING,
    CheckStatus.CRITICAL: Severity.CRITICAL,
}


def aggregate(checks: Iterable[Check]) -> Severity:
    """Return the worst of some checks; of none: passing."""
    return max(
        (Severity.MAINTENANCE if check.is_maintenance else _VERDICTS[check.status] for check in checks),
        default=Severity.PASSING,
    )


class LocalHealthRoutes(Handlers):
    """/v1/agent/health."""

    @operation(Scope.SERVICE_READ, HEALTH_FORMAT, PRETTY, answer=ConsulLocalHealth, also=(404, 429, 503))
    def by_id(self, request: Request, service_id: str) -> Steps[Response]:
        """Show a local service and its health. Returns 404 if no service has this exact ID."""
        self._access.require(Scope.SERVICE_READ, request)
        if not path_parameter(service_id, request):
            raise failed(SERVICE_ID_ABSENT)
        service = self._view.services.service(service_id)
        if service is None:
            reason = f"ServiceId {_cut(service_id)} not found"
            unknown = ConsulLocalHealth(AggregatedStatus=Severity.CRITICAL.text, Service=None, Checks=None)
            # as text too it is JSON here, and plain below, as in Consul
            return _answer(request, HTTPStatus.NOT_FOUND, reason, reason if _wants_text(request) else unknown)
        health = _Health(self._view.catalog.local_checks().values())
        verdict = health.verdict(service)
        return _answer(
            request, STATUSES[verdict], verdict.text, None if _wants_text(request) else health.shape(service)
        )

    @operation(Scope.SERVICE_READ, HEALTH_FORMAT, PRETTY, answer=LocalHealthList, also=(404, 429, 503))
    def by_name(self, request: Request, name: str) -> Steps[Response]:
        """List the local services with this name and their health. The HTTP status reflects the least healthy one."""
        self._access.require(Scope.SERVICE_READ, request)
        if not path_parameter(name, request):
            raise failed(SERVICE_NAME_ABSENT)
        services = self._view.services.services()
        named = [services[id] for id in sorted(services) if services[id].name == name]
        if not named:
            reason = f"ServiceName {_cut(name)} Not Found"
            return (yield from _answer(request, HTTPStatus.NOT_FOUND, reason, None if _wants_text(request) else []))
        health = _Health(self._view.catalog.local_checks().values())
        worst = max(map(health.verdict, named))
        yield from limit_repeats([health.checks] * len(named))
        shapes = None if _wants_text(request) else JsonList(map(health.shape, named))
        return (yield from _answer(request, STATUSES[worst], worst.text, shapes))


class _Health:
    """The checks of this node at one moment, read once for all its services."""

    def __init__(self, checks: Collection[ListedCheck]) -> None:
        self._places = {listed.check.id: place for place, listed in enumerate(checks)}
        self.checks = NodeChecks(checks)
        self._of_node = aggregate(listed.check for listed in self.checks.of_node)

    def verdict(self, service: Service) -> Severity:
        """Return the worst of a service's own checks and the node's."""
        return max(self._of_node, aggregate(listed.check for listed in self.checks.of_service(service)))

    def shape(self, service: Service) -> JsonObject:
        """Return a service with its verdict and its checks, in the order of their registration."""
        checks = self.checks.of_service(service) + self.checks.of_node
        checks.sort(key=lambda listed: self._places[listed.check.id])
        return JsonObject.of(
            ConsulLocalHealth,
            AggregatedStatus=self.verdict(service).text,
            Service=service_shape(service),
            Checks=JsonList(map(local_check_shape, checks)),
        )


def _wants_text(request: Request) -> bool:
    """Return whether only the word is wanted: the Accept header counts before `format`."""
    return request.headers().get("Accept", "").startswith(PLAIN_TYPE) or request.query().first("format") == "text"


def _answer(request: Request, status: HTTPStatus, reason: str, value: Any) -> Steps[Response]:
    """Answer with a value as JSON, or with None the reason as text."""
    if value is None:
        body, content_type = reason.encode(), PLAIN_TYPE
    else:
        body, content_type = (yield from write_json(value, is_pretty(request.query()))), JSON_TYPE
    header = reason.encode("ascii", "replace").decode()
    return Response(body, status, content_type, ((REASON_HEADER, header),))


def _cut(text: str) -> str:
    return escape(text[:REASON_LENGTH_MAX])
