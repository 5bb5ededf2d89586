"""Decides where one HTTP request goes, and whether it is sent again after an error.

    the error                               is the instance avoided?    is the request sent again?
    no connection                           yes                         yes, since nothing was sent
    a broken connection, or a bad response  yes                         only if its method is safe
    a read or write timeout                 yes                         no, since the caller's time is up

httpx and httpx2 have the same interface but separate classes, so the library is an argument.
"""

from functools import lru_cache
from types import ModuleType
from typing import Any

from shoal.discovery.endpoint import Endpoint
from shoal.discovery.follower import Follower

SAFE_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
CONNECT_TIMEOUTS_MAX = 5
"""A caller that is cut off from all instances gives up after this many."""
REPEATS_MAX = 2
"""A request that crashes servers must not crash them all."""
ORIGINS_MAX = 1_024
BUFFERED_SIZE_MAX = 64 * 1024
"""A smaller response to a safe request is read at once, so that it is repeated if the server dies halfway."""


class Route:
    """The attempts of one request."""

    def __init__(self, library: ModuleType, request: Any, follower: Follower, connect_timeout_s: float) -> None:
        self._library = library
        self._request = request
        self._follower = follower
        self._balancer = follower.balancer
        self._connect_timeout_s = connect_timeout_s
        self._can_repeat = request.method in SAFE_METHODS and isinstance(request.stream, library.ByteStream)
        self._endpoint: Endpoint | None = None
        self._unreachable: set[Endpoint] = set()
        self._slow: set[Endpoint] = set()
        """Those that have missed the short timeout. That also happens when the caller itself is busy."""
        self._is_patient = False
        self._timeout_count = 0
        self._repeat_count = 0
        self._error: Exception | None = None

    def next_request(self) -> Any:
        """Return the request for the next attempt, or raise the last error if no endpoint is left."""
        request = self._request
        endpoint = self._balancer.choose(self._unreachable | self._slow) or self._balancer.choose(self._unreachable)
        self._endpoint = endpoint
        if endpoint is None:
            raise self._give_up()
        is_last_chance = endpoint in self._slow or self._timeout_count + 1 == CONNECT_TIMEOUTS_MAX
        self._is_patient = is_last_chance or len(self._balancer) == 1
        timeouts = request.extensions.get("timeout", {})
        if not self._is_patient:  # otherwise it gets all the time that the caller allows
            allowed_s = timeouts.get("connect") or self._connect_timeout_s
            timeouts = {**timeouts, "connect": min(allowed_s, self._connect_timeout_s)}
        url = request.url
        server_name = url.raw_host.decode("ascii").removesuffix(".")
        extensions = {"sni_hostname": server_name, "target": url.raw_path, **request.extensions, "timeout": timeouts}
        origin = _origin(self._library, url.scheme, endpoint.host, url.port or endpoint.port or None)
        return self._library.Request(
            request.method, origin, headers=request.headers, stream=request.stream, extensions=extensions
        )

    def should_buffer(self, response: Any) -> bool:
        """Return whether to read a response's body before returning it."""
        size = response.headers.get("content-length", "") if self._can_repeat else ""
        return size.isdecimal() and int(size) <= BUFFERED_SIZE_MAX

    def record_failure(self, error: Exception) -> bool:
        """Record the error of an attempt, and return whether to make another."""
        library = self._library
        endpoint = self._endpoint
        is_remote = isinstance(error, library.NetworkError | library.RemoteProtocolError | library.TimeoutException)
        if endpoint is None or not is_remote or isinstance(error, library.PoolTimeout):
            return False
        self._balancer.avoid(endpoint)
        self._error = error
        if isinstance(error, library.ConnectError | library.ConnectTimeout):
            is_timeout = isinstance(error, library.ConnectTimeout)
            failed = self._slow if is_timeout and not self._is_patient else self._unreachable
            failed.add(endpoint)
            self._timeout_count += is_timeout
            return self._timeout_count < CONNECT_TIMEOUTS_MAX
        self._repeat_count += 1  # possibly to the same endpoint, where another worker may serve it
        is_broken = not isinstance(error, library.TimeoutException)
        return is_broken and self._can_repeat and self._repeat_count <= REPEATS_MAX

    def _give_up(self) -> Exception:
        host = self._request.url.host
        if self._error is None:
            error: Exception = self._library.ConnectError(f"{host} has just lost its last healthy instance")
            return error
        reason = _describe(self._error)
        if self._follower.error:
            reason += f"; the list may be outdated: {self._follower.error}"
        error = type(self._error)(f"no instance of {host} could be reached; the last error was: {reason}")
        error.__cause__ = self._error
        return error


@lru_cache(ORIGINS_MAX)
def _origin(library: ModuleType, scheme: str, host: str, port: int | None) -> Any:
    """Return a URL without a path. Parsing a whole one again would cost a tenth of a small request."""
    try:
        return library.URL(scheme=scheme, host=host, port=port)
    except library.InvalidURL as error:  # the catalog accepts any text as an address
        raise library.ConnectError(str(error)) from error


def _describe(error: BaseException) -> str:
    """Return the first message in a chain of errors. Under Trio, only the innermost says why TLS has failed."""
    cause = error.__cause__ or error.__context__
    if str(error) or cause is None or not isinstance(cause, Exception):
        return str(error) or type(error).__name__
    return _describe(cause)
