"""What a handler returns or raises: complete responses, streams and errors."""

import encodings.unicode_escape  # noqa: F401  # the error to be quoted may be that no file can be opened
import re
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from typing import Final
from urllib.parse import quote_from_bytes

from shoal.api.http.encoding import encode_json, write_json
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX

JSON_TYPE: Final = "application/json"
TEXT_TYPE: Final = "text/plain; charset=utf-8"
HTML_TYPE: Final = "text/html; charset=utf-8"

INTERNAL_ERROR: Final = "internal error: see the node's log for details"

_NATIVE_PREFIXES: Final = ("/v1/cluster", "/v1/peers", "/livez", "/readyz", "/metrics")

_HEADER_NAME: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_HEADER_VALUE: Final = re.compile(r"(?![ \t])[\t -~\x80-\xff]*(?<![ \t])")
"""RFC 9110, section 5.5: no control characters, and no whitespace at either end."""
_VISIBLE: Final = bytes(range(ord("!"), ord("~") + 1))


class Response:
    """A response with an encoded body. It is never modified, so it can be cached and sent to many clients."""

    __slots__ = ("_header_list", "body", "content_type", "extra", "status")

    def __init__(
        self, body: bytes, status: int = 200, content_type: str = JSON_TYPE, extra: Sequence[tuple[str, str]] = ()
    ) -> None:
        """`extra` holds additional headers.

        They are checked here, so that an invalid one fails in its handler, before any cache holds the response.

        Raises:
            ValueError: HTTP does not allow one of the headers.
        """
        _check_header("content-type", content_type)
        for name, value in extra:
            _check_header(name, value)
        self.body = body
        self.status = status
        self.content_type = content_type
        self.extra = extra
        self._header_list: list[tuple[bytes, bytes]] | None = None

    def headers(self) -> tuple[tuple[str, str], ...]:
        """Return all headers."""
        length = () if isinstance(self, StreamingResponse) else (("content-length", str(len(self.body))),)
        return (("content-type", self.content_type), *self.extra, *length, ("x-content-type-options", "nosniff"))

    def header_list(self) -> list[tuple[bytes, bytes]]:
        """Return all headers in ASGI's format."""
        if self._header_list is None:
            self._header_list = encode_headers(self.headers())
        return self._header_list


class StreamingResponse(Response):
    """A response whose body is sent as it is produced. `on_end` is called however the stream ends."""

    __slots__ = ("chunks", "on_end")

    def __init__(self, chunks: AsyncIterator[bytes], content_type: str, on_end: Callable[[], None]) -> None:
        super().__init__(b"", 200, content_type, (("Cache-Control", "no-store"), ("X-Accel-Buffering", "no")))
        self.chunks = chunks
        self.on_end = on_end


class Problem(Exception):
    """An error response: a status, a code for programs and a message for people."""

    def __init__(self, status: int, code: str, message: str, headers: dict[str, str] | None = None) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.message = message
        self.headers = headers or {}

    def response(self, path: str) -> Response:
        """Format the error as JSON for a native route, and as plain text for Consul's and Nomad's."""
        headers = tuple(self.headers.items())
        if is_native(path):
            return Response(encode_json({"error": self.message, "code": self.code}), self.status, JSON_TYPE, headers)
        return Response(self.message.encode(errors="replace"), self.status, TEXT_TYPE, headers)


def encode_headers(headers: Iterable[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    """Convert headers to ASGI's format. Every header that a server writes for the app passes through here.

    Raises:
        ValueError: HTTP does not allow one of them.
    """
    encoded = []
    for name, value in headers:
        _check_header(name, value)
        encoded.append((name.lower().encode("latin-1"), value.encode("latin-1")))
    return encoded


def _check_header(name: str, value: str) -> None:
    if not (_HEADER_NAME.fullmatch(name) and _HEADER_VALUE.fullmatch(value)):
        raise ValueError(f"the response header {quote_input(name)} has a character that HTTP does not allow")


def redirect_target(path: bytes, query: bytes) -> str:
    """Return a `Location` that repeats parts of a request, which may have any bytes under HTTP/2."""
    return quote_from_bytes(path + b"?" + query if query else path, _VISIBLE)


def quote_input(text: str) -> str:
    """Quote part of a request for an error message: printable, short and on one line."""
    shown = text[:QUOTED_LENGTH_MAX]
    while len(shown.encode("unicode_escape")) > QUOTED_LENGTH_MAX:  # an escape takes up to ten characters
        shown = shown[:-1]
    return ascii(text if shown == text else shown + "...")


def empty_response() -> Response:
    """Return a 200 without a body, as Nomad does when there is no result."""
    return Response(b"", 200, TEXT_TYPE)


def is_native(path: str) -> bool:
    """Return whether a path belongs to Shoal's own routes, whose errors are JSON on every listener."""
    return path.startswith(_NATIVE_PREFIXES)


def write_response(value: object, is_pretty: bool) -> Steps[Response]:
    """Build a 200 response with `write_json`."""
    return Response((yield from write_json(value, is_pretty)))


def with_header(source: Response | Steps[Response], name: str, value: str) -> Steps[Response]:
    """Build a copy of a response with one more header."""
    response = source if isinstance(source, Response) else (yield from source)
    return Response(response.body, response.status, response.content_type, (*response.extra, (name, value)))
