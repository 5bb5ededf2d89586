"""What the handlers of the Consul dialect share."""

from typing import Final

from shoal.api.http.encoding import encode_json
from shoal.api.http.request import QueryParameters, Request
from shoal.api.http.responses import Problem, Response

NODE_NAME_MISSING: Final = "Missing node name"


def is_pretty(query: QueryParameters) -> bool:
    """Return whether to indent JSON. Unlike Nomad, Consul indents even for `pretty=0`."""
    return query.first("pretty") is not None


def json_response(request: Request, value: object) -> Response:
    """Encode a small value in one step."""
    return Response(encode_json(value, is_pretty(request.query())))


def failed(message: str) -> Problem:
    """Return a 500 with a plain-text message, which is how Consul reports most errors, even the client's."""
    return Problem(500, "FAILED", message)
