"""The node's log as it is written: a line for each record, as text or with `?logjson` as JSON, from a level upwards.

A level below the node's own shows no more than its log. A client that reads too slowly loses lines, and a line says how
many.
"""

import logging
from collections import deque
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from math import inf
from types import MappingProxyType
from typing import Final

import trio
from quart import Response
from quart_trio import QuartTrio

from shoal.api.consul.agent.log_line import JsonLine, TextLine, stream_record
from shoal.api.consul.messages import one_line
from shoal.api.consul.routes import GET, add_routes
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.query import current_query
from shoal.api.http.responses import TEXT_TYPE
from shoal.api.http.streams import OpenStreams, current_closing, wait_unless_closing
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import LOG_JSON, LOG_LEVEL
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX
from shoal.protocol.error import InvalidRequest

STREAMS_MAX: Final = 8
"""Each stream formats every line."""
LINES_MAX: Final = 512
"""Lines held for a client that reads more slowly than the node logs."""

BEGIN: Final = "streaming the log"
LOST: Final = "lines were lost: they came faster than they were read"

LOGGER: Final = "shoal"
"""The parent of all the node's loggers."""

LEVELS: Final = MappingProxyType(
    {
        "trace": logging.DEBUG,
        "debug": logging.DEBUG,
        "info": logging.INFO,
        "warn": logging.WARNING,
        "err": logging.ERROR,
        "error": logging.ERROR,
    }
)


def add_monitor_route(app: QuartTrio, access: Access) -> None:
    """Add GET /v1/agent/monitor."""
    monitor = MonitorRoute(access)
    add_routes(app, (("/v1/agent/monitor", GET, monitor.open),))


class MonitorRoute:
    """The open streams of one app, counted."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._streams = OpenStreams("log")

    @operation(Scope.AGENT_READ, LOG_LEVEL, LOG_JSON, answer=str, content_type=TEXT_TYPE)
    async def open(self) -> Response:
        """Stream the agent's log until the connection is closed."""
        self._access.require(Scope.AGENT_READ)
        query = current_query()
        wanted = query.first("loglevel") or "info"
        level = LEVELS.get(wanted.lower())
        if level is None:
            raise InvalidRequest(f"Bad request: Unknown log level: {one_line(wanted[:QUOTED_LENGTH_MAX])}")
        lines = LogLines(level, JsonLine() if query.first("logjson") is not None else TextLine())
        begin = lines.format(stream_record(logging.INFO, BEGIN, loglevel=wanted.lower()))
        return stream_log(self._streams, lines, follow(f"{begin}\n", lines, current_closing()), TEXT_TYPE)


class LogLines(logging.Handler):
    """A log handler: called in any thread, it passes lines to the thread of Trio."""

    never_blocks = True
    """So it is called directly, without a queue and a thread of its own."""

    def __init__(self, level: int, line: logging.Formatter) -> None:
        """`line` formats a record, with its fields."""
        super().__init__(level)
        self.setFormatter(line)
        self._lines: deque[str] = deque()
        self._lost_count = 0
        self._news = trio.Event()
        self._loop = trio.lowlevel.current_trio_token()

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record's line, unless too many wait."""
        try:
            line = self.format(record)
        except (ValueError, TypeError):  # arguments that do not fit the message: logging itself reports them
            return
        with suppress(trio.RunFinishedError):
            self._loop.run_sync_soon(self._add, line)

    def _add(self, line: str) -> None:
        if len(self._lines) < LINES_MAX:
            self._lines.append(line)
        else:
            self._lost_count += 1
        self._news.set()

    async def wait(self) -> None:
        """Wait until there are lines."""
        await self._news.wait()

    def pop(self) -> str:
        """Return and remove all lines, each with its line break."""
        self._news = trio.Event()
        taken = [*self._lines]
        self._lines.clear()
        if self._lost_count:
            taken.append(self.format(stream_record(logging.WARNING, LOST, count=self._lost_count)))
            self._lost_count = 0
        return "".join(f"{line}\n" for line in taken)


def stream_log(streams: OpenStreams, lines: LogLines, body: AsyncIterator[bytes], content_type: str) -> Response:
    """Return a streaming response, and feed the node's log to `lines` while it is open.

    Raises:
        Problem: 429, `STREAMS_MAX` streams are open already.
    """
    logger = logging.getLogger(LOGGER)
    response = streams.respond(body, content_type, STREAMS_MAX, partial(logger.removeHandler, lines))
    logger.addHandler(lines)
    return response


async def follow(begin: str, lines: LogLines, closing: trio.Event) -> AsyncIterator[bytes]:
    """Yield the text of the stream until `closing`; the first line is sent at once, and the answer's head with it."""
    yield begin.encode()
    while not closing.is_set():
        await wait_unless_closing(lines.wait, closing, inf)
        if text := lines.pop():
            yield text.encode(errors="replace")
