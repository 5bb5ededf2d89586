"""JSON request and response bodies for Shoal's own routes. The request's Content-Type is ignored."""

import re
from typing import Final, TypeVar

import msgspec

from shoal.api.http.encoding import encode_json
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.node.runtime.decoding import EncodingError, decode_text
from shoal.protocol.error import InvalidRequest

T = TypeVar("T", bound=msgspec.Struct)

JSON_TYPES: Final = {
    "str": "string",
    "int": "number",
    "float": "number",
    "bool": "boolean",
    "dict": "object",
    "list": "array",
    "None": "null",
}
"""The JSON names of the Python types that msgspec's errors mention."""

_TYPES: Final = re.compile(r"\A(Expected `)([^`]*)(`, got `)([^`]*)(`)")


def use_json_types(message: str) -> str:
    """Replace Python type names with JSON ones in a msgspec error, leaving quoted input alone."""

    def name(types: str) -> str:
        return " | ".join(dict.fromkeys(JSON_TYPES.get(one, one) for one in types.split(" | ")))

    return _TYPES.sub(lambda found: found[1] + name(found[2]) + found[3] + name(found[4]) + found[5], message)


def read_text_body(request: Request) -> str:
    """Return the body as text.

    Raises:
        InvalidRequest: it is not UTF-8.
    """
    try:
        return decode_text(request.body)
    except EncodingError as error:
        actual = f": it is {error.encoding}" if error.encoding else ""
        raise InvalidRequest(f"the body is not UTF-8{actual}") from None


def read_body(request: Request, wanted: type[T], empty: T | None = None) -> T:
    """Decode the body. An empty body yields `empty`, if that is given.

    Raises:
        InvalidRequest: not JSON, not UTF-8, nested too deeply, or of the wrong shape.
    """
    body = read_text_body(request)
    if not body.strip():
        if empty is not None:
            return empty
        raise InvalidRequest("the body is empty: expected JSON")
    try:
        return msgspec.json.decode(body, type=wanted)
    except msgspec.ValidationError as error:
        found = use_json_types(str(error))
        raise InvalidRequest(f"invalid request body: {found[:1].lower()}{found[1:]}") from None
    except msgspec.DecodeError:  # its message is about the parser, and sometimes wrong: "\ud800" is called truncated
        raise InvalidRequest("the body is not JSON") from None
    except RecursionError:
        raise InvalidRequest("the body is nested too deeply") from None


def secret_response(request: Request, value: object) -> Response:
    """Return a 201 that contains a secret and must not be cached."""
    return Response(encode_json(value, request.query().is_pretty), 201, extra=(("Cache-Control", "no-store"),))


def json_response(request: Request, value: object, status: int = 200) -> Response:
    """Return a value as JSON, indented if the request has `?pretty`."""
    return Response(encode_json(value, request.query().is_pretty), status)
