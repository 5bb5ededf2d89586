"""One answer of catalog or health: the right, the wait, the body and the headers.

The body is built once for each index and cached while that stands: when a service changes, all requests that wait for
it wake at once, and only the first builds the answer. This node's own coordinate moves without a new index: answers
that show coordinates, or sort by distance, are at most `RECENT_S` old.

A list of 5,000 nodes takes a tenth of a second to build, and members can change all the time. So a large answer is
reused for a while, also for requests that wait for a change.
"""

from collections import OrderedDict
from collections.abc import Callable, Generator, Hashable
from dataclasses import dataclass
from functools import wraps
from types import MappingProxyType
from typing import Any, Final

import trio

from shoal.api.consul.catalog.query import Directory
from shoal.api.consul.query_options import Options
from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import build_with_backoff, index_of, require_change, require_delay, require_sync
from shoal.api.http.cache import AnswerCache
from shoal.api.http.encoding import write_json
from shoal.api.http.pipeline import Read
from shoal.api.http.request import Request
from shoal.api.http.responses import JSON_TYPE, RECENT_S, TEXT_TYPE, Problem, Response
from shoal.scheduler import Backoff, Steps

PLACES: Final = TopicWatch("coordinates")

LARGE_SIZE: Final = 64 * 1_024
"""Bytes of an answer that is reused for a while."""
STANDS_S_PER_BYTE: Final = 1e-6
"""A second for a megabyte: ten times as long as building it takes, so that each answer costs a tenth of the time."""
LARGE_COUNT_MAX: Final = 256
"""Large answers whose end of reuse is remembered."""

CACHED: Final = MappingProxyType({"X-Cache": "HIT", "Age": "0"})
"""Every answer comes from this node's memory, which changes arrive at by themselves."""


@dataclass(frozen=True, slots=True)
class Absent:
    """Built where a Consul answers 404."""

    sentence: str = ""


@dataclass(frozen=True, slots=True)
class Listing:
    """What a route lists."""

    scope: Scope | None
    """The right to see it; None: it needs none."""
    watches: tuple[TopicWatch, ...]
    """What the answer shows; none: it never changes."""
    key: tuple[Hashable, ...]
    """The route and its parameters besides the options; empty: the answer is not worth caching."""
    build: Callable[[Directory], Any]
    """Returns what `write_json` writes, or an `Absent`, or the steps to one of them."""
    hidden: Any
    """The answer without the right."""
    may_be_cached: bool = False
    """Whether a Consul would answer it from its agent's cache, for requests with `cached`."""
    shows_places: bool = False
    """Whether it shows coordinates."""
    shows_checks: bool = False
    """Whether it shows checks: those of this node appear with their current output, before that is published."""


Version = tuple[float, ...]
"""The index of an answer, and what else its body depends on."""

Plan = tuple[Listing, Options]
"""A request, read and checked."""


class Content:
    """An answer but for the headers that change; the last complete response is kept beside it."""

    __slots__ = ("_made_of", "_response", "body", "content_type", "status")

    def __init__(self, status: int, content_type: str, body: bytes) -> None:
        self.status = status
        self.content_type = content_type
        self.body = body
        self._made_of: tuple[int, str, bool] = (0, "", False)
        self._response: Response | None = None

    @classmethod
    def of(cls, built: Any, is_pretty: bool) -> Steps["Content"]:
        """Finish and encode what was built."""
        if isinstance(built, Generator):
            built = yield from built
        if isinstance(built, Absent):
            return cls(404, TEXT_TYPE, built.sentence.encode())
        return cls(200, JSON_TYPE, (yield from write_json(built, is_pretty)))

    def response(self, index: int, known_leader: str, is_cached: bool) -> Response:
        """Return the answer with all headers."""
        if self._response is None or self._made_of != (index, known_leader, is_cached):
            self._made_of = (index, known_leader, is_cached)
            headers = (
                ("X-Consul-Index", str(index)),
                ("X-Consul-KnownLeader", known_leader),
                ("X-Consul-LastContact", "0"),
                ("X-Consul-Effective-Consistency", "stale"),  # this node has no other mode, whatever was asked for
                *(CACHED.items() if is_cached else ()),
            )
            self._response = Response(self.body, self.status, self.content_type, headers)
        return self._response


@dataclass(frozen=True, slots=True)
class _Large:
    """A large answer that was built recently."""

    index: int
    version: Version
    stands_until: float


class Lister:
    """Answers the listings of one app."""

    def __init__(self, view: Facade, access: Access) -> None:
        self._view = view
        self._access = access
        self._kept: AnswerCache[Content] = AnswerCache()
        self._large: OrderedDict[Hashable, _Large] = OrderedDict()
        self._backoff = Backoff()
        self._leading: tuple[int, str] = (-1, "")

    def read(self, plan: Callable[..., Plan]) -> Read:
        """Return the handler of a route; `plan` reads the request, and the parameter of the rule where there is one."""

        @wraps(plan)
        def answer(request: Request, *parameters: str) -> Steps[Response]:
            try:
                listing, options = plan(request, *parameters)
            except Problem:  # a datacenter is not unknown until the node has synced
                require_sync(request, self._view.catalog)
                raise
            is_shown = listing.scope is None or self._access.shows(listing.scope, request)
            require_sync(request, self._view.catalog)
            require_change(request, self._view.catalog, listing.watches, options.index, options.wait_s)
            return self._respond(request, listing, options, is_shown)

        return answer

    def _respond(self, request: Request, listing: Listing, options: Options, is_shown: bool) -> Steps[Response]:
        index = index_of(self._view.catalog, listing.watches)
        if is_shown:
            index, content = yield from self._content(request, listing, options, index)
        else:
            content = yield from Content.of(listing.hidden, options.is_pretty)
        is_cached = listing.may_be_cached and options.query.first("cached") is not None
        return content.response(index, self._known_leader(), is_cached)

    def _content(self, request: Request, listing: Listing, options: Options, index: int) -> Steps[tuple[int, Content]]:
        """Return an answer with its index, which may be an earlier one that is recent enough."""
        if not listing.key:
            return index, (yield from self._build(listing, options))
        key = (
            *listing.key,
            options.datacenter,
            options.node_meta,
            options.filter_text,
            options.near,
            options.is_pretty,
        )
        version: Version = (index,)
        if options.near or listing.shows_places:
            places = self._view.catalog.index(PLACES)
            version = (index, places, self._view.generation, trio.current_time() // RECENT_S)
        if listing.shows_checks:
            version += (self._view.services.result_count,)
        content = self._kept.find(key, version)
        if content is not None:
            return index, content
        large = self._large.get(key)
        if large is not None and options.index:
            stands_s = large.stands_until - trio.current_time()
            content = self._kept.find(key, large.version)
            if content is not None and stands_s > 0 and large.index > options.index:
                return large.index, content
            require_delay(request, stands_s)
        wait_s = options.wait_s if options.index else 0.0
        content = yield from build_with_backoff(
            request, self._backoff, key, version, wait_s, self._build(listing, options)
        )
        self._kept.keep(key, version, content, len(content.body) + len(options.filter_text))
        self._note_large(key, index, version, len(content.body))
        return index, content

    def _note_large(self, key: Hashable, index: int, version: Version, size: int) -> None:
        self._large.pop(key, None)
        if size >= LARGE_SIZE:
            self._large[key] = _Large(index, version, trio.current_time() + size * STANDS_S_PER_BYTE)
        if len(self._large) > LARGE_COUNT_MAX:
            self._large.popitem(last=False)

    def _build(self, listing: Listing, options: Options) -> Steps[Content]:
        directory = Directory(self._view.catalog, options, self._view.members.local().name)
        return (yield from Content.of(listing.build(directory), options.is_pretty))

    def _known_leader(self) -> str:
        generation = self._view.generation
        if self._leading[0] != generation:  # of a thousand requests that wake together only one looks at all members
            self._leading = (generation, "true" if self._view.catalog.has_leader() else "false")
        return self._leading[1]
