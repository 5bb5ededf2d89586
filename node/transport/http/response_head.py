"""A parser for the status line and headers of a response, as tolerant as Go's HTTP client.

A service that Consul reports as healthy must be healthy here too, and h11 rejects much that Go accepts: a space in a
header name, a control character in a value, an empty Content-Length. Go also reads heads of up to 10 MiB, so this
parser works line by line and keeps only the headers that checks and webhooks need. The rules follow
`http.ReadResponse` of Go 1.15.
"""

import re
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final, Self

from shoal.protocol.catalog.text import quote
from shoal.protocol.url_mask import mask_url, mask_url_strictly

HEAD_SIZE_MAX: Final = 10 << 20
LINE_SIZE_MAX: Final = 64 << 10
"""Bytes kept of one line; the rest of it is skipped."""
VALUES_MAX: Final = 16
"""Values kept of a repeated header."""
QUOTED_SIZE_MAX: Final = 1_024
"""Bytes of a malformed line that are examined for its error message, which shows far fewer."""

_KEPT: Final = (b"location", b"content-length", b"transfer-encoding", b"retry-after", b"date")
_BLANKS: Final = b" \t"
_STATUS_LINE: Final = re.compile(rb"HTTP/([0-9]{1,7})\.([0-9]{1,7}) +(([0-9]{3})(?: .*)?)", re.DOTALL)
_LENGTH: Final = re.compile(rb"0*([0-9]{1,19})")


class HttpError(Exception):
    """The request cannot be sent, or the response is not valid HTTP. The text is the reason."""

    def __init__(self, message: str, summary: str = "") -> None:
        super().__init__(message)
        self.summary = summary or message
        """The message without any text from the request or the response, which may hold secrets."""

    @classmethod
    def quoting(cls, summary: str, quoted: str) -> Self:
        """Return an error whose message goes on to quote the request or the response."""
        return cls(f"{summary} {quoted}", summary)


class Unprocessed(HttpError):
    """An HTTP/2 server turned the request away before processing it, so it is safe to retry."""


def describe_status(status: int) -> str:
    """Return a status with its standard phrase, if it has one, as in `HTTP 401 Unauthorized`."""
    try:
        return f"HTTP {status} {HTTPStatus(status).phrase}"
    except ValueError:
        return f"HTTP {status}"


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

    @classmethod
    def from_fields(cls, fields: Sequence[tuple[bytes, bytes]]) -> Self:
        """Return the head of an HTTP/2 response. That has no reason phrase, so it gets the standard one, as in Go.

        Raises:
            HttpError: the status is missing or malformed.
        """
        status = dict(fields).get(b":status", b"")
        if len(status) != 3 or not status.isdigit():
            raise HttpError.quoting("malformed status", _quote(status))
        head = cls()
        head.status = int(status)
        head.status_text = describe_status(head.status).removeprefix("HTTP ")
        head.is_complete = True
        for kept, values in head._values.items():
            values += [value[:LINE_SIZE_MAX] for name, value in fields if name == kept][:VALUES_MAX]
        return head

    def feed(self, data: bytes) -> bytes:
        """Parse received bytes, and return those that follow the head. Empty data is the end of the stream.

        Raises:
            HttpError: the head is malformed, too large or cut short.
        """
        if not data:
            if self._partial and self._version is None:
                self._parse_status(self._partial)
            raise HttpError("unexpected EOF" if self._size else "EOF")
        start = 0
        while not self.is_complete and (end := data.find(b"\n", start)) >= 0:
            line, self._partial = self._partial + data[start:end], b""
            self._parse_line(line[:LINE_SIZE_MAX].removesuffix(b"\r"))
            start = end + 1
        self._size += start if self.is_complete else len(data)
        if self._size > self._size_max:
            raise HttpError(f"response headers exceed {self._size_max} bytes")
        if self.is_complete:
            return data[start:]
        self._partial += data[start : start + LINE_SIZE_MAX - len(self._partial)]
        if self._version is None and self._partial.startswith(b"\0"):  # an HTTP/2 frame, which no newline will end
            self._parse_status(self._partial)
        return b""

    @property
    def location(self) -> str:
        """The first Location header, or an empty string."""
        return self.first(b"location")

    def first(self, name: bytes) -> str:
        """Return the first value of a header that is kept, or an empty string. The name must be lowercase."""
        return next(iter(self._values[name]), b"").decode(errors="replace")

    def framing(self) -> bytes:
        """Return the header line that delimits the body; empty if the body ends with the connection.

        Raises:
            HttpError: the length or the transfer encoding is invalid.
        """
        encodings = self._values[b"transfer-encoding"] if (self._version or (0, 0)) >= (1, 1) else []
        lengths = self._values[b"content-length"]
        if encodings and [encoding.lower() for encoding in encodings] != [b"chunked"]:
            raise HttpError.quoting("unsupported Transfer-Encoding", _quote(b", ".join(encodings)))
        if len(set(lengths)) > 1:
            raise HttpError("conflicting Content-Length headers")
        if encodings:
            return b"Transfer-Encoding: chunked\r\n"
        if not any(lengths) or self.status in (101, 204, 304):
            return b""
        length = _LENGTH.fullmatch(lengths[0])
        if length is None or int(length[1]) >= 1 << 63:
            raise HttpError.quoting("bad Content-Length", _quote(lengths[0]))
        return b"Content-Length: %b\r\n" % length[1]

    def _parse_line(self, line: bytes) -> None:
        if self._version is None:
            self._parse_status(line)
        elif not line:
            self.is_complete = True
        elif line[0] in _BLANKS:
            if self._last is None:
                raise HttpError.quoting("malformed header", _quote(line))
            if self._last:
                self._last[-1] = (self._last[-1] + b" " + line.strip(_BLANKS)).strip(_BLANKS)[:LINE_SIZE_MAX]
        else:
            name, colon, value = line.partition(b":")
            if not colon:
                raise HttpError.quoting("malformed header", _quote(line))
            values = self._values.get(name.lower())
            if values is None or len(values) >= VALUES_MAX:
                self._last = []
            else:
                values.append(value.strip(_BLANKS))
                self._last = values

    def _parse_status(self, line: bytes) -> None:
        match = _STATUS_LINE.fullmatch(line)
        if match is None:
            raise HttpError.quoting("malformed HTTP response", _quote(line))
        self._version = int(match[1]), int(match[2])
        self.status = int(match[4])
        self.status_text = match[3].decode(errors="replace")


def _quote(text: bytes) -> str:
    """Quote the start of a line. It may echo the request, and a secret cannot be recognized once it is cut short."""
    words = text[:QUOTED_SIZE_MAX].decode(errors="replace").split(" ")
    return quote(" ".join(map(_mask_word, words)))


def _mask_word(word: str) -> str:
    is_target = word.startswith("/") or "://" in word  # unlike `HTTP/1.1`
    return mask_url_strictly(word) if is_target else mask_url(word)
