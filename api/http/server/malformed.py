"""Error messages for requests that h11 cannot parse.

No route is involved, so the response is plain text on every listener, and the connection is closed.
"""

import re
from typing import Final

from shoal.node.runtime.http_parser import h11
from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX

NOT_HTTP: Final = "not an HTTP request: the first line must be METHOD TARGET HTTP/1.1"
TLS: Final = "received a TLS handshake on a plain HTTP port: use http://"
TOO_LARGE: Final = "the request line and headers are too large (the limit is {bound} bytes)"
TOO_MANY: Final = "the request has too many headers (the limit is 256)"
VERSION: Final = "HTTP/{version} is not supported: use HTTP/1.1"

_REQUEST_LINE: Final = re.compile(rb"\A[!#$%&'*+.^_`|~0-9A-Za-z-]+ [^ ]+ HTTP/(?P<version>[0-9.]+)\r?\n")
_TLS_RECORD: Final = re.compile(rb"\A\x16\x03[\x00-\x04]")
_MESSAGES: Final = (
    ("Missing mandatory Host", "missing Host header: HTTP/1.1 requires one"),
    ("Found multiple Host", "multiple Host headers: HTTP/1.1 allows only one"),
    ("conflicting Content-Length", "conflicting Content-Length headers"),
    ("bad Content-Length", "Content-Length is not a whole number of bytes"),
    ("multiple Transfer-Encoding", "multiple Transfer-Encoding headers: only chunked is supported"),
    ("Only Transfer-Encoding", "Transfer-Encoding may only be chunked"),
    ("illegal header line", "invalid header: use NAME: VALUE, with no space before the colon or control characters"),
    ("continuation line", "the first header begins with whitespace"),
    ("illegal chunk", "invalid chunked encoding in the body"),
    ("malformed chunk", "invalid chunked encoding in the body"),
)


def describe(error: h11.RemoteProtocolError, start: bytes, head_size_max: int) -> tuple[int, str]:
    """Return the status and message for an h11 error. `start` holds the first bytes of the request."""
    if error.error_status_hint == 431 and "headers" in str(error):
        return 431, TOO_MANY
    if error.error_status_hint == 431:
        return 431, TOO_LARGE.format(bound=head_size_max)
    text = str(error)
    for mark, message in _MESSAGES:
        if mark in text:
            return error.error_status_hint, message
    return error.error_status_hint, _describe_line(start)


def _describe_line(start: bytes) -> str:
    if _TLS_RECORD.match(start):
        return TLS
    line = _REQUEST_LINE.match(start)
    if line is None:
        return NOT_HTTP
    if not line["version"].startswith(b"1."):
        return VERSION.format(version=line["version"][:QUOTED_LENGTH_MAX].decode("ascii"))
    return "malformed request header"
