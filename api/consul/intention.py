"""Single intentions of a service mesh: Shoal has no mesh, so they are answered as by a Consul without intentions.

Their list is among the empty stores (`api.consul.stubs`).
"""

from typing import Any, Final, NoReturn

from shoal.api.consul.answers import ConsulAllowed, Intentions
from shoal.api.consul.messages import failed, uuid_failure
from shoal.api.consul.query_options import is_pretty, read_block_options
from shoal.api.consul.routes import check_readable
from shoal.api.facade import Facade
from shoal.api.http.auth import Access
from shoal.api.http.encoding import encode_json
from shoal.api.http.pipeline import GET, HttpApp
from shoal.api.http.request import Query, Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import BLOCKING, BY, DESTINATION, SERVICES, SOURCE, SOURCE_KIND
from shoal.protocol.catalog.text import quote
from shoal.protocol.error import InvalidRequest

SIDES: Final = ("source", "destination")
SIDE_BAD: Final = "'by' parameter must be one of 'source' or 'destination'"
SLASHES_MAX: Final = 1
"""In a name: between a namespace and a service."""
SOURCE_TYPE: Final = "consul"


def add_intention_routes(app: HttpApp, view: Facade, access: Access) -> None:
    """Add the routes of single intentions."""
    intentions = IntentionRoutes(view, access)
    app.add_routes(
        (
            ("/v1/connect/intentions/match", GET, intentions.match),
            ("/v1/connect/intentions/check", GET, intentions.check),
        )
    )
    app.add_routes((("/v1/connect/intentions/<rest_of_intentions:id>", GET, intentions.show),))


class IntentionRoutes:
    """Handlers over one node."""

    def __init__(self, view: Facade, access: Access) -> None:
        self._view = view
        self._access = access

    @operation(None, BY, SERVICES, *BLOCKING, answer=Intentions)
    def match(self, request: Request) -> Response:
        """Return an empty list of intentions for each service."""
        query = self._read_query(request)
        if _read_one(query, "by") not in SIDES:
            raise failed(SIDE_BAD)
        names = query.every("name")
        if not names:
            raise _missing("name")
        return _answer({_checked(name, "name"): None for name in names}, query)

    @operation(None, SOURCE, DESTINATION, SOURCE_KIND, *BLOCKING, answer=ConsulAllowed)
    def check(self, request: Request) -> Response:
        """Report whether one service may connect to another: always true without `--acl`, and always false with it."""
        query = self._read_query(request)
        kind = query.first("source-type") or SOURCE_TYPE
        source, destination = (_read_one(query, side) for side in SIDES)
        if kind != SOURCE_TYPE:
            raise failed(f"unsupported SourceType: {quote(kind)}")
        _checked(source, "source")
        _checked(destination, "destination")
        return _answer({"Allowed": not self._access.enforces}, query)

    @operation(None, *BLOCKING, status=404)
    async def show(self, request: Request, id: str) -> NoReturn:
        """Report that the intention does not exist.

        Raises:
            Problem: 404; 400 for a malformed id.
        """
        read_block_options(self._view.catalog, request.query())
        if failure := uuid_failure(check_readable(id, request)):
            raise InvalidRequest(f"Bad request: failed intention lookup: {failure}")
        raise Problem(404, "NOT_FOUND", "Intention not found", {"X-Consul-Index": "1"})

    def _read_query(self, request: Request) -> Query:
        return read_block_options(self._view.catalog, request.query()).query


def _read_one(query: Query, name: str) -> str:
    values = query.every(name)
    if len(values) != 1:
        raise _missing(name)
    return values[0]


def _missing(name: str) -> Problem:
    return failed(f"required query parameter '{name}' not set")


def _checked(text: str, what: str) -> str:
    if text.count("/") > SLASHES_MAX:
        raise failed(f"{what} {quote(text)} is invalid: input can contain at most one '/'")
    return text


def _answer(value: Any, query: Query) -> Response:
    return Response(encode_json(value, is_pretty(query)))
