"""Routes of Consul's dialect: found by prefix, their last parameter decoded once, with HEAD for the root alone."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from quart_trio import QuartTrio
from werkzeug.routing import BaseConverter

from shoal.api.http.fast_path import FastPath, RawRequest, Read, current_request
from shoal.protocol.error import InvalidRequest

GET: Final = ("GET",)
PUT: Final = ("PUT",)
GET_PUT: Final = ("GET", "PUT")
"""0.7 accepted every method, later versions only PUT: clients of both are in use."""

ANY: Final = ("GET", "HEAD", "OPTIONS", "PUT", "POST", "DELETE")
"""All methods of the root, which names what answers here."""

Handler = Callable[..., Awaitable[Any]]
Row = tuple[str, Sequence[str], Handler]

_UNREADABLE: Final = "\N{REPLACEMENT CHARACTER}"


class Rest(BaseConverter):
    """All that follows a prefix: an id may begin with a slash, contain any character, or be missing."""

    regex = "(?s:.*)"
    part_isolating = False
    weight = 300


class RestOfService(Rest):
    """All that follows /v1/agent/service/ but the paths of other routes, which refuse every method but their own."""

    regex = r"(?s:(?!register\Z|(?:deregister|maintenance)(?:/|\Z)).*)"


class RestOfIntentions(Rest):
    """All that follows /v1/connect/intentions/ but the paths of other routes."""

    regex = r"(?s:(?!(?:match|check)\Z).*)"
    part_isolating = False  # werkzeug resets it for the regex


def prepare_routes(app: QuartTrio) -> None:
    """Register these converters with an app, as in `<rest:name>`."""
    app.url_map.converters["rest"] = Rest
    app.url_map.converters["rest_of_service"] = RestOfService
    app.url_map.converters["rest_of_intentions"] = RestOfIntentions


def add_routes(app: QuartTrio, rows: Sequence[Row]) -> None:
    """Add routes for exactly the given methods: werkzeug would add HEAD to GET, which a Consul refuses."""
    for rule, methods, handler in rows:
        endpoint = f"consul {rule} {handler.__name__}"
        made = app.url_rule_class(rule, methods=methods, endpoint=endpoint)
        if made.methods is not None and "HEAD" not in methods:
            made.methods.discard("HEAD")
        app.url_map.add(made)
        app.view_functions[endpoint] = handler


def add_reads(app: QuartTrio, fast_path: FastPath, rows: Sequence[tuple[str, Read]]) -> None:
    """Add routes for GET alone that the fast path answers."""
    add_routes(app, [(rule, GET, fast_path.route(rule, read, GET)) for rule, read in rows])


def check_readable(rest: str, raw: RawRequest | None = None) -> str:
    """Return the parameter behind a prefix, decoded, of `raw` or the current request.

    Raises:
        InvalidRequest: it is not UTF-8; replaced by a sign for that, two ids would be one.
    """
    if _UNREADABLE in rest:
        try:
            unquote_to_bytes((raw or current_request()).scope["raw_path"]).decode()
        except UnicodeDecodeError:
            raise InvalidRequest("the path is not percent-encoded UTF-8") from None
    return rest
