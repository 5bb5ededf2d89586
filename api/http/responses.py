"""Responses: JSON bytes, cached where many clients ask for the same, and refusals."""

from collections.abc import Callable, Sequence
from typing import Final

import msgspec
import trio
from quart import Response

from shoal.api.http.steps import PRETTY_INDENT, Steps, write_json
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX

JSON_TYPE: Final = "application/json"
TEXT_TYPE: Final = "text/plain; charset=utf-8"
HTML_TYPE: Final = "text/html; charset=utf-8"

NOSNIFF: Final = (b"x-content-type-options", b"nosniff")
"""Sent with every answer: no browser may take one for a script or a page."""

RECENT_S: Final = 0.1
"""Seconds that an answer may be old if its content changes all the time. Programs ask every few seconds."""

_NATIVE_PREFIXES: Final = ("/v1/cluster", "/v1/peers", "/livez", "/readyz", "/metrics")


class Problem(Exception):
    """A refusal: a status, a code for programs, one sentence for people."""

    def __init__(self, status: int, code: str, sentence: str, headers: dict[str, str] | None = None) -> None:
        super().__init__(sentence)
        self.status = status
        self.code = code
        self.sentence = sentence
        self.headers = headers or {}


def quote_input(text: str) -> str:
    """Quote a piece of a request in a sentence: printable, on one line, and short."""
    return ascii(text if len(text) <= QUOTED_LENGTH_MAX else text[:QUOTED_LENGTH_MAX] + "...")


def encode_json(value: object, pretty: bool = False) -> bytes:
    """Encode JSON; text that UTF-8 cannot encode must have been refused before."""
    plain = msgspec.json.encode(value)
    return prettify(plain) if pretty else plain


def prettify(plain: bytes) -> bytes:
    """Indent JSON bytes and end them with a newline, as Nomad and Consul do: a terminal's prompt follows."""
    return msgspec.json.format(plain, indent=PRETTY_INDENT) + b"\n"


def json_answer(body: bytes, status: int = 200) -> Response:
    """Return an answer whose JSON is encoded already."""
    return Response(body, status, {"Content-Type": JSON_TYPE})


def empty_answer() -> Response:
    """Return a 200 without a body, as Nomad does where there is no result."""
    return Response(b"", 200, {"Content-Type": TEXT_TYPE})


def is_native(path: str) -> bool:
    """Return whether a path belongs to the routes whose every answer is JSON, on every listener."""
    return path.startswith(_NATIVE_PREFIXES)


def refusal_bytes(path: str, code: str, sentence: str) -> tuple[bytes, str]:
    """Return body and content type of a refusal, in the dialect of the path."""
    if is_native(path):
        return encode_json({"error": sentence, "code": code}), JSON_TYPE
    return sentence.encode(errors="replace"), TEXT_TYPE


class RawResponse:
    """A response whose body is encoded already."""

    __slots__ = ("_header_list", "body", "content_type", "extra", "status")

    def __init__(
        self, body: bytes, status: int = 200, content_type: str = JSON_TYPE, extra: Sequence[tuple[str, str]] = ()
    ) -> None:
        """`extra` are further headers."""
        self.body = body
        self.status = status
        self.content_type = content_type
        self.extra = extra
        self._header_list: list[tuple[bytes, bytes]] | None = None

    def header_list(self) -> list[tuple[bytes, bytes]]:
        """Return all headers, names in lower case, as ASGI has them."""
        if self._header_list is None:
            extra = [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in self.extra]
            self._header_list = [
                (b"content-type", self.content_type.encode("latin-1")),
                *extra,
                (b"content-length", b"%d" % len(self.body)),
                NOSNIFF,
            ]
        return self._header_list

    def as_quart(self) -> Response:
        """Return the same as Quart's response."""
        return Response(self.body, self.status, {"Content-Type": self.content_type, **dict(self.extra)})


class ReadyJson:
    """The JSON of one listing, encoded once per version, plain and pretty."""

    def __init__(self, version: Callable[[], object], build: Callable[[], object]) -> None:
        """`version` returns the current version, `build` what `write_json` writes."""
        self._version = version
        self._build = build
        self._held: dict[bool, tuple[object, RawResponse]] = {}
        """A version and its response, by whether it is pretty."""

    def response(self, is_pretty: bool) -> RawResponse | Steps[RawResponse]:
        """Return the current listing: the same object until it changes, and then the steps that build the next."""
        version, held = self._version(), self._held.get(is_pretty)
        return held[1] if held is not None and held[0] == version else self._write(version, is_pretty)

    def _write(self, version: object, is_pretty: bool) -> Steps[RawResponse]:
        response = yield from write_response(self._build(), is_pretty)
        self._held[is_pretty] = (version, response)
        return response


def write_response(value: object, is_pretty: bool) -> Steps[RawResponse]:
    """Return a 200 with what `write_json` writes."""
    return RawResponse((yield from write_json(value, is_pretty)))


class RecentAnswer:
    """A response whose content changes all the time: built again when it is RECENT_S old, or its version has changed.

    So a thousand requests a second cost no more than ten, and a client that changed something never reads the old
    state.
    """

    def __init__(self, version: Callable[[], object], build: Callable[[], RawResponse]) -> None:
        """`version` returns the current version, compared by equality; `build` returns the response."""
        self._version = version
        self._build = build
        self._held: object = None
        self._response: RawResponse | None = None
        self._made_at = 0.0

    def response(self) -> RawResponse:
        """Return the response."""
        version, now = self._version(), trio.current_time()
        if self._response is None or now >= self._made_at + RECENT_S or version != self._held:
            self._response = self._build()
            self._made_at, self._held = now, version
        return self._response
