"""A blocking HTTP client that shares no code with Shoal's. It ignores proxy settings and follows no redirects."""

import json
import ssl
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from typing import Any


@dataclass(frozen=True, slots=True)
class Reply:
    status: int
    headers: HTTPMessage
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def index(self) -> int:
        """X-Consul-Index, or 0 if the header is missing."""
        return int(self.headers.get("X-Consul-Index") or 0)

    def json(self) -> Any:
        return json.loads(self.body)


def connect(server: int | str, timeout_s: float = 15.0, tls: ssl.SSLContext | None = None) -> HTTPConnection:
    """Return a connection to a loopback port, a `host:port` or a base URL, for keep-alive and streaming."""
    scheme, _, address = (f"127.0.0.1:{server}" if isinstance(server, int) else server).rpartition("://")
    if tls or scheme == "https":
        return HTTPSConnection(address, timeout=timeout_s, context=tls)
    return HTTPConnection(address, timeout=timeout_s)


def request(
    server: int | str,
    method: str,
    target: str,
    body: Any = None,
    headers: Mapping[str, str] | None = None,
    *,
    timeout_s: float = 15.0,
    tls: ssl.SSLContext | None = None,
) -> Reply:
    """Send one request on a new connection and return the response, whatever its status.

    The target is sent verbatim. A body other than bytes or a string is encoded as JSON.
    """
    if not isinstance(body, bytes | str | None):
        body = json.dumps(body)
    with closing(connect(server, timeout_s, tls)) as connection:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return Reply(response.status, response.headers, response.read())
