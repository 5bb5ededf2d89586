"""Heads on the wire: the ASGI scope of a request, and the status line and headers of an answer as Go writes them.

Programs compare these bytes: monitoring plugins search for `200 OK`, a module of nginx for `X-Consul-Index`. So a
status line has its reason phrase, and each part of a header's name begins with a capital.
"""

import re
import time
from collections.abc import Iterable, Sequence
from email.utils import formatdate
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote_from_bytes, unquote

from shoal.http_parser import h11

Headers = Sequence[tuple[bytes, bytes]]

NAMES_MAX: Final = 256
"""Header names whose spelling is cached; the app sends a few dozen."""

_REASONS: Final = {status.value: status.phrase.encode() for status in HTTPStatus}
_TARGET: Final = re.compile(rb"[^ \n]+ ([^ \n]+)")
_ASCII: Final = bytes(range(128))

_names: dict[bytes, bytes] = {}


class _Clock:
    """The `Date` header, formatted once a second."""

    def __init__(self) -> None:
        self._second = -1
        self._text = b""

    def text(self) -> bytes:
        """Return the current time as HTTP writes it."""
        second = int(time.time())
        if second != self._second:
            self._second = second
            self._text = formatdate(second, usegmt=True).encode()
        return self._text


_clock: Final = _Clock()


def date() -> bytes:
    """Return the current time as HTTP writes it; the same object within a second."""
    return _clock.text()


def reason_of(status: int) -> bytes:
    """Return the reason phrase of a status; empty: it has none."""
    return _REASONS.get(status, b"")


def canonical_name(name: bytes) -> bytes:
    """Return a header's name as Go's textproto.CanonicalMIMEHeaderKey has it: `x-consul-index` as `X-Consul-Index`."""
    spelled = _names.get(name)
    if spelled is None:
        if len(_names) >= NAMES_MAX:
            _names.clear()
        spelled = _names[name] = name.title()
    return spelled


def header_list(headers: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """Return an app's headers with Go's spelling, and the date behind them."""
    return [*((canonical_name(name), value) for name, value in headers), (b"Date", date())]


def answer_bytes(status: int, headers: Headers, body: bytes) -> bytes:
    """Return a whole answer: the bytes that h11 writes for it on a connection that stays open."""
    lines = b"".join(b"%b: %b\r\n" % header for header in header_list(headers))
    return b"HTTP/1.1 %d %b\r\n%b\r\n%b" % (status, reason_of(status), lines, body)


def escape_target(data: bytes) -> bytes:
    """Percent-encode the non-ASCII bytes in the target of the request that `data` starts with, complete or not."""
    found = _TARGET.match(data)
    if found is None:
        return data
    return data[: found.start(1)] + quote_from_bytes(found[1], _ASCII).encode() + data[found.end(1) :]


def make_scope(
    request: h11.Request, scheme: str, client: tuple[str, int], server: tuple[str, int], state: dict[str, Any]
) -> dict[str, Any]:
    """Return the ASGI scope of a request; its path is decoded once, with U+FFFD for what is not UTF-8."""
    path, _, query = request.target.partition(b"?")
    return {
        "type": "http",
        "asgi": {"version": "3.0", "spec_version": "2.3"},
        "http_version": request.http_version.decode("ascii"),
        "method": request.method.decode("ascii"),
        "scheme": scheme,
        "path": unquote(path.decode("ascii")),
        "raw_path": path,
        "query_string": query,
        "root_path": "",
        "headers": list(request.headers),
        "client": client,
        "server": server,
        "state": state,
        "extensions": {},
    }
