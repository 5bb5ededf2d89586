"""Streaming responses: a limit on how many are open, and waits that end when the server stops."""

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

import trio
from quart import Response, request

from shoal.api.http.fast_path import CLOSING
from shoal.api.http.middleware import ON_END
from shoal.api.http.responses import Problem

_NEVER: Final = trio.Event()
"""Stands in for the server's event when an app runs without a server; never set."""


class OpenStreams:
    """Counts the open streams of one route."""

    def __init__(self, subject: str) -> None:
        """`subject` names what is streamed, for the error message."""
        self._subject = subject
        self._count = 0

    def respond(self, body: AsyncIterator[bytes], content_type: str, limit: int, end: Callable[[], None]) -> Response:
        """Return the response to Quart's current request; `end` is called when the request is over.

        Raises:
            Problem: 429, `limit` streams are open already; `end` is not called.
        """
        if self._count >= limit:
            raise Problem(429, "TOO_MANY_STREAMS", f"the limit of {limit} open {self._subject} streams is reached")
        self._count += 1

        def release() -> None:
            self._count -= 1
            end()

        request.scope[ON_END] = release  # type: ignore[typeddict-unknown-key]
        headers = {"Content-Type": content_type, "Cache-Control": "no-store", "X-Accel-Buffering": "no"}
        response = Response(body, 200, headers)
        response.timeout = None
        return response


def current_closing() -> trio.Event:
    """Return the event that is set when the server of Quart's current request is about to stop."""
    closing: trio.Event = request.scope.get("state", {}).get(CLOSING, _NEVER)
    return closing


async def wait_unless_closing(wait: Callable[[], Awaitable[None]], closing: trio.Event, timeout_s: float) -> bool:
    """Await `wait()`; return False if the timeout expired or the server began to stop first."""
    has_returned = False
    with trio.move_on_after(timeout_s):
        async with trio.open_nursery() as nursery:

            async def cancel_when_closing() -> None:
                await closing.wait()
                nursery.cancel_scope.cancel()

            nursery.start_soon(cancel_when_closing)
            await wait()
            has_returned = True
            nursery.cancel_scope.cancel()
    return has_returned
