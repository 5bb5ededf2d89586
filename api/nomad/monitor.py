"""Nomad's /v1/agent/monitor: the node's log as it is written, in JSON frames or as plain text.

    {"Data":"<base64 of some lines>","FileEvent":"log"}
    {}

An empty frame is a heartbeat. The lines, the buffer and the limits are those of Consul's monitor. Nomad forwards the
request to any node; here only the node that receives it can be monitored.
"""

import logging
from collections.abc import AsyncIterator, Callable
from typing import Final
from uuid import UUID

import trio

from shoal.api.facade import Facade
from shoal.api.facade.log import LOG_LEVELS, LOG_STREAMS_MAX, LogFollower
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.encoding import encode_json
from shoal.api.http.pipeline import wait_unless_closing
from shoal.api.http.request import Query, Request
from shoal.api.http.responses import JSON_TYPE, TEXT_TYPE, OpenStreams, Response, quote_input
from shoal.api.nomad.answers import NomadLogFrame
from shoal.api.nomad.member import leader_address
from shoal.api.nomad.region import check_region
from shoal.api.openapi.operation import Parameter, operation
from shoal.api.openapi.parameters import REGION
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import parse_ulid

HEARTBEAT_S: Final = 1.0
"""As in Nomad."""
HEARTBEAT: Final = b"{}\n"

LEVELS: Final = LOG_LEVELS | {"off": logging.CRITICAL + 1}

PARAMETERS: Final = (
    Parameter("log_level", "`trace`, `debug`, `info` (the default), `warn`, `error` or `off`."),
    Parameter("log_json", "Format each line as a JSON object.", bool),
    Parameter("log_include_location", "Accepted; lines name their logger, not a source location.", bool),
    Parameter("plain", "Stream the lines as text instead of JSON frames.", bool),
    Parameter("node_id", "The node to monitor; it must be this one."),
    Parameter("server_id", "The server to monitor, or `leader`; it must be this one."),
)


class NomadMonitor:
    """The log streams of one app."""

    def __init__(self, view: Facade, access: Access) -> None:
        self._view = view
        self._access = access
        self._streams = OpenStreams("log")

    @operation(Scope.AGENT_READ, *PARAMETERS, REGION, answer=NomadLogFrame)
    async def open(self, request: Request) -> Response:
        """Stream the agent's log until the connection is closed."""
        self._access.require(Scope.AGENT_READ, request)
        query = request.query()
        wanted = query.first("log_level") or "info"
        level = LEVELS.get(wanted.strip().lower())
        if level is None:
            raise InvalidRequest(f"Unknown log level: {quote_input(wanted)}")
        is_json, is_plain, _ = (
            bool(query.first(name)) and query.flag(name) for name in ("log_json", "plain", "log_include_location")
        )
        check_region(self._view, query)
        self._check_target(query)
        lines = LogFollower(level, is_json=is_json)
        body = _follow(lines, request.closing, self._access.follow(Scope.AGENT_READ, request), is_plain=is_plain)
        response = self._streams.respond(body, TEXT_TYPE if is_plain else JSON_TYPE, LOG_STREAMS_MAX, lines.detach)
        lines.attach()
        return response

    def _check_target(self, query: Query) -> None:
        """Reject a request for the log of another node."""
        node_id, server_id = query.first("node_id"), query.first("server_id")
        if node_id and server_id:
            raise InvalidRequest("Cannot target node and server simultaneously")
        local, target = self._view.members.local(), node_id or server_id
        names = {local.id, str(UUID(bytes=parse_ulid(local.id))), local.name, f"{local.name}.{local.region}"}
        if leader_address(self._view, query.text("region")) == str(local.address):
            names.add("leader")
        if target and target not in names:
            raise InvalidRequest(f"{quote_input(target)} is not this node: send the request to that node's own agent")


async def _follow(
    lines: LogFollower, closing: trio.Event, may_follow: Callable[[], bool], *, is_plain: bool
) -> AsyncIterator[bytes]:
    """Yield the stream until the server stops or the token loses its scope."""
    yield b"" if is_plain else HEARTBEAT  # sends the response head
    while True:
        await wait_unless_closing(lines.wait, closing, HEARTBEAT_S)
        if closing.is_set() or not may_follow():
            return
        data = lines.pop().encode(errors="replace")
        if not is_plain:
            yield encode_json({"Data": data, "FileEvent": "log"}) + b"\n" if data else HEARTBEAT
        elif data:
            yield data
