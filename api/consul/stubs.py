"""The stores of a Consul that Shoal does not have: keys, sessions, events, prepared queries, intentions, configuration.

Reads are answered as by a Consul whose stores are empty, and wait as there: fabio, consul-template and `consul watch`
ask for keys for ever, and would repeat at once. They never change, so the index is always 1. Writes are refused with
one sentence, what there is instead.
"""

from typing import Any, Final

from shoal.api.consul.answers import Empty
from shoal.api.consul.catalog.listing import Absent, Lister, Listing, Plan
from shoal.api.consul.catalog.query import Directory
from shoal.api.consul.filters import INTENTION
from shoal.api.consul.messages import NODE_NAME_MISSING, failed, uuid_failure
from shoal.api.consul.query_options import read_block_options, read_options
from shoal.api.consul.routes import check_readable
from shoal.api.facade import Facade
from shoal.api.http.pipeline import GET, PUT, HttpApp, Route
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import BLOCKING, KEYS, LISTING, RECURSE
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX, quote
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import escape

DELETE: Final = ("DELETE",)
POST: Final = ("POST",)
PUT_DELETE: Final = ("PUT", "DELETE")

KEY_MISSING: Final = "Missing key name"
SESSION_MISSING: Final = "Missing session"
QUERY_UNKNOWN: Final = "Query not found"

CONFIG_KINDS: Final = frozenset(
    {
        *("service-defaults", "proxy-defaults", "service-router", "service-splitter", "service-resolver"),
        *("ingress-gateway", "terminating-gateway"),
    }
)
"""Of Consul 1.8."""

NO_INTENTIONS: Final = "there is no service mesh here, and so no intentions: nothing would heed them"

REFUSALS: Final[tuple[tuple[tuple[str, ...], tuple[str, ...], str], ...]] = (
    (
        ("/v1/kv/<rest:key>",),
        PUT_DELETE,
        "there is no key-value store here: what belongs to a service goes into its Meta, with "
        "PUT /v1/agent/service/register, and what belongs to a node into its tags, with PUT /v1/cluster/tags",
    ),
    (
        ("/v1/txn",),
        PUT,
        "there are no transactions here: each service and check is registered at its own node's agent, "
        "with PUT /v1/agent/service/register and /v1/agent/check/register",
    ),
    (
        ("/v1/session/create", "/v1/session/destroy/<rest:id>", "/v1/session/renew/<rest:id>"),
        PUT,
        "there are no sessions or locks here: a check with a TTL, registered with PUT /v1/agent/check/register, "
        "shows whether its owner lives",
    ),
    (
        ("/v1/event/fire/<rest:name>",),
        PUT,
        "there are no user events here: GET /v1/cluster/events streams what happens to members, "
        "and blocking queries what happens to services",
    ),
    (
        ("/v1/query",),
        POST,
        "there are no prepared queries here: GET /v1/health/service/<name>?passing&near=_agent lists what is well, "
        "the nearest first",
    ),
    (
        ("/v1/query/<rest:id>",),
        PUT_DELETE,
        "there are no prepared queries here: GET /v1/health/service/<name>?passing&near=_agent lists what is well, "
        "the nearest first",
    ),
    (
        ("/v1/config",),
        PUT,
        "there is no central configuration here, nor a service mesh: a service carries its own Meta and Weights, "
        "with PUT /v1/agent/service/register",
    ),
    (
        ("/v1/config/<rest:entry>",),
        DELETE,
        "there is no central configuration here, so there is nothing to delete",
    ),
    (("/v1/connect/intentions",), POST, NO_INTENTIONS),
    (("/v1/connect/intentions/<rest_of_intentions:id>",), PUT_DELETE, NO_INTENTIONS),
)
"""The refused writes: their routes, their methods, and the sentence."""


def add_vacancy_routes(app: HttpApp, view: Facade, lister: Lister) -> None:
    """Add the reads, each as of an empty store, and refuse the writes."""
    vacancy = VacancyRoutes(view)
    app.add_routes(
        (
            ("/v1/kv/<rest:key>", GET, lister.read(vacancy.key)),
            ("/v1/event/list", GET, lister.read(vacancy.nothing)),
            ("/v1/session/list", GET, lister.read(vacancy.nothing)),
            ("/v1/session/node/<rest:node>", GET, lister.read(vacancy.sessions_of_node)),
            ("/v1/session/info/<rest:id>", GET, lister.read(vacancy.session)),
            ("/v1/query", GET, lister.read(vacancy.nothing)),
            ("/v1/config/<rest:entry>", GET, lister.read(vacancy.config_entry)),
            ("/v1/connect/intentions", GET, lister.read(vacancy.intentions)),
        )
    )
    rows: list[Route] = [("/v1/query/<rest:id>", GET, vacancy.query)]
    for number, (rules, methods, sentence) in enumerate(REFUSALS):
        refuse = _refusal(f"refuse {number}", sentence)
        rows += [(rule, methods, refuse) for rule in rules]
    app.add_routes(rows)


class VacancyRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade) -> None:
        self._view = view

    @operation(None, KEYS, RECURSE, *BLOCKING, answer=Empty)
    def key(self, request: Request, key: str) -> Plan:
        """Return 404 with an empty body, or an empty list when listing the root's keys."""
        options = read_block_options(self._view.catalog, request.query())
        check_readable(key, request)
        lists_keys = options.query.first("keys") is not None
        if not key and not lists_keys and options.query.first("recurse") is None:
            raise InvalidRequest(KEY_MISSING)
        return _hold(Absent() if key or not lists_keys else []), options

    @operation(None, *BLOCKING, answer=Empty)
    def nothing(self, request: Request) -> Plan:
        """Return an empty list."""
        return _hold([]), read_block_options(self._view.catalog, request.query())

    @operation(None, *LISTING, answer=Empty)
    def intentions(self, request: Request) -> Plan:
        """Return an empty list. The filter is still validated."""
        return _hold([]), read_options(self._view.catalog, INTENTION, request.query())

    @operation(None, *BLOCKING, answer=Empty)
    def sessions_of_node(self, request: Request, node: str) -> Plan:
        """Return an empty list of sessions."""
        options = read_block_options(self._view.catalog, request.query())
        if not check_readable(node, request):
            raise InvalidRequest(NODE_NAME_MISSING)
        return _hold([]), options

    @operation(None, *BLOCKING, answer=Empty)
    def session(self, request: Request, id: str) -> Plan:
        """Return an empty result, as for an unknown session."""
        options = read_block_options(self._view.catalog, request.query())
        if not check_readable(id, request):
            raise InvalidRequest(SESSION_MISSING)
        _check_uuid(id, "failed session lookup")
        return _hold([]), options

    @operation(None, *BLOCKING, status=404)
    async def query(self, request: Request, id: str) -> Response:
        """Return 404 immediately, as Consul does for an unknown prepared query."""
        read_block_options(self._view.catalog, request.query())
        name, slash, verb = check_readable(id, request).rpartition("/")
        if not (name and slash and verb in ("execute", "explain")):
            _check_uuid(id, "failed prepared query lookup")
        # clients read the index of every 404, and fail without it
        raise Problem(404, "NOT_FOUND", QUERY_UNKNOWN, {"X-Consul-Index": "1"})

    @operation(None, *BLOCKING, answer=Empty)
    def config_entry(self, request: Request, entry: str) -> Plan:
        """Return an empty list for a kind of config entry, or "not found" for a named entry."""
        options = read_block_options(self._view.catalog, request.query())
        kind, slash, name = check_readable(entry, request).partition("/")
        if kind and kind not in CONFIG_KINDS:
            raise failed(f"invalid config entry kind: {escape(kind[:QUOTED_LENGTH_MAX])}")
        absent = Absent(f"Config entry not found for {quote(kind)} / {quote(name)}")
        return _hold(absent if slash else []), options


def _hold(nothing: list[Any] | Absent) -> Listing:
    """Return the listing of an empty store: it needs no right, and never changes."""

    def build(directory: Directory) -> list[Any] | Absent:
        del directory
        return nothing

    return Listing(None, (), (), build, nothing)


def _check_uuid(text: str, failure: str) -> None:
    """Check that an id is a UUID.

    Raises:
        Problem: 500, it is malformed, in the words of a Consul's database.
    """
    if reason := uuid_failure(text):
        raise failed(f"{failure}: {reason}")


def _refusal(name: str, sentence: str) -> Any:
    @operation(status=400)
    async def refuse(_request: Request, *_parts: str) -> Response:
        raise InvalidRequest(sentence)

    refuse.__name__ = name
    refuse.__doc__ = f"Not supported: {sentence}."
    return refuse
