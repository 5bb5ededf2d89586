"""The node's log as a streaming response, for /v1/cluster/logs and the monitor routes of Consul and Nomad."""

from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from functools import partial
from math import inf
from typing import Final

from shoal.api.facade.log import LogFollower, attach_to_log
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import OpenStreams, wait_unless_closing
from shoal.api.http.request import Request
from shoal.api.http.responses import TEXT_TYPE, Response

LOG_STREAMS_MAX: Final = 8
"""Open streams per listener. Each one formats every line."""


class LogStreams:
    """The open log streams of one route."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._streams = OpenStreams("log")

    def open(
        self,
        request: Request,
        follower: LogFollower,
        first: bytes,
        content_type: str = TEXT_TYPE,
        frame: Callable[[bytes], bytes] = bytes,
        heartbeat_s: float = inf,
    ) -> Response:
        """Send `first`, then the log until the server stops or the token loses its scope.

        `frame` wraps each batch of lines. It is given an empty batch after `heartbeat_s` without any.

        Raises:
            Problem: 429 if `LOG_STREAMS_MAX` streams are open.
        """
        closing = request.closing
        is_allowed = partial(self._access.allows, request, Scope.AGENT_READ)

        async def chunks() -> AsyncIterator[bytes]:
            yield first
            while not closing.is_set():
                await wait_unless_closing(follower.wait, closing, heartbeat_s)
                if not is_allowed():
                    return
                if chunk := frame(follower.pop().encode(errors="replace")):
                    yield chunk

        attachment = ExitStack()
        response = self._streams.respond(chunks(), content_type, LOG_STREAMS_MAX, attachment.close)
        attachment.enter_context(attach_to_log(follower))
        return response
