"""The routes of Consul features that Shoal does not have, in one table.

Reads respond like a Consul server whose stores are empty, and blocking queries still wait: fabio, consul-template and
`consul watch` poll keys forever and would otherwise spin. Writes are rejected with a pointer to the alternative. The
routes that run a service mesh respond like a Consul server with Connect disabled.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final, NoReturn
from uuid import UUID

from shoal.api.consul.answers import ConsulAllowed, Empty, Intentions
from shoal.api.consul.catalog.directory import service_watches
from shoal.api.consul.catalog.listing import Lister, Listing, NotFound, Plan
from shoal.api.consul.filters import ENTRY, INSTANCE, INTENTION
from shoal.api.consul.handlers import NODE_NAME_MISSING, failed, json_response
from shoal.api.consul.query_options import read_block_options, read_options
from shoal.api.consul.request import path_parameter
from shoal.api.facade.tokens import Scope
from shoal.api.filter.schema import Schema
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.pipeline import Handler, Route
from shoal.api.http.request import QueryParameters, Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi import parameters
from shoal.api.openapi.parameters import BLOCKING, CACHED, CHOICE, LISTING
from shoal.protocol.catalog.external import UUID_LENGTH
from shoal.protocol.catalog.registration import SERVICE_NAME_MISSING
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX, quote
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape

CONNECT_OFF: Final = "Connect must be enabled in order to use this endpoint"
NO_KV: Final = (
    "Shoal has no key-value store: put service data in the service's Meta (PUT /v1/agent/service/register), "
    "and node data in the node's tags (PUT /v1/cluster/tags)"
)
NO_TRANSACTIONS: Final = (
    "Shoal has no transactions: register each service and check on its own node's agent, "
    "with PUT /v1/agent/service/register and /v1/agent/check/register"
)
NO_SESSIONS: Final = (
    "Shoal has no sessions or locks: "
    "to track whether a process is alive, register a TTL check with PUT /v1/agent/check/register"
)
NO_QUERIES: Final = (
    "Shoal has no stored prepared queries: "
    "GET /v1/query/<service>/execute and <service>.query.consul fail over between datacenters without one"
)
NO_CONFIG: Final = (
    "Shoal has no central configuration or service mesh: "
    "set each service's Meta and Weights with PUT /v1/agent/service/register"
)
NO_CONFIG_ENTRY: Final = "Shoal has no central configuration, so there is nothing to delete"
NO_INTENTIONS: Final = "Shoal has no service mesh, so it cannot enforce intentions"
NO_POLICIES: Final = (
    "Shoal has no ACL policies or roles: use an admin token to create, list and revoke tokens at /v1/cluster/tokens"
)

CONFIG_KINDS: Final = (
    *("service-defaults", "proxy-defaults", "service-router", "service-splitter", "service-resolver"),
    *("ingress-gateway", "terminating-gateway"),
)
"""The kinds of config entry in Consul 1.8."""
INDEX: Final = {"X-Consul-Index": "1"}
"""Clients read the index of every 404, and fail without it."""

Lookup = Callable[[str, QueryParameters], NotFound | None]
"""Validates a path parameter. It returns None if the result is an empty list."""


class Stubs(Handlers):
    """Builds the handlers of the table, and has those few that a row cannot describe."""

    def routes(self) -> Iterator[Route]:
        """Yield a route for each row. The summaries appear in the API reference."""
        store = self._empty_store
        mesh = self._empty_mesh
        nothing = self._empty_store("Return an empty list.")
        mesh_off = _reject(CONNECT_OFF, 500, "Shoal has no service mesh")
        no_entries = mesh(
            "Return an empty list, as for a service without instances. Blocking queries still wait.", ENTRY
        )
        no_keys = store(
            "Return 404 with an empty body, or an empty list when listing the root's keys.",
            _key,
            (parameters.KEYS, parameters.RECURSE, *BLOCKING),
        )
        no_config_entries = store(
            'Return an empty list for a kind of config entry, or "not found" for a named entry.', _config_entry
        )
        no_intentions = store("Return an empty list. The filter is still validated.", query=LISTING, schema=INTENTION)
        no_gateways = mesh("Return an empty list; Shoal has no gateways. This route takes no filter.", None)
        table: tuple[tuple[str, str, Handler], ...] = (
            ("GET PUT DELETE POST", "acl/<rest:rest>", self.acl),
            ("GET", "kv/<rest:key>", no_keys),
            ("PUT DELETE", "kv/<rest:key>", _reject(NO_KV)),
            ("PUT", "txn", _reject(NO_TRANSACTIONS)),
            ("GET", "session/list", nothing),
            ("GET", "session/node/<rest:node>", store("Return an empty list of sessions.", _sessions_of_node)),
            ("GET", "session/info/<rest:id>", store("Return an empty result, as for an unknown session.", _session)),
            ("PUT", "session/create", _reject(NO_SESSIONS)),
            ("PUT", "session/destroy/<rest:id>", _reject(NO_SESSIONS)),
            ("PUT", "session/renew/<rest:id>", _reject(NO_SESSIONS)),
            ("GET", "query", nothing),
            ("POST", "query", _reject(NO_QUERIES)),
            ("GET", "query/<rest_of_query:id>", self.prepared_query),
            ("PUT DELETE", "query/<rest_of_query:id>", _reject(NO_QUERIES)),
            ("PUT", "config", _reject(NO_CONFIG)),
            ("GET", "config/<rest:entry>", no_config_entries),
            ("DELETE", "config/<rest:entry>", _reject(NO_CONFIG_ENTRY)),
            ("GET", "connect/intentions", no_intentions),
            ("POST", "connect/intentions", _reject(NO_INTENTIONS)),
            ("GET", "connect/intentions/match", self.match_intentions),
            ("GET", "connect/intentions/check", self.check_intention),
            ("GET", "connect/intentions/<rest_of_intentions:id>", self.intention),
            ("PUT DELETE", "connect/intentions/<rest_of_intentions:id>", _reject(NO_INTENTIONS)),
            ("GET", "health/connect/<rest:name>", no_entries),
            ("GET", "health/ingress/<rest:name>", no_entries),
            ("GET", "catalog/connect/<rest:name>", mesh("Return an empty list; Shoal has no service mesh.", INSTANCE)),
            ("GET", "catalog/gateway-services/<rest:name>", no_gateways),
            ("GET", "agent/connect/ca/roots", mesh_off),
            ("GET", "agent/connect/ca/leaf/<rest:name>", mesh_off),
            ("POST", "agent/connect/authorize", mesh_off),
            ("GET", "connect/ca/roots", mesh_off),
            ("GET PUT", "connect/ca/configuration", mesh_off),
            ("GET POST", "discovery-chain/<rest:name>", mesh_off),
        )
        return ((f"/v1/{rule}", methods.split(), handler) for methods, rule, handler in table)

    def _empty_store(
        self,
        summary: str,
        lookup: Lookup = lambda _name, _query: None,
        query: tuple[Parameter, ...] = BLOCKING,
        schema: Schema | None = None,
    ) -> Handler:
        """Return a blocking query on a store that never changes, so its index is always 1."""

        @operation(None, *query, answer=Empty)
        def plan(request: Request, name: str = "") -> Plan:
            catalog = self._facade.catalog
            given = request.query()
            options = read_options(catalog, schema, given) if schema else read_block_options(catalog, given)
            result: Any = lookup(path_parameter(name, request), given) or []
            return Listing((), (), lambda _: result), options

        plan.__doc__ = summary
        return Lister(self._facade, self._access).handler(plan)

    def _empty_mesh(self, summary: str, schema: Schema | None) -> Handler:
        """Return a blocking query for the proxies of a service. It has the index of that service."""

        @operation(Scope.SERVICE_READ, *((CACHED, *LISTING) if schema else CHOICE), answer=Empty)
        def plan(request: Request, name: str) -> Plan:
            options = read_options(self._facade.catalog, schema, request.query())
            watches = service_watches(path_parameter(name, request, SERVICE_NAME_MISSING))
            return Listing(watches, (), lambda _: [], may_be_cached=bool(schema)), options

        plan.__doc__ = summary
        return Lister(self._facade, self._access).handler(plan)

    @operation(None, status=401)
    def acl(self, _request: Request, _rest: str) -> NoReturn:
        """Not supported: Shoal does not implement Consul's ACL API. Use /v1/cluster/tokens instead."""
        if self._access.enforces:
            raise Problem(404, "NOT_FOUND", NO_POLICIES)
        raise Problem(401, "DISABLED", "ACL support disabled")

    @operation(None, *BLOCKING, status=404)
    def prepared_query(self, request: Request, id: str) -> NoReturn:
        """Return 404 immediately, as Consul does for an unknown prepared query."""
        read_block_options(self._facade.catalog, request.query())
        _check_uuid(path_parameter(id, request), "failed prepared query lookup")
        raise Problem(404, "NOT_FOUND", "Query not found", INDEX)

    @operation(None, *BLOCKING, status=404)
    def intention(self, request: Request, id: str) -> NoReturn:
        """Report that the intention does not exist."""
        read_block_options(self._facade.catalog, request.query())
        _check_uuid(path_parameter(id, request), "Bad request: failed intention lookup", InvalidRequest)
        raise Problem(404, "NOT_FOUND", "Intention not found", INDEX)

    @operation(None, parameters.BY, parameters.SERVICES, *BLOCKING, answer=Intentions)
    def match_intentions(self, request: Request) -> Response:
        """Return an empty list of intentions for each service."""
        query = read_block_options(self._facade.catalog, request.query()).query
        if _required(query, "by") not in (["source"], ["destination"]):
            raise failed("'by' parameter must be one of 'source' or 'destination'")
        names = _required(query, "name", is_repeatable=True)
        return json_response(request, dict.fromkeys(_check_service_name(name, "name") for name in names))

    @operation(None, parameters.SOURCE, parameters.DESTINATION, parameters.SOURCE_KIND, *BLOCKING, answer=ConsulAllowed)
    def check_intention(self, request: Request) -> Response:
        """Report whether one service may connect to another: always true without `--acl`, and always false with it."""
        query = read_block_options(self._facade.catalog, request.query()).query
        kind = query.first("source-type") or "consul"
        [source] = _required(query, "source")
        [destination] = _required(query, "destination")
        if kind != "consul":
            raise failed(f"unsupported SourceType: {quote(kind)}")
        _check_service_name(source, "source")
        _check_service_name(destination, "destination")
        return json_response(request, ConsulAllowed(Allowed=not self._access.enforces))


def _reject(message: str, status: int = 400, summary: str = "") -> Handler:
    @operation(None, status=status)
    def reject(_request: Request, *_parameters: str) -> NoReturn:
        raise Problem(status, "UNSUPPORTED", message)

    reject.__doc__ = f"Not supported: {summary or message}."
    return reject


def _key(key: str, query: QueryParameters) -> NotFound | None:
    lists_keys = query.first("keys") is not None
    if not key and not lists_keys and query.first("recurse") is None:
        raise InvalidRequest("Missing key name")
    return NotFound() if key or not lists_keys else None


def _sessions_of_node(node: str, _query: QueryParameters) -> None:
    if not node:
        raise InvalidRequest(NODE_NAME_MISSING)


def _session(id: str, _query: QueryParameters) -> None:
    if not id:
        raise InvalidRequest("Missing session")
    _check_uuid(id, "failed session lookup")


def _config_entry(entry: str, _query: QueryParameters) -> NotFound | None:
    kind, slash, name = entry.partition("/")
    if kind and kind not in CONFIG_KINDS:
        raise failed(f"invalid config entry kind: {escape(kind[:QUOTED_LENGTH_MAX])}")
    return NotFound(f"Config entry not found for {quote(kind)} / {quote(name)}") if slash else None


def _check_uuid(text: str, prefix: str, error: Callable[[str], Exception] = failed) -> None:
    """Reject a malformed ID with the message of Consul's database."""
    if len(text) != UUID_LENGTH:
        raise error(f"{prefix}: index error: UUID must be {UUID_LENGTH} characters")
    try:
        UUID(text)
    except ValueError:
        raise error(f"{prefix}: index error: Invalid UUID") from None


def _required(query: QueryParameters, name: str, *, is_repeatable: bool = False) -> list[str]:
    values = query.every(name)
    if not values or (len(values) > 1 and not is_repeatable):
        raise failed(f"required query parameter '{name}' not set")
    return values


def _check_service_name(text: str, parameter: str) -> str:
    if text.count("/") > 1:  # the one slash separates a namespace from the service
        raise failed(f"{parameter} {quote(text)} is invalid: input can contain at most one '/'")
    return text
