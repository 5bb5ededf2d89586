"""The route table of the Consul dialect, and its responses to requests that match no route."""

from collections.abc import Iterable, Sequence
from typing import Final

from quart import Blueprint
from werkzeug.exceptions import MethodNotAllowed
from werkzeug.routing import BaseConverter

from shoal.api.consul.agent.agent import AgentRoutes
from shoal.api.consul.agent.check import CheckRoutes
from shoal.api.consul.agent.host import HostRoutes
from shoal.api.consul.agent.local_health import LocalHealthRoutes
from shoal.api.consul.agent.maintenance import MaintenanceRoutes
from shoal.api.consul.agent.service import ServiceRoutes
from shoal.api.consul.catalog.catalog import CatalogRoutes
from shoal.api.consul.catalog.coordinate import CoordinateRoutes
from shoal.api.consul.catalog.external import ExternalRoutes
from shoal.api.consul.catalog.health import HealthRoutes
from shoal.api.consul.catalog.listing import Lister
from shoal.api.consul.catalog.query import QueryRoutes
from shoal.api.consul.catalog.status import StatusRoutes
from shoal.api.consul.event import EventRoutes
from shoal.api.consul.request import check_request
from shoal.api.consul.stubs import Stubs
from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.http.auth import Access
from shoal.api.http.not_found import UnknownPaths
from shoal.api.http.pipeline import GET, PUT, RequestCounter, Route
from shoal.api.http.quart_app import current_request, make_blueprint
from shoal.api.http.request import Request
from shoal.api.http.responses import TEXT_TYPE, Response, is_native

GET_PUT: Final = ("GET", "PUT")
"""For writes: Consul 0.7 accepted any method and later versions only PUT. Clients of both are in use."""


class Rest(BaseConverter):
    """The rest of a path. An ID may be empty, begin with a slash or contain any character."""

    regex = "(?s:.*)"
    part_isolating = False
    weight = 300


class RestOfService(Rest):
    """A service ID, unless the path is another route's. That route must reject a wrong method itself."""

    regex = r"(?s:(?!register\Z|(?:deregister|maintenance)(?:/|\Z)).*)"


class RestOfIntentions(Rest):
    """An intention ID, unless the path is another route's."""

    regex = r"(?s:(?!(?:match|check)\Z).*)"
    part_isolating = False  # werkzeug resets it for a regex without a slash


class RestOfQuery(Rest):
    """A prepared query's ID, unless the path is another route's."""

    regex = r"(?s:(?!.*/(?:execute|explain)\Z).*)"


CONVERTERS: Final = {
    "rest": Rest,
    "rest_of_service": RestOfService,
    "rest_of_intentions": RestOfIntentions,
    "rest_of_query": RestOfQuery,
}


def consul_blueprint(facade: Facade, access: Access, counter: RequestCounter) -> Blueprint:
    """Return the dialect's routes, with its validation hook. The app must have the `CONVERTERS`."""
    agent = AgentRoutes(facade, access, counter)
    maintenance = MaintenanceRoutes(facade, access)
    services = ServiceRoutes(facade, access)
    checks = CheckRoutes(facade, access)
    catalog = CatalogRoutes(facade, access)
    external = ExternalRoutes(facade, access)
    health = HealthRoutes(facade, access)
    local_health = LocalHealthRoutes(facade, access)
    coordinates = CoordinateRoutes(facade, access)
    status = StatusRoutes(facade, access)
    events = EventRoutes(facade, access)
    blocking = Lister(facade, access).handler
    routes: tuple[Route, ...] = (
        ("/", ("GET", "HEAD", "OPTIONS", "PUT", "POST", "DELETE"), agent.root),
        ("/v1/agent/self", GET, agent.self),
        ("/v1/agent/host", GET, HostRoutes(facade, access).show),
        ("/v1/agent/members", GET, agent.members),
        ("/v1/agent/metrics", GET, agent.metrics),
        ("/v1/agent/monitor", GET, agent.monitor),
        ("/v1/agent/join/<rest:address>", GET_PUT, agent.join),
        ("/v1/agent/force-leave/<rest:node>", GET_PUT, agent.force_leave),
        ("/v1/agent/leave", PUT, agent.leave),
        ("/v1/agent/reload", PUT, agent.reload),
        ("/v1/agent/token/<rest:kind>", PUT, agent.set_token),
        ("/v1/agent/maintenance", PUT, maintenance.set_node),
        ("/v1/agent/services", GET, services.list),
        ("/v1/agent/service/<rest_of_service:service_id>", GET, services.show),
        ("/v1/agent/service/register", PUT, services.register),
        ("/v1/agent/service/deregister/<rest:service_id>", GET_PUT, services.deregister),
        ("/v1/agent/service/maintenance/<rest:service_id>", PUT, maintenance.set_service),
        ("/v1/agent/checks", GET, checks.list),
        ("/v1/agent/check/register", PUT, checks.register),
        ("/v1/agent/check/deregister/<rest:check_id>", GET_PUT, checks.deregister),
        ("/v1/agent/check/pass/<rest:check_id>", GET_PUT, checks.set_passing),
        ("/v1/agent/check/warn/<rest:check_id>", GET_PUT, checks.set_warning),
        ("/v1/agent/check/fail/<rest:check_id>", GET_PUT, checks.set_critical),
        ("/v1/agent/check/update/<rest:check_id>", PUT, checks.update),
        ("/v1/agent/health/service/id/<rest:service_id>", GET, local_health.by_id),
        ("/v1/agent/health/service/name/<rest:name>", GET, local_health.by_name),
        ("/v1/catalog/datacenters", GET, catalog.datacenters),
        ("/v1/catalog/nodes", GET, blocking(catalog.nodes)),
        ("/v1/catalog/services", GET, blocking(catalog.services)),
        ("/v1/catalog/service/<rest:name>", GET, blocking(catalog.service)),
        ("/v1/catalog/node/<rest:name>", GET, blocking(catalog.node)),
        ("/v1/catalog/node-services/<rest:name>", GET, blocking(catalog.node_services)),
        ("/v1/catalog/register", PUT, external.register),
        ("/v1/catalog/deregister", PUT, external.deregister),
        ("/v1/health/node/<rest:name>", GET, blocking(health.node)),
        ("/v1/health/checks/<rest:name>", GET, blocking(health.checks)),
        ("/v1/health/service/<rest:name>", GET, blocking(health.service)),
        ("/v1/health/state/<rest:state>", GET, blocking(health.state)),
        ("/v1/query/<rest:name>/execute", GET, QueryRoutes(facade, access).execute),
        ("/v1/query/<rest:name>/explain", GET, QueryRoutes(facade, access).explain),
        ("/v1/coordinate/datacenters", GET, coordinates.datacenters),
        ("/v1/coordinate/nodes", GET, blocking(coordinates.nodes)),
        ("/v1/coordinate/node/<rest:name>", GET, blocking(coordinates.node)),
        ("/v1/coordinate/update", PUT, external.set_coordinate),
        ("/v1/event/fire/<rest:name>", PUT, events.fire),
        ("/v1/event/list", GET, events.list),
        ("/v1/status/leader", GET, status.leader),
        ("/v1/status/peers", GET, status.peers),
        *Stubs(facade, access).routes(),
    )
    blueprint = make_blueprint("consul", routes, access)

    @blueprint.before_app_request
    async def check_options() -> None:
        """Apply Consul's validation to any path that has a route, whatever the method."""
        request = current_request()
        request.override = services.find_shadowed(request.parsed)
        if request.override or request.url_rule or isinstance(request.routing_exception, MethodNotAllowed):
            check_request(request.parsed)

    return blueprint


class ConsulUnmatched:
    """Responds like Consul if no route matches: 405 with the methods, 301 to a prefix, or 404 with an index.

    Consul's 404 has no body. This one points to the right route, because the `consul` CLI prints the body.
    """

    def __init__(self, rules: Iterable[str], facade: Facade, unknown_paths: UnknownPaths) -> None:
        """`rules` are the Werkzeug patterns of the listener's routes."""
        self._facade = facade
        self._unknown_paths = unknown_paths
        self._prefixes = frozenset(rule.partition("<")[0] for rule in rules if "/<rest" in rule)

    def respond(self, request: Request, allowed: Sequence[str]) -> Response:
        """Respond to a request without a route; `allowed` are the methods that its path has."""
        if is_native(request.path):
            return self._unknown_paths.respond(request, allowed)
        if allowed:
            allow = (("Allow", ",".join(dict.fromkeys(("OPTIONS", *allowed)))),)
            if request.method == "OPTIONS":
                return Response(b"", 200, TEXT_TYPE, allow)
            return Response(f"method {request.method} not allowed".encode(), 405, TEXT_TYPE, allow)
        if request.path + "/" in self._prefixes:
            body = self._unknown_paths.explain_other(request.path).encode()  # for Nomad's clients, which do not follow
            return Response(body, 301, TEXT_TYPE, (("Location", request.with_query(f"{request.path}/")),))
        # clients read the index of every 404, and fail without it
        index = str(max(1, self._facade.catalog.index(TopicWatch("nodes"))))
        message = self._unknown_paths.explain(request.path).encode(errors="replace")
        return Response(message, 404, TEXT_TYPE, (("X-Consul-Index", index),))
