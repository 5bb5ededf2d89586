"""Decides where one HTTP request goes, and whether it is sent again after an error.

    the error                               evidence against the instance   is the request sent again?
    a refused connection, or failed TLS     strong                          yes, since nothing was sent
    a connect timeout, or a local error     weak                            yes, since nothing was sent
    a broken connection, or a bad response  weak                            only if its method is safe
    a read or write timeout                 weak, and only if it recurs     no, since the caller's time is up

`balancer` explains what the evidence does to an instance's share.

httpx and httpx2 have the same interface but separate classes, so the library is an argument.
"""

import errno
import time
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
CAUSES_MAX = 8
"""How far a chain of errors is followed. It may have a cycle."""
ORIGINS_MAX = 1_024
BUFFERED_SIZE_MAX = 64 * 1024
"""A smaller response to a safe request is read at once, so that it is repeated if the server dies halfway."""
LOCAL_ERRNOS = frozenset(
    {errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM, errno.EADDRNOTAVAIL, errno.ENETDOWN, errno.ENETUNREACH}
)
"""The caller has run out of files, memory or ports, or has lost its own network."""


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
        self._broken: set[Endpoint] = set()
        """Those whose connection broke. If no other is left, another worker at the same port may serve the request."""
        self._sent_at = 0.0
        self._is_patient = False
        self._timeout_count = 0
        self._repeat_count = 0
        self._error: Exception | None = None

    def next_request(self) -> Any:
        """Return the request for the next attempt, or raise the last error if no endpoint is left."""
        request = self._request
        endpoint = self._choose()
        self._endpoint = endpoint
        self._sent_at = time.monotonic()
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
        extensions = {"sni_hostname": server_name, **request.extensions, "timeout": timeouts}
        redirected = _redirect(self._library, url, endpoint)
        return self._library.Request(
            request.method, redirected, headers=request.headers, stream=request.stream, extensions=extensions
        )

    def should_buffer(self, response: Any) -> bool:
        """Return whether to read a response's body before returning it."""
        size = response.headers.get("content-length", "") if self._can_repeat else ""
        return size.isdecimal() and int(size) <= BUFFERED_SIZE_MAX

    def record_response(self) -> None:
        """Record that the attempt has got a response, whatever its status."""
        if self._endpoint is not None:
            self._balancer.record_connected(self._endpoint, self._sent_at)
            self._balancer.record_response(self._endpoint)

    def retry_or_raise(self, error: Exception) -> None:
        """Record the error of an attempt. Return if another should be made, or else raise the caller's error."""
        library = self._library
        endpoint = self._endpoint
        is_remote = isinstance(error, library.NetworkError | library.RemoteProtocolError | library.TimeoutException)
        if endpoint is None or not is_remote or isinstance(error, library.PoolTimeout):
            raise error
        self._error = error
        if isinstance(error, library.ConnectTimeout):
            should_retry = self._on_connect_timeout(endpoint)
        elif isinstance(error, library.ConnectError):
            should_retry = self._on_connect_error(endpoint, error)
        elif isinstance(error, library.TimeoutException):
            self._balancer.record_timeout(endpoint, self._sent_at)
            should_retry = False
        else:
            should_retry = self._on_broken_connection(endpoint)
        if should_retry:
            return
        if self._follower.error:
            raise type(error)(self._explain(error)) from error
        raise error

    def _on_connect_timeout(self, endpoint: Endpoint) -> bool:
        self._balancer.record_connection_failure(endpoint, self._sent_at)
        failed = self._unreachable if self._is_patient else self._slow
        failed.add(endpoint)
        self._timeout_count += 1
        return self._timeout_count < CONNECT_TIMEOUTS_MAX

    def _on_connect_error(self, endpoint: Endpoint, error: Exception) -> bool:
        if _is_local(error):
            self._balancer.record_connection_failure(endpoint, self._sent_at)
        else:
            self._balancer.avoid(endpoint)
        self._unreachable.add(endpoint)
        return True

    def _on_broken_connection(self, endpoint: Endpoint) -> bool:
        self._balancer.record_connection_failure(endpoint, self._sent_at)
        self._broken.add(endpoint)
        self._repeat_count += 1
        return self._can_repeat and self._repeat_count <= REPEATS_MAX

    def _choose(self) -> Endpoint | None:
        choose = self._balancer.choose
        return choose(self._unreachable | self._slow | self._broken) or choose(self._unreachable)

    def _give_up(self) -> Exception:
        host = self._request.url.host
        if self._error is None:
            error: Exception = self._library.ConnectError(f"{host} has just lost its last healthy instance")
            return error
        reason = self._explain(self._error)
        error = type(self._error)(f"no instance of {host} could be reached; the last error was: {reason}")
        error.__cause__ = self._error
        return error

    def _explain(self, error: Exception) -> str:
        if outage := self._follower.error:
            return f"{_describe(error)}; the list may be outdated: {outage}"
        return _describe(error)


def _redirect(library: ModuleType, url: Any, endpoint: Endpoint) -> Any:
    """Return a URL with an endpoint's address. Tracing that wraps the library's own transport reports this URL."""
    origin = _origin(library, url.scheme, endpoint.host, url.port or endpoint.port or None)
    try:
        # `copy_with` parses the whole URL again, which would cost a tenth of a small request. Both URLs are already
        # valid, so their parsed parts are combined for as long as the library stores them in this way.
        address = origin._uri_reference
        redirected = library.URL(origin)
        redirected._uri_reference = url._uri_reference._replace(host=address.host, port=address.port)
    except AttributeError, TypeError, ValueError:
        return url.copy_with(host=origin.host, port=origin.port)
    return redirected


@lru_cache(ORIGINS_MAX)
def _origin(library: ModuleType, scheme: str, host: str, port: int | None) -> Any:
    """Return a URL without a path, in which the library has validated and normalized the address."""
    try:
        return library.URL(scheme=scheme, host=host, port=port)
    except library.InvalidURL as error:  # the catalog accepts any text as an address
        raise library.ConnectError(str(error)) from error


def _describe(error: BaseException, depth: int = CAUSES_MAX) -> str:
    """Return the first message in a chain of errors. Under Trio, only the innermost says why TLS has failed."""
    cause = error.__cause__ or error.__context__
    if str(error) or not depth or not isinstance(cause, Exception):
        return str(error) or type(error).__name__
    return _describe(cause, depth - 1)


def _is_local(error: BaseException | None, depth: int = CAUSES_MAX) -> bool:
    """Return whether a chain of errors blames this host. The async libraries group the errors of their attempts."""
    if error is None or not depth:
        return False
    if isinstance(error, OSError) and error.errno:  # its context is whatever error the caller was handling
        return error.errno in LOCAL_ERRNOS
    if isinstance(error, BaseExceptionGroup):
        return any(_is_local(one, depth - 1) for one in error.exceptions)
    return _is_local(error.__cause__ or error.__context__, depth - 1)
