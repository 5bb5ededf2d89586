"""The agent's general routes: its configuration, members, metrics and log, and joining and leaving."""

import logging
from typing import Final

from shoal.api.consul.agent.config import config_answer, debug_config_answer
from shoal.api.consul.agent.member import local_answer, members_answer, name_from_wan_name
from shoal.api.consul.agent.stats import stats_answer
from shoal.api.consul.answers import ConsulSelf, Members
from shoal.api.consul.filters import MEMBER, read_filter
from shoal.api.consul.handlers import failed, is_pretty, json_response
from shoal.api.consul.request import path_parameter
from shoal.api.consul.serialize import coordinate_shape
from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.facade import OWN_VERSION_KEY
from shoal.api.facade.log import LOG_LEVELS, JsonLine, LogFollower, TextLine, stream_record
from shoal.api.facade.tokens import Scope
from shoal.api.filter.filter import keep_all
from shoal.api.http.auth import Access, describe_caller
from shoal.api.http.blocking import index_of
from shoal.api.http.cache import CachedListing, RecentResponse
from shoal.api.http.encoding import JsonList, encode_json
from shoal.api.http.handlers import Handlers
from shoal.api.http.log_stream import LogStreams
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import RequestCounter
from shoal.api.http.remote import join
from shoal.api.http.request import QueryParameters, Request, parse_bool
from shoal.api.http.responses import TEXT_TYPE, Problem, Response, empty_response, with_header, write_response
from shoal.api.metrics.runtime import runtime_metrics
from shoal.api.metrics.telemetry import PROMETHEUS, GoMetrics, Telemetry
from shoal.api.openapi.parameters import EXPRESSION, FORMAT, LOG_JSON, LOG_LEVEL, PRETTY, PRUNE, SEGMENT, WAN
from shoal.api.ui.routes import TO_PAGE, is_browser
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.address import Address
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX, quote
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape, fit

REASON_LENGTH_MAX: Final = 300
"""Characters of the error that a failed join reports."""

ROOT: Final = Response(b"Consul Agent", 200, TEXT_TYPE)

PROMETHEUS_TYPES: Final = ("application/openmetrics-text", "text/plain;version=0.4.0")
"""Media types that select Prometheus' format in Consul, which spells the version this way."""
SEGMENT_ALL: Final = "_all"
NO_OWN_TOKEN: Final = (
    ": Shoal agents do not call servers, so they have no tokens of their own; GET /v1/cluster/tokens lists user tokens"
)


class AgentRoutes(Handlers):
    """The root, and the routes under /v1/agent that concern neither services nor checks."""

    def __init__(self, facade: Facade, access: Access, counter: RequestCounter) -> None:
        super().__init__(facade, access)
        self._self = RecentResponse(self._self_version, self._build_self)
        self._members = CachedListing(lambda: facade.generation, lambda wan: JsonList(members_answer(facade, wan)))
        self._telemetry = Telemetry(facade, counter, runtime_metrics)
        self._logs = LogStreams(access)

    @operation(None, answer=str, content_type=TEXT_TYPE)
    def root(self, request: Request) -> Response:
        """Identify the agent, or redirect a browser to the dashboard."""
        return TO_PAGE if is_browser(request) else ROOT

    @operation(Scope.AGENT_READ, PRETTY, answer=ConsulSelf, is_discovery=True)
    def self(self, request: Request) -> Response:
        """Show the node's configuration, network coordinate, member record and statistics."""
        if request.is_redacted:  # `consul watch` and Prometheus read these two fields before anything else
            config = self._facade.config
            identity: ConsulSelf = {"Config": {"Datacenter": config.datacenter, "NodeName": config.name}}
            return json_response(request, identity)
        return self._self.response(_own_address(request), is_pretty(request.query()))

    def _build_self(self, own_address: Address | None, pretty: bool) -> Response:
        facade = self._facade
        catalog = self._facade.catalog
        local = facade.members.local()
        node = catalog.node(local.name)
        node_id = "" if node is None or node.member_id != local.id else node.id
        answer: ConsulSelf = {
            "Config": config_answer(facade.config, node_id, facade.version, own_address),
            "DebugConfig": debug_config_answer(facade.config, own_address),
            "Coord": coordinate_shape(node.coordinate) if node and node.coordinate else None,
            "Member": local_answer(facade, node_id),
            "Stats": stats_answer(facade),
            "Meta": {**local.tags, OWN_VERSION_KEY: facade.version},
        }
        return Response(encode_json(answer, pretty))

    def _self_version(self) -> object:
        index = index_of(self._facade.catalog, (TopicWatch("services"), TopicWatch("checks")))
        return self._facade.generation, index, self._facade.config

    @operation(Scope.NODE_READ, WAN, SEGMENT, EXPRESSION, PRETTY, answer=Members, is_discovery=True)
    def members(self, request: Request) -> Response | Steps[Response]:
        """List the members, including those that have left."""
        query = request.query()
        if query.first("segment") not in (None, "", SEGMENT_ALL):
            raise failed("Shoal has no network segments: omit segment, or set it to _all")
        keep = read_filter(query.first("filter") or "", MEMBER)
        is_wan = bool(query.first("wan"))
        if keep is keep_all:
            listing = self._members.response(is_pretty(query), is_wan)
        else:
            listing = write_response(JsonList(members_answer(self._facade, is_wan), keep), is_pretty(query))
        is_partial = self._facade.catalog.completeness.is_partial
        return with_header(listing, "X-Consul-KnownLeader", "false") if is_partial else listing

    @operation(Scope.AGENT_WRITE)
    async def join(self, request: Request, address: str) -> Response:
        """Join through an address, or return 500 with the reasons. `wan` is ignored, as there is one gossip pool."""
        path_parameter(address, request)
        report = await join(request, self._facade, [address])
        if report.answered:
            return empty_response()
        reasons = fit(escape("; ".join(report.errors) or "no response"), REASON_LENGTH_MAX)
        raise failed(f"1 error occurred: * Failed to join {escape(address[:80])}: {reasons}")

    @operation(Scope.AGENT_WRITE, PRUNE, WAN)
    async def force_leave(self, request: Request, node: str) -> Response:
        """Mark a member as left. Returns 200 even if the member is unknown, or is alive and refutes this."""
        query = request.query()
        name = path_parameter(node, request)
        if query.first("wan") is not None or self._facade.members.datacenter_of(node) is None:
            name = name_from_wan_name(self._facade, node) or node
        await self._facade.cluster.force_leave(name, _is_pruned(request, query))
        return empty_response()

    @operation(Scope.ADMIN)
    async def leave(self, request: Request) -> Response:
        """Leave the cluster and exit after responding. Like the native route, this always needs an admin token."""
        by = describe_caller(request)
        with request.waiting_for_nodes():
            await self._facade.cluster.leave(False, by)
        return empty_response()

    @operation(Scope.AGENT_READ, FORMAT, PRETTY, answer=GoMetrics)
    def metrics(self, request: Request) -> Response:
        """Return all metrics, as JSON or in Prometheus text format."""
        query = request.query()
        wanted = query.first("format")
        return self._telemetry.response(PROMETHEUS if _accepts_prometheus(request) else wanted, is_pretty(query))

    @operation(Scope.AGENT_READ, LOG_LEVEL, LOG_JSON, answer=str, content_type=TEXT_TYPE)
    async def monitor(self, request: Request) -> Response:
        """Stream the agent's log until the connection is closed."""
        query = request.query()
        wanted = query.first("loglevel") or "info"
        level = (LOG_LEVELS | {"err": logging.ERROR}).get(wanted.lower())
        if level is None:
            raise InvalidRequest(f"Bad request: Unknown log level: {escape(wanted[:QUOTED_LENGTH_MAX])}")
        follower = LogFollower(level, TextLine() if query.first("logjson") is None else JsonLine())
        first = follower.format(stream_record(logging.INFO, "streaming the log", loglevel=wanted.lower()))
        return self._logs.open(request, follower, f"{first}\n".encode())

    @operation(Scope.AGENT_WRITE)
    async def reload(self, request: Request) -> Response:
        """Reload the configuration."""
        try:
            await self._facade.reload()
        except InvalidRequest as error:
            raise failed(str(error)) from None
        return empty_response()

    @operation(Scope.AGENT_WRITE, status=404, also=(401,))
    async def set_token(self, request: Request, kind: str) -> Response:
        """Not supported: Shoal agents do not call servers, so they need no token of their own."""
        if not self._access.enforces:
            raise Problem(401, "UNAUTHORIZED", "ACL support disabled")
        raise Problem(404, "NOT_FOUND", f"Token {quote(path_parameter(kind, request))} is unknown{NO_OWN_TOKEN}")


def _accepts_prometheus(request: Request) -> bool:
    """Return whether the Accept header asks for Prometheus' text format, as a scraper's does."""
    accepted = request.headers().get("Accept", "").lower().replace(" ", "").split(",")
    return any(media_type.startswith(PROMETHEUS_TYPES) for media_type in accepted)


def _is_pruned(request: Request, query: QueryParameters) -> bool:
    """Return whether to prune: yes for a bare `prune` and for any value that is neither false nor empty.

    Consul prunes in those two cases too, but an unset variable in a script should not remove a member.
    """
    text = query.first("prune")
    if not text:
        return text is not None and b"prune" in request.raw_query.split(b"&")
    try:
        return parse_bool(text)
    except ValueError:
        return True


def _own_address(request: Request) -> Address | None:
    """Return the address at which a request was received."""
    server = request.scope.get("server")
    return Address(server[0], server[1] or 0) if server else None
