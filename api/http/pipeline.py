"""Runs a route's handler within the node's limits, once Quart has dispatched a request to it (see `quart_app`).

An embedded node imports the servers on the program's event loop, and they use this module, so it must not import Quart.

A handler takes a `Request` and the path parameters, and is one of two kinds:

* A **read** is a plain function that returns a `Response`, or the `Steps` that build one. It runs as a job of
  `shoal.node.runtime.scheduler`, except for the health probes, which never queue.
* An **async** handler writes or opens a stream. At most `CONCURRENCY_MAX` run at once.

A blocking query raises `MustWait`. The runner waits, holding neither a slot nor a place in the scheduler's queue, and
then evaluates the request afresh, because its token may have expired in the meantime.

A client's disconnect ends a wait or a stream and drops a queued read, but never interrupts a handler: a write
completes, and a large response reaches the cache in time for the client's retry.

Any ASGI server can run the app. Four features of Shoal's own server are optional: `CLOSING` ends waits and streams at
shutdown, `CLIENT_STATE` reports failed writes, `ACCOUNT` bounds the memory of all bodies together, and `REPLAY` lets
the server skip parsing and Quart for a repeated read.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from math import inf
from time import perf_counter
from typing import Any, Final

import trio

from shoal.api.facade.journal import requested_via
from shoal.api.http.errors import as_problem
from shoal.api.http.request import Request
from shoal.api.http.responses import INTERNAL_ERROR, Problem, Response, StreamingResponse, quote_input
from shoal.node.runtime.scheduler import Abandoned, Steps, Trigger, cancel_when, run_job, yield_if_busy
from shoal.node.runtime.shortage import find_shortage
from shoal.node.runtime.slot import holding_slot
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.distribution import Distribution
from shoal.protocol.error import lone_error

GET: Final = ("GET",)
GET_HEAD: Final = ("GET", "HEAD")
PUT: Final = ("PUT",)
POST: Final = ("POST",)
DELETE: Final = ("DELETE",)

CONCURRENCY_MAX: Final = 64
"""Async handlers that run at once. Each may hold a decoded body. One whose change is in effect no longer counts."""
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
"""Runs the handler again for a request that Quart has validated and routed. It takes a function that waits for
the client to disconnect, and returns None if that happens first."""


class MustWait(Exception):
    """Raised by a handler, before it has changed anything, if the response is not due yet."""

    def __init__(self, wait: Callable[[], Awaitable[None]], timeout_s: float) -> None:
        """`wait` returns when the response may be due. If the timeout expires first, the request may not wait again."""
        super().__init__()
        self.wait = wait
        self.timeout_s = timeout_s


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

    def record(self, request: Request, status: int) -> None:
        """Count a response, with the time since its handler was called."""
        found = self.times.get((request.rule, status))
        if found is None:
            found = self.times[request.rule, status] = Distribution(DURATION_BUCKETS_S)
        found.add(perf_counter() - request.called_at if request.called_at else 0.0)


class OpenStreams:
    """Limits the open streams of one route."""

    def __init__(self, subject: str, counter: RequestCounter | None = None) -> None:
        """`subject` names what is streamed, for the error message. Event streams also appear in the `counter`."""
        self._subject = subject
        self._counter = counter or RequestCounter()
        self._count = 0

    def require_capacity(self, limit: int) -> None:
        """Raise the 429 of `respond` in advance, for a handler that has side effects."""
        if self._count >= limit:
            raise Problem(429, "TOO_MANY_STREAMS", f"the limit of {limit} open {self._subject} streams is reached")

    def respond(
        self, body: AsyncIterator[bytes], content_type: str, limit: int, end: Callable[[], None] = lambda: None
    ) -> Response:
        """Return a streaming response; `end` is called when the stream is over.

        Raises:
            Problem: 429, `limit` streams are already open; `end` is not called.
        """
        self.require_capacity(limit)
        self._count += 1
        self._counter.streams += 1

        def release() -> None:
            self._count -= 1
            self._counter.streams -= 1
            end()

        return StreamingResponse(body, content_type, release)


class HandlerRunner:
    """Runs the handlers of one listener."""

    def __init__(self, counter: RequestCounter, supervisor: Supervisor) -> None:
        self._counter = counter
        self._supervisor = supervisor
        self._slots = trio.Semaphore(CONCURRENCY_MAX)
        self._remote_slots = trio.Semaphore(REMOTE_MAX)

    async def run(self, request: Request, handler: Handler, is_async: bool, disconnect: Trigger) -> Response:
        """Run a handler within its limit.

        Raises:
            Abandoned: the client disconnected while the request was waiting.
        """
        while True:
            try:
                if is_async:
                    response = await self._call_async(request, handler)
                elif request.rule in HEALTH_PROBES:
                    response = request.call(handler)
                else:
                    response = await run_job(request.call, handler, disconnect)
                return response
            except MustWait as pending:
                pending.__traceback__ = None  # its frames would keep the request in a reference cycle
                if not await self._wait(request, pending, disconnect):
                    raise Abandoned from None

    async def replay(self, original: Request, handler: Read, disconnect: Trigger) -> Response | None:
        """Repeat a read without Quart; see `Replay`."""
        request = original.repeat()
        try:
            response = await self.run(request, handler, False, disconnect)
        except Abandoned:
            return None
        except Exception as error:
            response = self.error_response(request, error)
        self.record(request, response.status)
        return response

    def record(self, request: Request, status: int) -> None:
        """Count a response."""
        self._supervisor.call(self._counter.record, request, status)

    def error_response(self, request: Request, error: BaseException) -> Response:
        """Map an exception to a response in the format of the request's API. An unexpected one is reported."""
        error = lone_error(error)
        if problem := as_problem(error, request.path):
            return problem.response(request.path)
        error.add_note(f"while handling {request.method} {quote_input(request.path)}")
        self._supervisor.report(__name__, error)
        return Problem(500, "INTERNAL", find_shortage(error) or INTERNAL_ERROR).response(request.path)

    async def _call_async(self, request: Request, handler: Handler) -> Response:
        async with holding_slot(self._slots):
            await yield_if_busy()  # decoding the largest body takes a tenth of a second
            request.remote_slots = self._remote_slots
            request.cancel_scope = trio.CancelScope()
            client = request.scope.get("client")
            with request.cancel_scope, requested_via(f"{request.method} {request.rule}", client[0] if client else ""):
                response: Response = await request.call(handler)
            return response

    async def _wait(self, request: Request, pending: MustWait, disconnect: Trigger) -> bool:
        """Wait for a blocking query, and return whether its client is still connected."""
        began = trio.current_time()
        is_woken = None
        self._counter.waiting += 1
        try:
            async with cancel_when(disconnect):
                is_woken = await wait_unless_closing(pending.wait, request.closing, pending.timeout_s)
                request.waited_s += trio.current_time() - began if is_woken else inf
        finally:
            self._counter.waiting -= 1
        await yield_if_busy()  # one change may wake thousands
        return is_woken is not None


async def wait_unless_closing(wait: Callable[[], Awaitable[None]], closing: trio.Event, timeout_s: float) -> bool:
    """Await `wait()`. Return False if the timeout expires or the server begins to shut down first."""
    with trio.move_on_after(timeout_s):
        async with cancel_when(closing.wait):
            await wait()
            return True
    return False
