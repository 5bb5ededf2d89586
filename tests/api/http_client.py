"""HTTP requests to an app: through Quart's test client, or over a socket of the loopback interface."""

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, ClassVar
from urllib.parse import unquote

import trio
from quart_trio import QuartTrio
from werkzeug.routing import Map

import shoal.api.app
from shoal.api.app import HttpSettings, build_consul_app, build_http_app
from shoal.api.facade import Facade
from shoal.api.http.operation import ATTRIBUTE, operation
from shoal.api.http.quart_app import HttpApp, make_blueprint
from shoal.api.http.server import CONNECTIONS_MAX, ListenConfig, serve
from shoal.protocol.address import Address
from tests.api.memory_node import ADMIN_TOKEN

ADMIN = {"Authorization": f"Bearer {ADMIN_TOKEN}"}

TIME_DEPENDENT = re.compile("metrics|agent/self|cluster/members|coordinate|near|index")
"""Targets whose responses an app caches or delays for some time."""

server = "asgi"
"""What `fetch` goes through: "asgi" calls the app directly; "h11" and "hypercorn" serve it on a socket."""


class SharedMapApp(HttpApp):
    """Shares its URL map with apps that have the same rules: tests build thousands, and the map is most of the cost.

    Views, hooks and caches are never shared. An app that gains an ordinary Quart route gets a map of its own.
    """

    maps: ClassVar[dict[tuple, Map]] = {}

    @property
    def url_map(self) -> Map:
        if self._shared is None and self._deferred:
            key = tuple((rule, endpoint, *options["methods"]) for rule, endpoint, _, options in self._deferred)
            if key not in self.maps:
                deferred = self._deferred
                self.maps[key] = self._build_map()
                self._deferred = deferred
            self._shared = self.maps[key]
        return self._shared or self._own

    @url_map.setter
    def url_map(self, url_map: Map) -> None:
        self._own, self._shared, self._deferred = url_map, None, []

    def add_url_rule(self, rule, endpoint=None, view_func=None, **options) -> None:
        is_from_a_route_table = "implies_head" in options
        if self._deferred is not None and not is_from_a_route_table:
            self._build_map()
        if self._deferred is None:
            super().add_url_rule(rule, endpoint, view_func, **options)
        else:
            self._shared = None  # the documentation's routes are added after it has read the others
            self._deferred.append((rule, endpoint, view_func, options))
            self.view_functions[endpoint] = view_func

    def _build_map(self) -> Map:
        deferred, self._deferred, self._shared = self._deferred, None, None
        self._own = self.url_map_class(converters=self._own.converters, merge_slashes=self._own.merge_slashes)
        for *arguments, options in deferred:
            self.add_url_rule(*arguments, **options)
        return self._own


shoal.api.app.HttpApp = SharedMapApp


@dataclass(frozen=True)
class HttpResponse:
    """An HTTP response."""

    status: int
    headers: dict[str, str]
    """Names in lower case."""
    body: bytes

    @property
    def text(self) -> str:
        """The body as text."""
        return self.body.decode()

    @property
    def json(self) -> Any:
        """The body as JSON."""
        return json.loads(self.body)


def make_app(view: Facade, allowed_hosts: frozenset[str] = frozenset(), acl: bool = False) -> QuartTrio:
    """Build the app of the main listener."""
    return build_http_app(view, HttpSettings(allowed_hosts, acl))


def add_routes(app, routes):
    """Register a route table as a new blueprint. A handler without a declaration is declared open."""
    routes = [(*route, one if hasattr(one, ATTRIBUTE) else operation(None)(partial(one))) for *route, one in routes]
    app.register_blueprint(make_blueprint(f"test{len(app.blueprints)}", routes))


@lru_cache(maxsize=4)
def _recent_app(make, view, acl, _trio_run):
    return make(view, acl=acl)


def _app_for(make, view, acl, target):
    """Reuse the app of the test's earlier requests, unless the response would then depend on the test's speed."""
    if TIME_DEPENDENT.search(target):
        return make(view, acl=acl)
    return _recent_app(make, view, acl, trio.lowlevel.current_trio_token())


async def fetch(
    view: Facade,
    method: str,
    target: str,
    headers: dict[str, str] | None = None,
    body: bytes = b"",
    acl: bool = False,
) -> HttpResponse:
    """Send one request to the app of the main listener, without a socket."""
    return await fetch_app(_app_for(make_app, view, acl, target), method, target, headers, body)


def make_consul_app(view: Facade, acl: bool = False) -> QuartTrio:
    """Build the app of Consul's dialect."""
    return build_consul_app(view, HttpSettings(acl=acl))


async def fetch_consul(
    view: Facade,
    method: str,
    target: str,
    body: object = None,
    headers: dict[str, str] | None = None,
    acl: bool = False,
) -> HttpResponse:
    """Send one request to the app of Consul's dialect; a body that is not bytes is sent as JSON."""
    data = body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode()
    return await fetch_app(_app_for(make_consul_app, view, acl, target), method, target, headers, data)


async def fetch_app(
    app: QuartTrio, method: str, target: str, headers: dict[str, str] | None = None, body: bytes = b""
) -> HttpResponse:
    """Send one request to an app, through the selected `server`. The target is sent as it is written."""
    path, _, query = target.partition("?")
    sent: list[dict[str, Any]] = []
    all_headers = {"Host": "127.0.0.1:4646", **(headers or {})}
    if body:
        all_headers["Content-Length"] = str(len(body))
    if server != "asgi" and method != "HEAD":  # the tests read the body that a server omits
        async with serving(app) as address, (client := await RawClient.connect(address)).stream:
            lines = "".join(f"{name}: {value}\r\n" for name, value in all_headers.items())
            await client.send(f"{method} {target} HTTP/1.1\r\n".encode() + f"{lines}\r\n".encode("latin-1") + body)
            response = await client.read_answer()
        response.headers.pop("date")
        return response
    scope = {
        "type": "http",
        "asgi": {"spec_version": "2.1", "version": "3.0"},
        "http_version": "1.1",
        "method": method,
        "scheme": "http",
        "path": unquote(path),
        "raw_path": path.encode(),
        "query_string": query.encode(),
        "root_path": "",
        "headers": [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in all_headers.items()],
        "client": ("127.0.0.1", 1),
        "server": ("127.0.0.1", 4646),
        "state": {},
        "extensions": {},
    }
    feed = [{"type": "http.request", "body": body, "more_body": False}]

    async def receive() -> dict[str, Any]:
        if feed:
            return feed.pop()
        await trio.sleep_forever()
        raise AssertionError

    async def send(message: dict[str, Any]) -> None:
        await trio.lowlevel.checkpoint()
        sent.append(message)

    await app(scope, receive, send)  # type: ignore[arg-type]
    start = sent[0]
    return HttpResponse(
        start["status"],
        {name.decode().lower(): value.decode() for name, value in start["headers"]},
        b"".join(message["body"] for message in sent[1:]),
    )


def seen_from(client, app):
    """Wrap an app so that every request seems to come from this address."""
    return lambda scope, receive, send: app(scope | {"client": client and (client, 1)}, receive, send)


@asynccontextmanager
async def serving(
    app: QuartTrio, shutdown: trio.Event | None = None, connections_max: int = CONNECTIONS_MAX
) -> AsyncIterator[Address]:
    """Serve an app on a free port of loopback; it is stopped in order."""
    shutdown = trio.Event() if shutdown is None else shutdown
    config = ListenConfig(
        Address("127.0.0.1", 0), connections_max=connections_max, uses_hypercorn=server == "hypercorn"
    )
    async with trio.open_nursery() as nursery:
        address: Address = await nursery.start(serve, app, config, shutdown)
        try:
            yield address
        finally:
            shutdown.set()
        # a test that leaves connections open must end too
        nursery.cancel_scope.deadline = trio.current_time() + 10


class RawClient:
    """An HTTP/1.1 client that sends and reads bytes, so that a test sees what a server does to one connection."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self._held = b""

    @classmethod
    async def connect(cls, address: Address) -> RawClient:
        """Open a connection."""
        return cls(await trio.open_tcp_stream(address.host, address.port))

    async def send(self, request: bytes) -> None:
        """Send bytes as they are."""
        await self.stream.send_all(request)

    async def read_until(self, mark: bytes) -> bytes:
        """Read up to and with a mark; what is there if the connection ends first."""
        while mark not in self._held:
            chunk = await self.stream.receive_some(65_536)
            if not chunk:
                rest, self._held = self._held, b""
                return rest
            self._held += chunk
        end = self._held.index(mark) + len(mark)
        taken, self._held = self._held[:end], self._held[end:]
        return taken

    async def read_answer(self) -> HttpResponse:
        """Read one response."""
        head = (await self.read_until(b"\r\n\r\n")).decode()
        first, *lines = head.strip().split("\r\n")
        headers = {line.partition(":")[0].lower(): line.partition(":")[2].strip() for line in lines}
        body = b""
        if "transfer-encoding" in headers:
            while chunk := (await self._read(int(await self.read_until(b"\r\n"), 16) + 2))[:-2]:
                body += chunk
        else:
            body = await self._read(int(headers.get("content-length", 0)))
        return HttpResponse(int(first.split()[1]), headers, body)

    async def _read(self, size: int) -> bytes:
        while len(self._held) < size:
            received = await self.stream.receive_some(65_536)
            assert received, "the connection was closed"
            self._held += received
        data, self._held = self._held[:size], self._held[size:]
        return data

    async def fetch(self, method: str, target: str, extra: str = "") -> HttpResponse:
        """Send one request without a body and read its answer."""
        await self.send(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{extra}\r\n".encode())
        return await self.read_answer()
