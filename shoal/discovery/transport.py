"""The transports of `shoal.httpx` and `shoal.httpx2`, apart from the library's base classes."""

from collections.abc import Iterable
from types import ModuleType
from typing import Any

from shoal.discovery.directory import Source
from shoal.discovery.endpoint import NoInstance
from shoal.discovery.names import DOMAINS
from shoal.discovery.per_name import PerName
from shoal.discovery.picker import FIRST_LIST_S, Picker
from shoal.discovery.routing import Route
from shoal.node.arguments import as_timeout

CONNECT_TIMEOUT_S = 1.0


class _Pools:
    """A picker, and one connection pool for each name.

    A pool finds connections by address. If names shared one, a connection that TLS has verified for one name could
    carry the requests of another. A pool that `PerName` drops is left to its open responses and the garbage collector.
    """

    library: ModuleType
    _pool_class: str

    def __init__(
        self,
        source: Source,
        *,
        connect_timeout: float = CONNECT_TIMEOUT_S,
        domains: Iterable[str] = DOMAINS,
        **options: Any,
    ) -> None:
        """Create a transport.

        Args:
            source: A `Cluster`, a Trio `Node`, a `Client` or an `AsyncClient`.
            connect_timeout: The seconds after which another instance is tried, if there is one.
            domains: The domains of the names, if the agents use `--dns-domain`.
            **options: As for `httpx.HTTPTransport`, such as `verify`, `http2` and `limits`. The limits apply to each
                name, and `proxy` applies only to other URLs.
        """
        self._picker = Picker(source, domains=domains)
        self._connect_timeout_s = as_timeout(connect_timeout)
        tls_options = {key: options.pop(key) for key in ("verify", "cert", "trust_env") if key in options}
        options["verify"] = self.library.create_ssl_context(**tls_options)  # once, because it takes milliseconds
        self._direct = getattr(self.library, self._pool_class)(**options)
        self._pool_options = {**options, "proxy": None, "uds": None}
        self._pools: PerName[Any] = PerName()

    def _create_pool(self, _: str) -> Any:
        return getattr(self.library, self._pool_class)(**self._pool_options)

    def _release(self) -> list[Any]:
        self._picker.close()
        return [self._direct, *self._pools.clear()]


class SyncTransport(_Pools):
    """See `shoal.httpx.Transport`."""

    _pool_class = "HTTPTransport"

    def handle_request(self, request: Any) -> Any:
        """Send a request to an instance of its host, or else as usual."""
        host = request.url.host
        if not self._picker.handles(host):
            return self._direct.handle_request(request)
        try:
            follower = self._picker._find(host, _lookup_timeout_s(request))
        except NoInstance as error:
            raise self.library.ConnectError(str(error)) from error
        pool = self._pools.get(host, self._create_pool)
        route = Route(self.library, request, follower, self._connect_timeout_s)
        while True:
            try:
                response = pool.handle_request(route.next_request())
                if route.should_buffer(response):
                    self._buffer(response)
                route.record_response()
                return response
            except self.library.TransportError as error:
                route.retry_or_raise(error)

    def _buffer(self, response: Any) -> None:
        stream = response.stream
        try:
            response.stream = self.library.ByteStream(b"".join(stream))
        finally:
            stream.close()

    def close(self) -> None:
        """Close all connections, and stop watching the names."""
        for pool in self._release():
            pool.close()


class AsyncTransport(_Pools):
    """See `shoal.httpx.AsyncTransport`."""

    _pool_class = "AsyncHTTPTransport"

    async def handle_async_request(self, request: Any) -> Any:
        """Send a request to an instance of its host, or else as usual."""
        host = request.url.host
        if not self._picker.handles(host):
            return await self._direct.handle_async_request(request)
        try:
            follower = await self._picker._find_async(host, _lookup_timeout_s(request))
        except NoInstance as error:
            raise self.library.ConnectError(str(error)) from error
        pool = self._pools.get(host, self._create_pool)
        route = Route(self.library, request, follower, self._connect_timeout_s)
        while True:
            try:
                response = await pool.handle_async_request(route.next_request())
                if route.should_buffer(response):
                    await self._buffer(response)
                route.record_response()
                return response
            except self.library.TransportError as error:
                route.retry_or_raise(error)

    async def _buffer(self, response: Any) -> None:
        stream = response.stream
        try:
            response.stream = self.library.ByteStream(b"".join([chunk async for chunk in stream]))
        finally:
            await stream.aclose()

    async def aclose(self) -> None:
        """Close all connections, and stop watching the names."""
        for pool in self._release():
            await pool.aclose()


def _lookup_timeout_s(request: Any) -> float:
    """Return how long a request may wait for a list. Like a DNS lookup, that is part of connecting."""
    timeout_s: float | None = request.extensions.get("timeout", {}).get("connect")
    return FIRST_LIST_S if timeout_s is None else timeout_s
