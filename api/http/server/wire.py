"""Converts between HTTP/1.1 heads and ASGI.

Status lines and header names are written as Go writes them, because programs compare the bytes: monitoring plugins
search for `200 OK`, and an nginx module for `X-Consul-Index`.
"""

import re
import time
from collections.abc import Iterable
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote_from_bytes, unquote

from shoal.node.runtime.http_parser import h11

_REASONS: Final = {status.value: status.phrase.encode() for status in HTTPStatus} | {413: b"Request Entity Too Large"}
"""As in Go, and so in Consul and Nomad. Python has a newer phrase for 413."""
_TARGET: Final = re.compile(rb"[^ \n]+ ([^ \n]+)")
_ASCII: Final = bytes(range(128))


def http_date() -> bytes:
    """Return the value of the `Date` header. It is the same object for a second."""
    return _format_date(int(time.time()))


@lru_cache(maxsize=1)
def _format_date(second: int) -> bytes:
    weekday, month, day, clock, year = time.asctime(time.gmtime(second)).split()  # in English, whatever the locale
    return f"{weekday}, {day:0>2} {month} {year} {clock} GMT".encode()


def reason_of(status: int) -> bytes:
    """Return the reason phrase of a status; empty if it has none."""
    return _REASONS.get(status, b"")


def wire_headers(headers: Iterable[tuple[bytes, bytes]]) -> list[tuple[bytes, bytes]]:
    """Capitalize the header names, and add the date."""
    return [*[(name.title(), value) for name, value in headers], (b"Date", http_date())]


def encode_head(status: int, headers: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the bytes that h11 writes for a response head on a persistent connection.

    Unlike h11, this checks nothing, so the headers must come from `encode_headers`.
    """
    lines = b"".join([b"%b: %b\r\n" % header for header in wire_headers(headers)])
    return b"HTTP/1.1 %d %b\r\n%b\r\n" % (status, reason_of(status), lines)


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
