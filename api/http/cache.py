"""Caches for responses that many clients request. An entry is valid only for the version it was built from."""

from collections.abc import Callable, Hashable
from typing import Final

import trio

from shoal.api.facade.response_cache import ResponseCache
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.node.runtime.scheduler import Steps

RECENT_S: Final = 0.1
"""How stale a response may be if its content changes constantly."""

UNSHOWN_PARAMETERS: Final = frozenset({b"index", b"wait", b"token"})
"""Query parameters that decide when and whether a response is sent, but not what it shows."""


def result_key(request: Request) -> Hashable:
    """Return a key that is equal only for requests with the same result.

    It covers the route, the redaction and all other query parameters than `UNSHOWN_PARAMETERS`. It does not cover the
    token, so it suits only the routes that show the same to every client that they admit.
    """
    pairs = request.raw_query.split(b"&")
    shown = (pair for pair in pairs if pair and pair.partition(b"=")[0] not in UNSHOWN_PARAMETERS)
    return request.rule, request.parameters, request.is_redacted, b"&".join(shown)


def entry_size(request: Request, body: bytes) -> int:
    """Return the size of an entry whose key comes from a request. A long key may have a short response."""
    return len(body) + len(request.path) + len(request.raw_query)


class CachedListing:
    """Caches each variant of a listing, plain and pretty, until its version changes."""

    def __init__(self, version: Callable[[], object], build: Callable[..., object]) -> None:
        """`build` takes a variant, of which there must be only a few, and returns a value for `write_json`."""
        self._version = version
        self._build = build
        self._cached: dict[Hashable, tuple[object, Response]] = {}

    def response(self, is_pretty: bool, *variant: Hashable) -> Response | Steps[Response]:
        """Return the cached response, or the steps that build the current one."""
        version = self._version()
        cached = self._cached.get((is_pretty, variant))
        return cached[1] if cached is not None and cached[0] == version else self._write(version, is_pretty, variant)

    def _write(self, version: object, is_pretty: bool, variant: tuple[Hashable, ...]) -> Steps[Response]:
        response = yield from write_response(self._build(*variant), is_pretty)
        self._cached[is_pretty, variant] = (version, response)
        return response


class RecentResponse:
    """Caches each variant of a constantly changing response for `RECENT_S`, or until its version changes.

    A thousand requests a second then cost no more than ten, and a client still reads its own writes.
    """

    def __init__(self, version: Callable[[], object], build: Callable[..., Response]) -> None:
        self._version = version
        self._build = build
        self._cache: ResponseCache[tuple[float, Response]] = ResponseCache()

    def response(self, *variant: Hashable) -> Response:
        """Return `build(*variant)`, calling it only if the cached result is stale."""
        version = self._version()
        now = trio.current_time()
        stale_at, response = self._cache.find(variant, version) or (now, None)
        if response is None or now >= stale_at:
            response = self._build(*variant)
            self._cache.keep(variant, version, (now + RECENT_S, response), len(response.body))
        return response
