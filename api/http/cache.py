"""Caches for responses that many clients request. An entry is valid only for the version it was built from."""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

import trio

from shoal.api.http.request import Request
from shoal.api.http.responses import Response, write_response
from shoal.node.runtime.scheduler import Steps

ENTRIES_MAX: Final = 512
"""A monitoring system repeats one request per service."""
TOTAL_SIZE_MAX: Final = 8 << 20

RECENT_S: Final = 0.1
"""How stale a response may be if its content changes constantly."""

UNSHOWN_PARAMETERS: Final = frozenset({b"index", b"wait", b"token"})
"""Query parameters that decide when and whether a response is sent, but not what it shows."""

T = TypeVar("T")


class ResponseCache(Generic[T]):
    """An LRU cache that holds one version per key."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Hashable, tuple[object, T, int]] = OrderedDict()
        self._size = 0

    def find(self, key: Hashable, version: object) -> T | None:
        """Return the value of exactly this version, or None."""
        entry = self._entries.get(key)
        if entry is None or entry[0] != version:
            return None
        self._entries.move_to_end(key)
        return entry[1]

    def keep(self, key: Hashable, version: object, value: T, size: int) -> None:
        """Replace the key's entry with a value of `size` bytes. A value larger than the cache is not stored."""
        self._drop(key)
        if size > TOTAL_SIZE_MAX:
            return
        self._entries[key] = (version, value, size)
        self._size += size
        while len(self._entries) > ENTRIES_MAX or self._size > TOTAL_SIZE_MAX:
            self._drop(next(iter(self._entries)))

    def _drop(self, key: Hashable) -> None:
        entry = self._entries.pop(key, None)
        if entry is not None:
            self._size -= entry[2]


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
