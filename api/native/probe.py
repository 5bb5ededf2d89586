"""Liveness and readiness probes, and the Prometheus endpoint."""

from functools import partial

from quart import Blueprint

from shoal.api.facade import Facade
from shoal.api.facade.facade import Health
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.cache import RecentResponse
from shoal.api.http.encoding import encode_json
from shoal.api.http.operation import Remote, operation
from shoal.api.http.pipeline import GET_HEAD, RequestCounter
from shoal.api.http.quart_app import make_blueprint
from shoal.api.http.request import Request
from shoal.api.http.responses import TEXT_TYPE, Response
from shoal.api.metrics.prometheus import exposition_answer, write_gauges
from shoal.api.metrics.telemetry import metrics_version
from shoal.api.native.answers import HealthAnswer
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.scheduler import Steps


def probes_blueprint(facade: Facade, access: Access, counter: RequestCounter) -> Blueprint:
    """Return /livez, /readyz and /metrics."""

    @operation(None, PRETTY, answer=HealthAnswer, also=(503,))
    def livez(request: Request) -> Response:
        """Liveness probe: return 200 while the gossip engine is running."""
        return _health_answer(facade.live(), "NOT_LIVE", request)

    @operation(None, PRETTY, answer=HealthAnswer, also=(503,), remote=Remote.REDACTED)
    def readyz(request: Request) -> Response:
        """Readiness probe: 200 if the node has joined, serves its catalog, can write to disk and is not leaving."""
        health = facade.health()
        return _health_answer(health.redacted() if request.is_redacted else health, "NOT_READY", request)

    recent = RecentResponse(partial(metrics_version, facade), partial(exposition_answer, facade, counter))

    @operation(Scope.NODE_READ, answer=str, content_type=TEXT_TYPE)
    def metrics(request: Request) -> Steps[Response]:
        """Return all metrics in Prometheus text format, or in OpenMetrics format if the client prefers it.

        The instance counts of services are included only with the `service:read` scope.
        """
        wants_openmetrics = "application/openmetrics-text" in request.headers().get("Accept", "")
        with_services = access.allows(request, Scope.SERVICE_READ)
        gauges = yield from facade.catalog_metrics.measure(with_services=with_services)
        text = yield from write_gauges(gauges)
        own = recent.response(wants_openmetrics)
        return Response(text + own.body, own.status, own.content_type, own.extra)

    routes = (("/livez", GET_HEAD, livez), ("/readyz", GET_HEAD, readyz), ("/metrics", GET_HEAD, metrics))
    return make_blueprint("probes", routes, access)


def _health_answer(health: Health, code: str, request: Request) -> Response:
    answer: HealthAnswer = {"ok": health.ok}
    if not health.ok:
        answer["error"] = health.reason
        answer["code"] = code
    if health.warnings:
        answer["warnings"] = health.warnings
    return Response(encode_json(answer, request.query().is_pretty), 200 if health.ok else 503)
