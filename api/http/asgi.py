"""Carries one request from an ASGI server to Quart, and the response back.

This is the app's `asgi_http_class`. Quart-Trio's default class cancels a view when its client disconnects, which could
leave a write half done, and cuts off a stream after a minute. This one reads the body first, within the limits in
`validation`, and watches for a disconnect only while a request is waiting or streaming.
"""

from contextlib import ExitStack
from http import HTTPStatus
from typing import Any

import quart
import trio
from quart.typing import ResponseTypes
from quart.wrappers.response import DataBody
from quart_trio.wrappers import TrioRequest
from werkzeug.datastructures import Headers

from shoal.api.http.pipeline import Read
from shoal.api.http.request import Receive, Request, Send
from shoal.api.http.responses import Problem, encode_headers
from shoal.api.http.validation import discard_body, read_body, routed_path
from shoal.node.runtime.scheduler import cancel_when


class QuartRequest(TrioRequest):
    """Quart's request, with the state that Shoal's hooks and views share."""

    def __init__(self, scope: Any, receive: Receive) -> None:
        super().__init__(
            scope["method"] if scope["method"].isupper() else "UNKNOWN",  # Werkzeug would ignore the case
            scope.get("scheme", "http"),
            routed_path(scope),
            scope["query_string"],
            Headers([(name.decode("latin-1").title(), value.decode("latin-1")) for name, value in scope["headers"]]),
            "",
            scope["http_version"],
            scope,
            send_push_promise=_ignore_push_promise,
        )
        self.remote_addr = scope["client"][0] if scope.get("client") else None
        self.parsed = Request(scope)
        """The request as handlers receive it."""
        self.body_error: Problem | None = None
        self.override: Read | None = None
        """A hook may set this to replace the route's view, if a path's meaning depends on the node's state."""
        self.is_repeatable = False
        """Whether the same request would always pass validation."""
        self.is_abandoned = False
        """Whether the client disconnected while the request was waiting. The response is then discarded."""
        self.cleanup = ExitStack()
        """Closed when the response ends. Quart's teardown hooks run before it is sent."""
        self._receive = receive

    def drop_body(self) -> None:
        """Free Quart's copy of the body. In Quart 0.23, `body.clear` keeps what has not been read."""
        if self.parsed.body:
            self.body = self.body_class(None, None)
            self.body.set_complete()

    async def wait_for_disconnect(self) -> None:
        """Return when the client has disconnected."""
        while (await self._receive())["type"] != "http.disconnect":
            pass


class HttpExchange:
    """Serves one ASGI `http` scope."""

    def __init__(self, app: quart.Quart, scope: Any) -> None:
        self._app = app
        self._scope = scope

    async def __call__(self, receive: Receive, send: Send) -> None:
        """Read the body, let Quart handle the request, and send the response."""
        request = QuartRequest(self._scope, receive)
        try:
            request.parsed.body = await read_body(self._scope, receive)
        except EOFError:
            return
        except Problem as problem:
            request.body_error = problem.with_traceback(None)  # the traceback holds the partial body
        request.body.set_result(request.parsed.body)
        with request.cleanup:
            request.cleanup.callback(_free_body, request)
            response = await self._app.handle_request(request)
            if request.body_error is not None and request.body_error.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(discard_body, receive)  # starts after the response, so no 100 Continue is sent
                    await _send_response(request, response, send)
            elif not request.is_abandoned:
                await _send_response(request, response, send)


async def _send_response(request: QuartRequest, response: ResponseTypes, send: Send) -> None:
    headers = encode_headers(response.headers)
    await send({"type": "http.response.start", "status": response.status_code, "headers": headers})
    last: bytes | None = None
    if not isinstance(response, quart.Response):  # `abort` and `redirect` produce Werkzeug's class
        last = response.get_data()
    elif isinstance(body := response.response, DataBody):
        last = body.data[body.begin : body.end]
    else:
        async with body as chunks, cancel_when(request.wait_for_disconnect):
            async for chunk in chunks:
                data = chunk.encode() if isinstance(chunk, str) else chunk
                await send({"type": "http.response.body", "body": data, "more_body": True})
            last = b""
    request.cleanup.close()  # before the last send, which waits for a slow client
    if last is not None:
        await send({"type": "http.response.body", "body": last, "more_body": False})


def _free_body(request: QuartRequest) -> None:
    """A request can outlive its response: in a reference cycle, or in the context of a task that it started."""
    request.drop_body()
    request.parsed.body = b""


async def _ignore_push_promise(path: str, headers: Headers) -> None:
    """HTTP/2 server push is not supported."""
