"""A parser for the status line and headers of a response, as tolerant as Go's HTTP client.

A service that Consul reports as healthy must be healthy here too, and h11 rejects much that Go accepts: a space in a
header name, a control character in a value, an empty Content-Length. Go also reads heads of up to 10 MiB, so this
parser works line by line and keeps only the headers that a check needs. Rules and messages follow `http.ReadResponse`
of Go 1.15.
"""

import re
from typing import Final

from shoal.node.services.checks.url import quote_go

HEAD_SIZE_MAX: Final = 10 << 20
LINE_SIZE_MAX: Final = 64 << 10
"""Bytes kept of one line; the rest of it is skipped."""
VALUES_MAX: Final = 16
"""Values kept of a repeated header."""
QUOTED_SIZE_MAX: Final = 100
"""Bytes of a malformed line that an error quotes."""

_KEPT: Final = (b"location", b"content-length", b"transfer-encoding")
_BLANKS: Final = b" \t"
_STATUS: Final = re.compile(rb"[0-9]{3}")
_VERSION: Final = re.compile(rb"HTTP/([0-9]{1,7})\.([0-9]{1,7})")
_LENGTH: Final = re.compile(rb"0*([0-9]{1,19})")


class NoHttp(Exception):
    """The request cannot be sent, or the response is not valid HTTP. The text is the reason."""


class ResponseHead:
    """One head, parsed as its bytes arrive."""

    def __init__(self, size_max: int = HEAD_SIZE_MAX) -> None:
        self.status = 0
        self.status_text = ""
        """The code and the reason phrase, as in `200 OK`."""
        self.is_complete = False
        self._size_max = size_max
        self._size = 0
        self._version: tuple[int, int] | None = None
        self._partial = b""
        """The start of a line whose end has not arrived."""
        self._values: dict[bytes, list[bytes]] = {name: [] for name in _KEPT}
        self._last: list[bytes] | None = None
        """The values of the previous header, which a folded line continues; None before the first header."""

    def feed(self, data: bytes) -> bytes:
        """Parse received bytes, and return those that follow the head. Empty data is the end of the stream.

        Raises:
            NoHttp: the head is malformed, too large or cut short.
        """
        if not data:
            if self._partial and self._version is None:
                self._parse_status(self._partial)
            raise _broken("unexpected EOF") if self._size else NoHttp("EOF")
        start = 0
        while not self.is_complete and (end := data.find(b"\n", start)) >= 0:
            line, self._partial = self._partial + data[start:end], b""
            self._parse_line(line[:LINE_SIZE_MAX].removesuffix(b"\r"))
            start = end + 1
        self._size += start if self.is_complete else len(data)
        if self._size > self._size_max:
            raise _broken(f"net/http: server response headers exceeded {self._size_max} bytes; aborted")
        if self.is_complete:
            return data[start:]
        self._partial += data[start : start + LINE_SIZE_MAX - len(self._partial)]
        return b""

    @property
    def location(self) -> str:
        """The first Location header, or an empty string."""
        return next(iter(self._values[b"location"]), b"").decode(errors="replace")

    def framing(self) -> bytes:
        """Return the header line that delimits the body; empty if the body ends with the connection.

        Raises:
            NoHttp: the length or the transfer encoding is invalid.
        """
        encodings = self._values[b"transfer-encoding"] if (self._version or (0, 0)) >= (1, 1) else []
        lengths = self._values[b"content-length"]
        if len(encodings) > 1:
            raise _broken(f"too many transfer encodings: [{_quote(*encodings)}]")
        if encodings and encodings[0].lower() != b"chunked":
            raise _broken(f"unsupported transfer encoding: {_quote(*encodings)}")
        if len(set(lengths)) > 1:
            raise _broken(f"http: message cannot contain multiple Content-Length headers; got [{_quote(*lengths)}]")
        if encodings:
            return b"Transfer-Encoding: chunked\r\n"
        if not any(lengths) or self.status in (101, 204, 304):
            return b""
        length = _LENGTH.fullmatch(lengths[0])
        if length is None or int(length[1]) >= 1 << 63:
            raise _broken(f"bad Content-Length {_quote(lengths[0])}")
        return b"Content-Length: %b\r\n" % length[1]

    def _parse_line(self, line: bytes) -> None:
        if self._version is None:
            self._parse_status(line)
        elif not line:
            self.is_complete = True
        elif line[0] in _BLANKS:
            if self._last is None:
                raise _broken(f"malformed MIME header initial line: {line[:QUOTED_SIZE_MAX].decode(errors='replace')}")
            if self._last:
                self._last[-1] = (self._last[-1] + b" " + line.strip(_BLANKS)).strip(_BLANKS)[:LINE_SIZE_MAX]
        else:
            name, colon, value = line.partition(b":")
            if not colon:
                raise _broken(f"malformed MIME header: missing colon: {_quote(line)}")
            values = self._values.get(name.lower())
            if values is None or len(values) >= VALUES_MAX:
                self._last = []
            else:
                values.append(value.strip(_BLANKS))
                self._last = values

    def _parse_status(self, line: bytes) -> None:
        protocol, space, text = line.partition(b" ")
        if not space:
            raise _broken(f"malformed HTTP response {_quote(line)}")
        text = text.lstrip(b" ")
        code = text.partition(b" ")[0]
        if not _STATUS.fullmatch(code):
            raise _broken(f"malformed HTTP status code {_quote(code)}")
        version = _VERSION.fullmatch(protocol)
        if version is None:
            raise _broken(f"malformed HTTP version {_quote(protocol)}")
        self._version = int(version[1]), int(version[2])
        self.status, self.status_text = int(code), text.decode(errors="replace")


def _quote(*texts: bytes) -> str:
    return " ".join(quote_go(text[:QUOTED_SIZE_MAX].decode(errors="replace")) for text in texts)


def _broken(reason: str) -> NoHttp:
    return NoHttp(f"net/http: HTTP/1.x transport connection broken: {reason}")
