"""Reads that are answered from memory before Quart, which costs more than the rest of the way together.

A route that reads is one function of the request and of the node's state now. `FastPath.route` registers it, and it is
called in three places: `api.http.middleware` finds it by the path; Quart's route, made of it, adds every refusal, and waits
where the answer has not changed yet (`MustWait`); and the server replays it for a client that repeats its request
(`api.http.server.replay`).

A route that lists returns the steps that build its answer (`api.http.steps`). Only Quart's route can go on with them after
the first portion.

Routes that change something, stream, read files, or refuse everybody are not made so: tests/api/read_routes.py lists
them, each with its reason.
"""

import re
from collections.abc import Awaitable, Callable, Iterable, Mapping, MutableMapping, Sequence
from functools import wraps
from typing import Any, Final, NamedTuple

import trio
from quart import Response, request
from quart_trio import QuartTrio
from werkzeug.datastructures import Headers
from werkzeug.routing import BaseConverter

from shoal.api.http.query import Query
from shoal.api.http.read_pace import ReadPace
from shoal.api.http.responses import RawResponse
from shoal.api.http.steps import Steps
from shoal.turns import take_next_turn, take_turn

GET: Final = ("GET",)
GET_HEAD: Final = ("GET", "HEAD")
"""The server omits the body of the answer to a HEAD."""

SLOT: Final = "shoal.slot"
"""Key of an ASGI scope: the request's `api.http.middleware.ConcurrencySlot`."""
BEGUN: Final = "shoal.begun"
"""Key of an ASGI scope: the steps that are left of an answer that the fast path began."""
CLOSING: Final = "shoal.closing"
"""Key of an ASGI scope's `state`: a trio.Event that is set when the server is about to stop."""
UNPACED: Final = ("/livez", "/readyz", "/v1/agent/health")
"""They cost nothing, and a supervisor ends a node that answers them late."""

PORTION_S: Final = 0.02
"""Seconds of steps in one turn. A round of the loop has 50 ms and two turns, and may take 100 ms."""

TokenReader = Callable[[Headers, bytes], str]
"""Returns the token in a request's headers or in its query, as bytes; empty: none."""

_PARAMETER: Final = re.compile(r"<(\w+):\w+>\Z")
"""At the end of a rule, with the name of its converter."""


class RawRequest:
    """One request, as its ASGI scope has it. Each part is read once, however often the request is replayed."""

    __slots__ = ("_headers", "_query", "_tokens", "has_rested", "rule", "scope", "waited_s")

    def __init__(self, scope: MutableMapping[str, Any]) -> None:
        self.scope = scope
        self.rule = ""
        """The route that the fast path found."""
        self.waited_s = 0.0
        """Seconds that it has waited for a change; infinite: its time is up."""
        self.has_rested = False
        """Whether it has waited behind an answer that was slow to build."""
        self._query: Query | None = None
        self._headers: Headers | None = None
        self._tokens: dict[TokenReader, str] = {}

    @property
    def raw_query(self) -> bytes:
        """The bytes of the query."""
        raw: bytes = self.scope["query_string"]
        return raw

    def query(self) -> Query:
        """Return the parameters.

        Raises:
            InvalidRequest: as `Query.parse`.
        """
        if self._query is None:
            self._query = Query.parse(self.raw_query)
        return self._query

    def headers(self) -> Headers:
        """Return the headers."""
        if self._headers is None:
            pairs = self.scope["headers"]
            self._headers = Headers([(name.decode("latin-1"), value.decode("latin-1")) for name, value in pairs])
        return self._headers

    def token(self, read: TokenReader) -> str:
        """Return the token, read as `read` does.

        Raises:
            InvalidRequest: as `read`.
        """
        token = self._tokens.get(read)
        if token is None:
            token = self._tokens[read] = read(self.headers(), self.raw_query)
        return token


def current_request() -> RawRequest:
    """Return Quart's current request."""
    return RawRequest(request.scope)  # type: ignore[arg-type]  # a TypedDict is a mapping of this kind


class MustWait(Exception):
    """The answer is not due yet. After `wait` the whole request is answered again: a right may have ended meanwhile."""

    def __init__(self, wait: Callable[[], Awaitable[None]]) -> None:
        """`wait` returns once the answer may be due."""
        super().__init__()
        self.wait = wait


Read = Callable[..., RawResponse | Steps[RawResponse]]
"""Answers a path from memory: called with the request and, where the rule ends with a parameter, its text.

Raises:
    Problem, InvalidRequest: the request is refused.
    MustWait: the answer is not due yet; never after the first step.
"""


class _Prefix(NamedTuple):
    """All paths with one prefix."""

    rule: str
    read: Read
    takes: Callable[[str], object]
    """Returns whether what follows is a valid parameter of the rule."""


class FastPath:
    """The reads of one listener, by path."""

    def __init__(self, converters: Mapping[str, type[BaseConverter]], pace: ReadPace) -> None:
        """`converters` are Quart's, by the names that its rules use."""
        self._converters = converters
        self._pace = pace
        self._reads: dict[tuple[str, str], Read] = {}
        self._prefixes: dict[tuple[str, str], _Prefix] = {}
        self._depths: list[int] = []
        """How many slashes a prefix may have."""

    def add_routes(self, app: QuartTrio, group: str, rows: Iterable[tuple[str, str, Callable[..., Any]]]) -> None:
        """Add routes to an app, each a rule, its method and the handler; those with GET are reads."""
        for rule, method, handler in rows:
            answer = self.route(rule, handler) if method == "GET" else handler
            app.add_url_rule(rule, f"{group} {handler.__name__}", answer, methods=(method,))

    def route(self, rule: str, read: Read, methods: Sequence[str] = GET_HEAD) -> Callable[..., Awaitable[Response]]:
        """Add a rule with the methods of its route; return the handler for Quart's route."""
        for method in methods:
            self._add(rule, method, read)

        @wraps(read)
        async def handler(**parameters: str) -> Response:
            current = current_request()
            while True:
                if rule not in UNPACED and BEGUN not in current.scope:
                    await self._rest(current)
                try:
                    return (await self._read_whole(read, current, *parameters.values())).as_quart()
                except MustWait as pending:
                    await pending.wait()

        return handler

    async def _rest(self, request: RawRequest) -> None:
        """Wait until a read may begin, without a slot among the requests in service."""
        await take_turn()
        if not self._pace.allows(trio.current_time()):
            request.scope[SLOT].release()
            async with self._pace.first_in_line():
                await request.scope[SLOT].acquire()
                await take_turn()

    def _begin(
        self, began: float, read: Read, request: RawRequest, *parameters: str
    ) -> RawResponse | Steps[RawResponse]:
        """Return an answer, or the steps that are left of it after one portion."""
        try:
            made = read(request, *parameters)
            return made if isinstance(made, RawResponse) else _run_portion(began, made) or made
        finally:
            self._pace.note(began, trio.current_time())

    async def _read_whole(self, read: Read, request: RawRequest, *parameters: str) -> RawResponse:
        made = request.scope.pop(BEGUN, None) or self._begin(trio.current_time(), read, request, *parameters)
        if isinstance(made, RawResponse):
            return made
        is_behind = self._pace.long_read.locked()
        async with self._pace.long_read:
            if is_behind:  # the read before may have built the same answer
                await self._pace.rest()
                made = self._begin(trio.current_time(), read, request, *parameters)
            return made if isinstance(made, RawResponse) else await self._finish(request, made)

    async def _finish(self, request: RawRequest, steps: Steps[RawResponse]) -> RawResponse:
        """Run all steps, also if the client hangs up: its next try finds the answer cached. A stop cancels them."""
        stopping: trio.Event | None = request.scope.get("state", {}).get(CLOSING)
        answer = None
        while answer is None:
            with trio.CancelScope(shield=stopping is None or not stopping.is_set()):
                await take_next_turn()
            began = trio.current_time()
            try:
                answer = _run_portion(began, steps)
            finally:
                self._pace.note(began, trio.current_time())
        return answer

    def _try(self, began: float, read: Read, request: RawRequest, *parameters: str) -> RawResponse | None:
        made = self._begin(began, read, request, *parameters)
        if isinstance(made, RawResponse):
            return made
        request.scope[BEGUN] = made
        return None

    def _add(self, rule: str, method: str, read: Read) -> None:
        parameter = _PARAMETER.search(rule)
        if parameter is None:
            self._reads[method, rule] = read
            return
        prefix = rule[: parameter.start()]
        takes = re.compile(self._converters[parameter[1]].regex).fullmatch
        self._prefixes[method, prefix] = _Prefix(rule, read, takes)
        self._depths = sorted({*self._depths, prefix.count("/")})

    def answer(self, request: RawRequest) -> RawResponse | None:
        """Answer a request; None: Quart is to answer, for an unknown path, a refusal, a wait or a long answer."""
        method, path = request.scope["method"], request.scope["path"]
        now = trio.current_time()
        if not self._pace.allows(now) and path not in UNPACED:
            return None
        read = self._reads.get((method, path))
        try:
            if read is not None:
                request.rule = path
                return self._try(now, read, request)
            for depth in self._depths:
                parts = path.split("/", depth)
                if len(parts) <= depth:
                    return None
                rest = parts[depth]
                found = self._prefixes.get((method, path[: len(path) - len(rest)]))
                if found is not None and found.takes(rest):
                    request.rule = found.rule
                    return self._try(now, found.read, request, rest)
        except Exception:  # Quart's route fails in the same way, words the refusal, and logs an internal error
            return None
        return None


def _run_portion(began: float, steps: Steps[RawResponse]) -> RawResponse | None:
    """Run steps until `PORTION_S` after `began`, one at least; None: there are more."""
    clock, until = trio.lowlevel.current_clock().current_time, began + PORTION_S
    try:
        next(steps)
        while clock() < until:
            next(steps)
    except StopIteration as end:
        answer: RawResponse = end.value
        return answer
    return None
