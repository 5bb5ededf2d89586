"""Carries one request from an ASGI server to Quart, and the response back.

This is the app's `asgi_http_class`. Quart-Trio's default class cancels a view when its client disconnects, which could
leave a write half done, and cuts off a stream after a minute. This one deals with the body first, and watches for a
disconnect only while a request is waiting or streaming.

The body is kept only if the route takes one and the token allows the request. If the token or the announced size rules
a request out, it gets its error at once, and its body is discarded afterward.
"""

from contextlib import ExitStack
from http import HTTPStatus
from typing import Any, Final, Protocol

import quart
from quart.typing import ResponseTypes
from quart.wrappers.response import DataBody
from quart_trio.wrappers import TrioRequest
from werkzeug.datastructures import Headers

from shoal.api.facade.client_memory import Account
from shoal.api.http.pipeline import Read
from shoal.api.http.request import ACCOUNT, Receive, Request, Send
from shoal.api.http.responses import Problem, encode_headers
from shoal.api.http.upload import announces_body, discard_body, receive_body
from shoal.api.http.validation import routed_path
from shoal.node.runtime.scheduler import cancel_when

BODY_COPIES: Final = 2
"""The memory claimed per byte of a body. A growing buffer leaves gaps in the heap, and a complete one is decoded."""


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
        self.rejection: Exception | None = None
        """The error that the view responds with, if the token was rejected before the body was read."""
        self.override: Read | None = None
        """A hook may set this to replace the route's view, if a path's meaning depends on the node's state."""
        self.is_repeatable = False
        """Whether the same request would always pass validation."""
        self.is_abandoned = False
        """Whether the client disconnected while the request was waiting. The response is then discarded."""
        self.cleanup = ExitStack()
        """Closed when the response ends. Quart's teardown hooks run before it is sent."""
        self._receive = receive

    @property
    def is_body_unread(self) -> bool:
        """Whether the request was rejected while its client may still be sending."""
        is_too_large = self.body_error is not None and self.body_error.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
        return is_too_large or self.rejection is not None

    def drop_body(self) -> None:
        """Free Quart's copy of the body. In Quart 0.23, `body.clear` keeps what has not been read."""
        if self.parsed.body:
            self.body = self.body_class(None, None)
            self.body.set_complete()

    async def wait_for_disconnect(self) -> None:
        """Return when the client has disconnected."""
        while (await self._receive())["type"] != "http.disconnect":
            pass


class _App(Protocol):
    """What an exchange needs from `quart_app.HttpApp`."""

    def admit_body(self, request: QuartRequest) -> bool: ...

    async def handle_request(self, request: QuartRequest) -> ResponseTypes: ...


class HttpExchange:
    """Serves one ASGI `http` scope."""

    def __init__(self, app: _App, scope: Any) -> None:
        self._app = app
        self._scope = scope

    async def __call__(self, receive: Receive, send: Send) -> None:
        """Read the body, let Quart handle the request, and send the response."""
        request = QuartRequest(self._scope, receive)
        is_finished = False
        try:
            await self._serve(request, receive, send)
            is_finished = not request.is_abandoned
        finally:
            if not is_finished:
                # A canceled task can stay in a reference cycle, and its context refers to the request and its head.
                vars(request).clear()

    async def _serve(self, request: QuartRequest, receive: Receive, send: Send) -> None:
        with request.cleanup:
            request.cleanup.callback(_free_memory, request)
            try:
                if announces_body(self._scope):
                    await self._receive_body(request, receive)
            except EOFError:
                return
            except Problem as problem:
                request.body_error = problem.with_traceback(None)  # the traceback holds the partial body
            request.body.set_result(request.parsed.body)
            response = await self._app.handle_request(request)
            if request.is_body_unread:
                await _send_early_response(request, response, receive, send)
            elif not request.is_abandoned:
                await _send_response(request, response, send)

    async def _receive_body(self, request: QuartRequest, receive: Receive) -> None:
        takes_body = self._app.admit_body(request)
        if request.rejection is not None:
            return
        if not takes_body:
            await receive_body(receive, None)
            return
        account: Account | None = self._scope.get("extensions", {}).get(ACCOUNT)
        claim = None if account is None else request.cleanup.enter_context(account.claim_buffer())
        body = bytearray()

        def keep(part: bytes) -> None:
            body.extend(part)
            if claim is not None:
                claim.resize(len(body) * BODY_COPIES)

        await receive_body(receive, keep)
        request.parsed.body = bytes(body)


async def _send_early_response(request: QuartRequest, response: ResponseTypes, receive: Receive, send: Send) -> None:
    """Send an error, then discard the body. The response ends only after that, so the connection can be reused."""
    if "Expect" in request.headers:  # the client may or may not send the body now
        response.headers["Connection"] = "close"

    async def send_then_discard(message: dict[str, Any]) -> None:
        is_last = message["type"] == "http.response.body" and not message["more_body"]
        if is_last:
            await send(message | {"more_body": True})
            await discard_body(receive)
            message = message | {"body": b""}
        await send(message)

    await _send_response(request, response, send_then_discard)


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


def _free_memory(request: QuartRequest) -> None:
    """A request can outlive its response: in a reference cycle, or in the context of a task that it started."""
    request.drop_body()
    request.parsed.body = b""
    request.rejection = request.body_error = None  # their tracebacks lead back to the request


async def _ignore_push_promise(path: str, headers: Headers) -> None:
    """HTTP/2 server push is not supported."""
