"""The node's log as it is written: a line for each record, as text or with `?logjson` as JSON, from a level upwards.

A level below the node's own shows no more than its log. A client that reads too slowly loses lines, and a line says how
many.
"""

import logging
from collections.abc import AsyncIterator
from math import inf
from typing import Final

import trio

from shoal.api.facade.log import LOG_LEVELS, LOG_STREAMS_MAX, LogFollower, stream_record
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import GET, HttpApp, wait_unless_closing
from shoal.api.http.request import Request
from shoal.api.http.responses import TEXT_TYPE, OpenStreams, Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import LOG_JSON, LOG_LEVEL
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape

BEGIN: Final = "streaming the log"

LEVELS: Final = LOG_LEVELS | {"err": logging.ERROR}


def add_monitor_route(app: HttpApp, access: Access) -> None:
    """Add GET /v1/agent/monitor."""
    monitor = MonitorRoute(access)
    app.add_routes((("/v1/agent/monitor", GET, monitor.open),))


class MonitorRoute:
    """The open streams of one app, counted."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._streams = OpenStreams("log")

    @operation(Scope.AGENT_READ, LOG_LEVEL, LOG_JSON, answer=str, content_type=TEXT_TYPE)
    async def open(self, request: Request) -> Response:
        """Stream the agent's log until the connection is closed."""
        self._access.require(Scope.AGENT_READ, request)
        query = request.query()
        wanted = query.first("loglevel") or "info"
        level = LEVELS.get(wanted.lower())
        if level is None:
            raise InvalidRequest(f"Bad request: Unknown log level: {escape(wanted[:QUOTED_LENGTH_MAX])}")
        lines = LogFollower(level, is_json=query.first("logjson") is not None)
        begin = lines.format(stream_record(logging.INFO, BEGIN, loglevel=wanted.lower()))
        body = follow(f"{begin}\n", lines, request.closing)
        response = self._streams.respond(body, TEXT_TYPE, LOG_STREAMS_MAX, lines.detach)
        lines.attach()
        return response


async def follow(begin: str, lines: LogFollower, closing: trio.Event) -> AsyncIterator[bytes]:
    """Yield the text of the stream until `closing`; the first line is sent at once, and the answer's head with it."""
    yield begin.encode()
    while not closing.is_set():
        await wait_unless_closing(lines.wait, closing, inf)
        if text := lines.pop():
            yield text.encode(errors="replace")
