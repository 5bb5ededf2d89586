"""Nomad's /v1/agent/monitor: the node's log as it is written, in JSON frames or as plain text.

    {"Data":"<base64 of some lines>","FileEvent":"log"}
    {}

An empty frame is a heartbeat. The lines, the buffer and the limits are those of Consul's monitor. Nomad forwards the
request to any node; here only the node that receives it can be monitored.
"""

import logging
from base64 import b64encode
from typing import Final
from uuid import UUID

from shoal.api.facade import Facade
from shoal.api.facade.log import LOG_LEVELS, JsonLine, LogFollower, TextLine
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.encoding import encode_json
from shoal.api.http.handlers import Handlers
from shoal.api.http.log_stream import LogStreams
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.request import QueryParameters, Request, parse_bool
from shoal.api.http.responses import JSON_TYPE, Response, quote_input
from shoal.api.nomad.answers import NomadLogFrame
from shoal.api.nomad.member import check_region, leader_address
from shoal.api.openapi.parameters import REGION
from shoal.protocol.error import InvalidRequest
from shoal.protocol.member_names import Label, find_listed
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


class NomadMonitor(Handlers):
    """The log streams of one app."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._logs = LogStreams(access)

    @operation(Scope.AGENT_READ, *PARAMETERS, REGION, answer=NomadLogFrame)
    async def open(self, request: Request) -> Response:
        """Stream the agent's log until the connection is closed."""
        query = request.query()
        wanted = query.first("log_level") or "info"
        level = LEVELS.get(wanted.strip().lower())
        if level is None:
            raise InvalidRequest(f"Unknown log level: {quote_input(wanted)}")
        is_json = query.read("log_json", parse_bool, False)
        is_plain = query.read("plain", parse_bool, False)
        query.read("log_include_location", parse_bool, False)
        check_region(self._facade, query)
        self._check_target(query)
        follower = LogFollower(level, JsonLine() if is_json else TextLine())
        if is_plain:
            return self._logs.open(request, follower, b"", heartbeat_s=HEARTBEAT_S)
        return self._logs.open(request, follower, HEARTBEAT, JSON_TYPE, _frame, HEARTBEAT_S)

    def _check_target(self, query: QueryParameters) -> None:
        """Reject a request for the log of another node."""
        node_id = query.first("node_id")
        server_id = query.first("server_id")
        if node_id and server_id:
            raise InvalidRequest("Cannot target node and server simultaneously")
        local = self._facade.members.local()
        target = node_id or server_id
        if not target:
            return
        named = find_listed(target, [local], lambda one: Label(one.id, one.name, one.region))
        if named is not None:
            return
        aliases = {str(UUID(bytes=parse_ulid(local.id)))}
        if self._facade.cluster.is_own_address(leader_address(self._facade, query.text("region"))):
            aliases.add("leader")
        if target not in aliases:
            raise InvalidRequest(f"{quote_input(target)} is not this node: send the request to that node's own agent")


def _frame(lines: bytes) -> bytes:
    return encode_json(NomadLogFrame(Data=b64encode(lines).decode(), FileEvent="log")) + b"\n" if lines else HEARTBEAT
