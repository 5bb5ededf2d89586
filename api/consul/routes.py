"""Routes of Consul's dialect: found by prefix, their last parameter decoded once, with HEAD for the root alone."""

from typing import Final
from urllib.parse import unquote_to_bytes

from werkzeug.routing import BaseConverter

from shoal.api.http.pipeline import HttpApp
from shoal.api.http.request import Request
from shoal.protocol.error import InvalidRequest

GET_PUT: Final = ("GET", "PUT")
"""0.7 accepted every method, later versions only PUT: clients of both are in use."""

ANY: Final = ("GET", "HEAD", "OPTIONS", "PUT", "POST", "DELETE")
"""All methods of the root, which names what answers here."""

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


def prepare_routes(app: HttpApp) -> None:
    """Register these converters with an app, as in `<rest:name>`."""
    app.url_map.converters["rest"] = Rest
    app.url_map.converters["rest_of_service"] = RestOfService
    app.url_map.converters["rest_of_intentions"] = RestOfIntentions


def check_readable(rest: str, request: Request) -> str:
    """Return the parameter behind a prefix, decoded.

    Raises:
        InvalidRequest: it is not UTF-8; replaced by a sign for that, two ids would be one.
    """
    if _UNREADABLE in rest:
        try:
            unquote_to_bytes(request.scope["raw_path"]).decode()
        except UnicodeDecodeError:
            raise InvalidRequest("the path is not percent-encoded UTF-8") from None
    return rest
