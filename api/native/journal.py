"""Searches of the journal, the history that a node keeps on disk."""

from collections.abc import Callable
from math import inf
from typing import Any, Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.journal import Search
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.encoding import JsonList, JsonObject, format_moment
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.request import Request, parse_index
from shoal.api.http.responses import Problem, Response, quote_input, write_response
from shoal.api.native.answers import JournalAnswer
from shoal.api.native.event import read_moment
from shoal.api.native.handlers import Handlers
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.scheduler import run_job
from shoal.protocol.error import InvalidRequest

LIMIT: Final = 200
LIMIT_MAX: Final = 1_000
SEARCHES_MAX: Final = 16
"""Searches run one at a time, and each holds one of the listener's slots for writes while it waits."""

SCOPES: Final = {
    "member": Scope.NODE_READ,
    "service": Scope.SERVICE_READ,
    "check": Scope.SERVICE_READ,
    "admin": Scope.ADMIN,
    "agent": Scope.NODE_READ,
}

PARAMETERS: Final = (
    Parameter(
        "kind",
        "Any of `member` and `agent`; `service` and `check`, which need `service:read` instead; and `admin`, which "
        "needs an admin token. `all` is every kind that the token may read, and the default is that without `admin`.",
        list[str],
    ),
    Parameter("name", "The name or ID of a member, service, check or token, in any case."),
    Parameter("since", "An RFC 3339 time, or an age such as `12h`. The default is the start of the journal."),
    Parameter("until", "An RFC 3339 time, or an age. The default is the end of the journal."),
    Parameter("limit", f"Entries per page, from 1 to {LIMIT_MAX}. The default is {LIMIT}.", int),
    Parameter("cursor", "The `next` field of the previous page."),
)


class JournalRoutes(Handlers):
    """The handler for /v1/cluster/journal."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._searches = trio.Semaphore(SEARCHES_MAX)

    @operation(Scope.NODE_READ, *PARAMETERS, PRETTY, answer=JournalAnswer)
    async def search(self, request: Request) -> Response:
        """List what this node has recorded on disk, newest first: changes, administrative actions and downtime."""
        query, journal = request.query(), self._facade.journal
        search = read_search(query.first, self._allowed_kinds(request))
        if not self._searches.value:
            message = "too many searches of the journal are waiting: try again later"
            raise Problem(429, "TOO_MANY_REQUESTS", message, {"Retry-After": "1"})
        async with self._searches:
            page = await journal.search(search)
            fields = {
                "entries": JsonList(map(entry_answer, page.entries)),
                "next": None if page.cursor is None else str(page.cursor),
                "kinds": search.kinds,
                "whole_since": format_moment(page.whole_since),
                "failure": journal.failure,
            }
            return await run_job(lambda body: write_response(body, query.is_pretty), JsonObject(fields.items()))

    def _allowed_kinds(self, request: Request) -> list[str]:
        wanted = [kind.strip() for text in request.query().every("kind") if text for kind in text.split(",")]
        if wanted in ([], ["all"]):
            self._access.require(Scope.NODE_READ, request)
            kinds = [kind for kind in SCOPES if wanted or kind != "admin"]
            return [kind for kind in kinds if self._access.follow(SCOPES[kind], request)()]
        for kind in dict.fromkeys(wanted):
            self._access.require(SCOPES.get(kind, Scope.NODE_READ), request)
            if kind not in SCOPES:
                raise InvalidRequest(f"unknown kind {quote_input(kind)}: choose from {', '.join(SCOPES)}")
        return [kind for kind in SCOPES if kind in wanted]


def read_search(parameter: Callable[[str], str | None], kinds: list[str]) -> Search:
    """Build a search from its parameters, which `parameter` returns by name."""
    since = read_moment(text) if (text := parameter("since")) else -inf
    until = read_moment(text, "until") if (text := parameter("until")) else inf
    if since > until:
        raise InvalidRequest("since is later than until: swap them")
    try:
        limit = parse_index(parameter("limit") or str(LIMIT))
    except ValueError:
        limit = 0
    if not 1 <= limit <= LIMIT_MAX:
        raise InvalidRequest(f"limit must be a whole number from 1 to {LIMIT_MAX}")
    try:
        cursor = parse_index(text) if (text := parameter("cursor")) else None
    except ValueError:
        raise InvalidRequest("invalid cursor: pass the `next` field of the previous page") from None
    return Search(kinds, limit, parameter("name") or "", since, until, cursor)


def entry_answer(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a stored entry as a `JournalEntryAnswer`."""
    if "until" in fields:
        fields["until"] = format_moment(fields["until"])
    return {"time": format_moment(fields.pop("at")), "kind": fields["kind"], "event": fields["event"], **fields}
