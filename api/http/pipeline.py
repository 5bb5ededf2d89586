"""The request pipeline: validate, match, limit, call the handler, map errors, send.

`Pipeline` replaces Quart's request handling, which costs more than all the rest of a request. It finds a route without
path parameters in a table, and any other in the URL map of its Quart-Trio app (`quart_app`). A handler takes a
`Request` and the path parameters, and is one of two kinds:

* A **read** is a plain function that returns a `Response`, or the `Steps` that build one. It runs as a job of
  `shoal.node.runtime.scheduler`, except for the health probes, which never queue.
* An **async** handler writes or opens a stream. At most `CONCURRENCY_MAX` run at once.

A blocking query raises `MustWait`. The pipeline waits, holding neither a slot nor a place in the scheduler's queue, and
then evaluates the request afresh, because its token may have expired in the meantime.

A client's disconnect ends a wait or a stream and drops a queued read, but never interrupts a handler: a write
completes, and a large response reaches the cache in time for the client's retry.

Any ASGI server can run the app. Two features of Shoal's own server are optional: `CLOSING` ends waits and streams at
shutdown, and `REPLAY` lets the server skip parsing for a repeated request.
"""

import logging
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from functools import partial
from http import HTTPStatus
from inspect import iscoroutinefunction
from math import inf
from time import perf_counter
from typing import Any, Final

import trio

from shoal.api.http.errors import as_problem
from shoal.api.http.libraries import QUART, is_loaded, load_library
from shoal.api.http.quart_app import Match, Miss, Router
from shoal.api.http.request import Receive, Request, Send
from shoal.api.http.responses import INTERNAL_ERROR, TEXT_TYPE, Problem, Response, StreamingResponse, quote_input
from shoal.api.http.validation import RequestValidator, discard_body, read_body
from shoal.node.runtime.scheduler import Abandoned, Steps, Trigger, cancel_when, run_job, yield_if_busy
from shoal.protocol.distribution import Distribution

GET: Final = ("GET",)
GET_HEAD: Final = ("GET", "HEAD")
PUT: Final = ("PUT",)
POST: Final = ("POST",)
DELETE: Final = ("DELETE",)

CONCURRENCY_MAX: Final = 64
"""Async handlers that run at once. Each may hold a decoded body while it waits for the disk."""
REMOTE_MAX: Final = 16
"""How many of them may wait for other nodes, which can take seconds."""

HEALTH_PROBES: Final = ("/livez", "/readyz", "/v1/agent/health")
"""They are cheap, and a supervisor restarts a node that answers them late."""

DURATION_BUCKETS_S: Final = (0.001, 0.01, 0.1, 1.0)
"""From memory, with a disk write, with another node, and long enough to delay the failure detector."""

REPLAY: Final = "shoal.replay"
"""An ASGI extension: a function that the app calls with a `Replay` for a request that can safely be repeated."""

Handler = Callable[..., Any]
Read = Callable[..., Response | Steps[Response]]
Route = tuple[str, Sequence[str], Handler]
"""A werkzeug rule, its methods (HEAD is not implied), and the handler."""
Replay = Callable[[Trigger], Awaitable[Response | None]]
"""Runs an already validated and matched request through the rest of the pipeline. It takes a function that waits for
the client to disconnect, and returns None if that happens first."""

_log: Final = logging.getLogger("shoal.http")


class MustWait(Exception):
    """Raised by a handler, before it has changed anything, if the response is not due yet."""

    def __init__(self, wait: Callable[[], Awaitable[None]], timeout_s: float) -> None:
        """`wait` returns when the response may be due. If the timeout expires first, the request may not wait again."""
        super().__init__()
        self.wait = wait
        self.timeout_s = timeout_s


def require_library(name: str) -> None:
    """Raise `MustWait` until a library is imported. A read calls this before it uses one of `libraries`."""
    if not is_loaded(name):
        raise MustWait(partial(load_library, name), inf)


class RequestCounter:
    """HTTP metrics, shared by a node's listeners."""

    def __init__(self) -> None:
        self.times: dict[tuple[str, int], Distribution] = {}
        """Seconds spent in the handler, by rule and status. The rule is empty if no route matched."""
        self.waiting = 0
        """Blocking queries that are waiting."""
        self.streams = 0
        """Open event streams."""

    def by_status(self) -> Counter[int]:
        """Return the number of responses for each status."""
        counts: Counter[int] = Counter()
        for (_, status), times in self.times.items():
            counts[status] += sum(times.counts)
        return counts

    def record(self, rule: str, status: int, duration_s: float) -> None:
        """Count a response."""
        found = self.times.get((rule, status))
        if found is None:
            found = self.times[rule, status] = Distribution(DURATION_BUCKETS_S)
        found.add(duration_s)


class Pipeline:
    """The routes of one listener, and the ASGI app that serves them."""

    validator: RequestValidator
    unmatched: Callable[[Request, Sequence[str]], Response]
    """Responds if no route matches. It is given the methods that the path allows, if any."""

    def __init__(self, counter: RequestCounter) -> None:
        self.routes: list[Route] = []
        self.converters: dict[str, type] = {}
        """A dialect's own werkzeug converters, by the name that its rules use."""
        self.check_request: Callable[[Request], None] = lambda _: None
        """A dialect's own validation. It runs if the path has a route, whatever the method."""
        self.override_route: Callable[[Request], Read | None] = lambda _: None
        """Returns a handler that overrides the routes, for paths whose meaning depends on the node's state."""
        self._counter = counter
        self._static: dict[tuple[str, str], Match] = {}
        """The routes without parameters, by path and method."""
        self._router: Router | None = None
        self._slots = trio.Semaphore(CONCURRENCY_MAX)
        self._remote_slots = trio.Semaphore(REMOTE_MAX)

    def add_routes(self, routes: Iterable[Route]) -> None:
        """Add routes."""
        for rule, methods, handler in routes:
            self.routes.append((rule, methods, handler))
            if self._router is not None:
                self._router.add(rule, methods, handler)
            if "<" not in rule:
                self._static |= {(rule, method): Match(rule, (), handler) for method in methods}

    def load_router(self) -> Router:
        """Return the Quart-Trio app and its URL map. The first call builds them, and imports Quart if necessary."""
        if self._router is None:
            self._router = Router(self.routes, self.converters, self)
        return self._router

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Serve an HTTP request, or reject a WebSocket. Lifespan events are for the Quart-Trio app."""
        if scope["type"] == "http":
            await self._serve(Request(scope), receive, send)
        else:
            await receive()
            await send({"type": "websocket.close", "code": 1008})

    async def _serve(self, request: Request, receive: Receive, send: Send) -> None:
        disconnect = partial(_wait_for_disconnect, receive)
        try:
            request.body = await read_body(request.scope, receive)
            if self._router is None and (request.path, request.method) not in self._static:
                await load_library(QUART)
            handler = self._match(request)
        except EOFError:
            return
        except Exception as error:
            handler = error_response(request, error)
        if isinstance(handler, Response):
            response: Response | None = handler
            self._counter.record("", handler.status, 0.0)
        else:
            response = await self._respond(request, handler, iscoroutinefunction(handler), disconnect)
        if isinstance(response, StreamingResponse):
            await _stream(response, disconnect, send)
        elif response is not None and response.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and not request.rule:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(discard_body, receive)  # starts after the response, so no 100 Continue is sent
                await _send(response, send)
        elif response is not None:
            await _send(response, send)

    def _match(self, request: Request) -> Handler | Response:
        """Validate a request and return its handler, or the response if it has none."""
        is_repeatable = self.validator.validate(request.scope)
        if (override := self.override_route(request)) is not None:
            self.check_request(request)
            return override
        found = self._static.get((request.path, request.method)) or self.load_router().match(request)
        if isinstance(found, Miss):
            if found.needs_slash:
                return Response(b"", 308, TEXT_TYPE, (("Location", request.with_query(f"{request.path}/")),))
            if found.allowed:
                self.check_request(request)
            return self.unmatched(request, found.allowed)
        self.check_request(request)
        request.rule, request.parameters, handler = found
        offer = request.scope.get("extensions", {}).get(REPLAY)
        if offer is not None and is_repeatable and not iscoroutinefunction(handler):
            offer(lambda disconnect: self._respond(request.repeat(), handler, False, disconnect))
        return handler

    async def _respond(
        self, request: Request, handler: Handler, is_async: bool, disconnect: Trigger
    ) -> Response | None:
        """Run the handler within its limit. Return None if the client disconnects while the request is waiting."""
        while True:
            try:
                if is_async:
                    response = await self._call_async(request, handler)
                elif request.rule in HEALTH_PROBES:
                    response = request.call(handler)
                else:
                    response = await run_job(request.call, handler, disconnect)
            except MustWait as pending:
                try:
                    if await self._wait(request, pending, disconnect):
                        continue
                    return None
                except Exception as error:
                    response = error_response(request, error)
            except Abandoned:
                return None
            except Exception as error:
                response = error_response(request, error)
            self._counter.record(request.rule, response.status, perf_counter() - request.called_at)
            return response

    async def _call_async(self, request: Request, handler: Handler) -> Response:
        async with self._slots:
            await yield_if_busy()  # decoding the largest body takes a tenth of a second
            request.remote_slots = self._remote_slots
            response: Response = await request.call(handler)
            return response

    async def _wait(self, request: Request, pending: MustWait, disconnect: Trigger) -> bool:
        """Wait for a blocking query, and return whether its client is still connected."""
        began, is_woken = trio.current_time(), None
        self._counter.waiting += 1
        try:
            async with cancel_when(disconnect):
                is_woken = await wait_unless_closing(pending.wait, request.closing, pending.timeout_s)
                request.waited_s += trio.current_time() - began if is_woken else inf
        finally:
            self._counter.waiting -= 1
        await yield_if_busy()  # one change may wake thousands
        return is_woken is not None


def error_response(request: Request, error: BaseException) -> Response:
    """Map an exception to a response in the format of the request's API. An unexpected one is logged."""
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if problem := as_problem(error):
        return problem.response(request.path)
    _log.error("HTTP failed to answer %s %s", request.method, quote_input(request.path), exc_info=error)
    return Problem(500, "INTERNAL", INTERNAL_ERROR).response(request.path)


async def _send(response: Response, send: Send) -> None:
    await send({"type": "http.response.start", "status": response.status, "headers": response.header_list()})
    await send({"type": "http.response.body", "body": response.body, "more_body": False})


async def _stream(response: StreamingResponse, disconnect: Trigger, send: Send) -> None:
    is_complete = False
    try:
        await send({"type": "http.response.start", "status": response.status, "headers": response.header_list()})
        async with cancel_when(disconnect):
            async for chunk in response.chunks:
                await send({"type": "http.response.body", "body": chunk, "more_body": True})
            is_complete = True
    finally:
        response.on_end()
        if isinstance(response.chunks, AsyncGenerator):
            await response.chunks.aclose()
    if is_complete:
        await send({"type": "http.response.body", "body": b"", "more_body": False})


async def _wait_for_disconnect(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass


async def wait_unless_closing(wait: Callable[[], Awaitable[None]], closing: trio.Event, timeout_s: float) -> bool:
    """Await `wait()`. Return False if the timeout expires or the server begins to shut down first."""
    with trio.move_on_after(timeout_s):
        async with cancel_when(closing.wait):
            await wait()
            return True
    return False
