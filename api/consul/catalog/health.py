"""The health routes: checks, and services with their checks. All can wait for a change."""

from typing import Final

from shoal.api.consul.answers import Checks, HealthEntries
from shoal.api.consul.catalog.listing import Lister, Listing, Plan
from shoal.api.consul.catalog.query import Directory, choice_watches, node_watches, service_watches
from shoal.api.consul.filters import CHECK, ENTRY
from shoal.api.consul.messages import NODE_NAME_MISSING, STATE_MISSING
from shoal.api.consul.query_options import read_options
from shoal.api.consul.routes import check_readable
from shoal.api.consul.serialize import check_shape, entry_shape
from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.encoding import JsonList
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Query, Request, parse_bool
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import CACHED, LISTING, PASSING, PEER, SERVICE_TAG
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.registration import OWN_SERVICE, SERVICE_NAME_MISSING
from shoal.protocol.error import InvalidRequest
from shoal.scheduler import Steps, gather

ANY_STATE: Final = "any"


def add_health_routes(app: HttpApp, view: Facade, lister: Lister) -> None:
    """Add what is under /v1/health."""
    health = HealthRoutes(view)
    app.add_routes(
        (
            ("/v1/health/node/<rest:name>", GET, lister.read(health.node)),
            ("/v1/health/checks/<rest:name>", GET, lister.read(health.checks)),
            ("/v1/health/service/<rest:name>", GET, lister.read(health.service)),
            ("/v1/health/state/<rest:state>", GET, lister.read(health.state)),
        )
    )


class HealthRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade) -> None:
        self._view = view

    @operation(Scope.SERVICE_READ, *LISTING, answer=Checks)
    def node(self, request: Request, name: str) -> Plan:
        """List a node's checks."""
        options = read_options(self._view.catalog, CHECK, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(NODE_NAME_MISSING)

        def build(directory: Directory) -> JsonList:
            node = directory.node(name)
            return JsonList(map(check_shape, () if node is None else directory.checks_of(node)), options.keep)

        watches = node_watches(self._view.catalog, name)
        listing = Listing(Scope.SERVICE_READ, watches, ("health node", name), build, [], shows_checks=True)
        return listing, options

    @operation(Scope.SERVICE_READ, *LISTING, answer=Checks)
    def checks(self, request: Request, name: str) -> Plan:
        """List a service's checks."""
        options = read_options(self._view.catalog, CHECK, request.query())
        if not check_readable(name, request):
            raise InvalidRequest(SERVICE_NAME_MISSING)

        def build(directory: Directory) -> Steps[JsonList]:
            return JsonList(map(check_shape, (yield from directory.service_checks(name))), options.keep)

        watches = (TopicWatch("checks", name), *choice_watches(options))
        listing = Listing(Scope.SERVICE_READ, watches, ("health checks", name.lower()), build, [], shows_checks=True)
        return listing, options

    @operation(Scope.SERVICE_READ, *LISTING, answer=Checks)
    def state(self, request: Request, state: str) -> Plan:
        """List the checks that have a given status, or all checks for `any`."""
        options = read_options(self._view.catalog, CHECK, request.query())
        if not check_readable(state, request):
            raise InvalidRequest(STATE_MISSING)

        def build(directory: Directory) -> Steps[JsonList]:
            found = yield from directory.checks(lambda listed: state in (ANY_STATE, listed.check.status.value))
            return JsonList(map(check_shape, found), options.keep)

        watches = (TopicWatch("checks"), *choice_watches(options))
        listing = Listing(Scope.SERVICE_READ, watches, ("health state", state), build, [], shows_checks=True)
        return listing, options

    @operation(Scope.SERVICE_READ, PASSING, SERVICE_TAG, PEER, CACHED, *LISTING, answer=HealthEntries)
    def service(self, request: Request, name: str) -> Plan:
        """List a service's instances, each with its node, service checks and node checks."""
        options = read_options(self._view.catalog, ENTRY, request.query())
        is_passing = _read_passing(options.query)
        if not check_readable(name, request):
            raise InvalidRequest(SERVICE_NAME_MISSING)

        is_elsewhere = bool(options.query.first("peer"))  # services of another cluster: none is peered with here

        def build(directory: Directory) -> Steps[JsonList]:
            instances = [] if is_elsewhere else (yield from directory.instances(name, with_checks=True))
            if is_passing:
                instances = yield from gather(instances, lambda one: one.status is CheckStatus.PASSING)
            return JsonList(map(entry_shape, instances), options.keep)

        key = ("health service", name.lower(), tuple(options.query.every("tag")), is_passing, is_elsewhere)
        # every node offers `consul`, so any node's checks may show beside it
        watches = (*service_watches(name), *((TopicWatch("checks"),) if name.lower() == OWN_SERVICE else ()))
        listing = Listing(Scope.SERVICE_READ, watches, key, build, [], may_be_cached=True, shows_checks=True)
        return listing, options


def _read_passing(query: Query) -> bool:
    text = query.first("passing")
    if not text:  # given without a value it is true
        return text is not None
    try:
        return parse_bool(text)
    except ValueError:
        raise InvalidRequest("Invalid value for ?passing") from None
