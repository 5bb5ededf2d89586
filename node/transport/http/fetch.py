"""Requests a URL, over a new connection each time.

Redirects are followed as Go's client follows them: for any method, and without sending credentials to another host.
The limit is ten redirects, whereas Go's is ten requests.

HTTP/1.1 is tried first, since it is cheaper for a single request. A TLS server that neither agrees to it in the
handshake nor serves it gets a second connection, which offers only HTTP/2. The request is repeated only if the server
agrees to that.
"""

import re
import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf

import trio

from shoal.node.runtime.scheduler import ScheduledStream, yield_if_busy
from shoal.node.transport.http.client import HttpClient, encode_request
from shoal.node.transport.http.dial import (
    DialError,
    dial,
    join_address,
    reason_of,
    split_address,
)
from shoal.node.transport.http.proxy import find_proxy
from shoal.node.transport.http.response_head import HttpError, ResponseHead, Unprocessed
from shoal.node.transport.http.tls import HTTP1, HTTP2, SYSTEM_TLS, ClientTls, wrap_tls
from shoal.node.transport.http.url import BadUrl, Url
from shoal.protocol.address import NAME_LENGTH_MAX, encode_host
from shoal.protocol.catalog.text import quote
from shoal.protocol.url_mask import MASK, mask_url_strictly
lazy from shoal.node.transport.http.http2 import Http2Client

ACCEPT = "text/plain, text/*, */*"
REDIRECTS_MAX = 10
TARGET_SIZE_MAX = 16_384
"""Limits the path and query after a redirect, because each relative redirect can make them longer."""
REJECTIONS = frozenset({400, 403, 421, 426, 505})
"""The statuses with which a server that speaks only HTTP/2 may turn away a request in HTTP/1.1."""
HTTP2_PROBE_S = 1.0
"""How long such a response waits for the handshake that tells whether the server speaks HTTP/2."""

_RESERVED_HEADERS = frozenset({"host", "connection", "content-length", "transfer-encoding", "trailer"})
_SECRET_HEADERS = frozenset({"authorization", "cookie", "cookie2", "www-authenticate"})
_ZONE = re.compile(r"%[^\]]*(?=\])")

type _Connect = Callable[[], Awaitable[trio.abc.Stream]]
type _Response = tuple[HttpClient | Http2Client, ResponseHead]


@dataclass
class Fetch:
    """A request. A redirect replaces its URL, and may replace its method and body."""

    method: str
    url: Url
    headers: Sequence[tuple[str, str]]
    body: bytes
    user_agent: str
    follows_redirects: bool = False
    tls_server_name: str = ""
    tls_skip_verify: bool = False
    tls: ClientTls = SYSTEM_TLS
    reads_whole_body: bool = False
    """Whether only the timeout limits the final body, instead of `RECEIVED_MAX` as well."""

    def __post_init__(self) -> None:
        self._first_url = self.url
        self._response: ResponseHead | None = None
        self._host = next((value for name, value in self.headers if name.lower() == "host"), "")
        self._referer = ""

    async def run(self, timeout_s: float, on_data: Callable[[bytes], None]) -> ResponseHead | None:
        """Return the final response, or None if it did not begin in time. It counts even if its body times out.

        Raises:
            HttpError: the request failed for any other reason.
        """
        try:
            with trio.move_on_after(timeout_s):
                await self._request(on_data)
        except (DialError, OSError, ValueError, trio.BrokenResourceError) as error:
            if self._response is None:
                raise HttpError(reason_of(error), self._summarize(error)) from None
        return self._response

    def _summarize(self, error: Exception) -> str:
        """Return why a connection failed, without the name of a host that a server chose."""
        summary = reason_of(error)
        if self.url.hostname == self._first_url.hostname:
            return summary
        name = self.url.hostname.removesuffix(".")
        if len(name) > NAME_LENGTH_MAX:  # the error has only its start
            return "after a redirect: no such host"
        return "after a redirect: " + (summary.replace(name, MASK) if name else summary)

    async def _request(self, on_data: Callable[[bytes], None]) -> None:
        for _ in range(1 + REDIRECTS_MAX):
            await yield_if_busy()
            async with AsyncExitStack() as streams:
                client, head = await self._exchange(streams)
                is_redirect = head.status in (301, 302, 303) or (head.status in (307, 308) and head.location)
                if not is_redirect or not self.follows_redirects:
                    self._response = head
                    await (client.read_page if self.reads_whole_body else client.read_body)(on_data)
                    return
            await yield_if_busy()
            self._follow(head)
        raise HttpError(f"stopped after {REDIRECTS_MAX} redirects")

    async def _exchange(self, streams: AsyncExitStack) -> _Response:
        """Send the request to the current URL. `streams` closes the connections."""
        url = self.url
        if url.scheme not in ("http", "https"):
            raise HttpError.quoting("unsupported protocol scheme", quote(url.scheme))
        proxy = find_proxy(url.scheme, url.address, skip_verify=self.tls_skip_verify, tls=self.tls)
        headers = self._headers()
        connect = partial(dial if proxy is None else proxy.open_tunnel, url.address)
        target = url.target
        if proxy is not None and proxy.speaks_http and url.scheme == "http":  # forwarded without a tunnel
            connect = partial(proxy.connect)
            target = f"http://{dict(headers)['Host']}{target}"
            headers += proxy.headers
        request = encode_request(self.method, target, headers, self.body)
        if url.scheme == "https":
            return await self._exchange_over_tls(streams, connect, request)
        client = HttpClient(await streams.enter_async_context(await connect()))
        return client, await client.request(request)

    async def _exchange_over_tls(self, streams: AsyncExitStack, connect: _Connect, request: bytes) -> _Response:
        tcp = await connect()
        speaks_http1 = False
        try:
            stream = await streams.enter_async_context(await self._wrap_tls(tcp, HTTP1))
            speaks_http1 = stream.selected_alpn_protocol() in HTTP1
            client = HttpClient(stream)
            head = await client.request(request)
        except (HttpError, trio.BrokenResourceError) as error:
            if speaks_http1 or isinstance(error.__cause__, ssl.SSLCertVerificationError):
                raise
            await streams.aclose()  # the server may serve one connection at a time
            if response := await self._try_http2(streams, connect):
                return response
            raise
        if speaks_http1 or head.status not in REJECTIONS:
            return client, head
        # The response stands unless the server agrees to HTTP/2. Its connection stays open for the body, so a server
        # that serves one connection at a time may never accept the second.
        return await self._try_http2(streams, connect, HTTP2_PROBE_S) or (client, head)

    async def _try_http2(self, streams: AsyncExitStack, connect: _Connect, connect_s: float = inf) -> _Response | None:
        """Send the request in HTTP/2, or return None if the server does not agree to that within `connect_s`."""
        with suppress(Unprocessed):  # as in Go, the request is repeated on a new connection
            return await self._request_http2(streams, connect, connect_s)
        return await self._request_http2(streams, connect, connect_s)

    async def _request_http2(self, streams: AsyncExitStack, connect: _Connect, connect_s: float) -> _Response | None:
        try:
            with trio.fail_after(connect_s):
                stream = await streams.enter_async_context(await self._wrap_tls(await connect(), HTTP2))
        except DialError, HttpError, OSError, trio.BrokenResourceError, trio.TooSlowError:
            return None
        if stream.selected_alpn_protocol() not in HTTP2:
            return None
        (_, host), *headers = self._headers()
        if self.body or self.method in ("POST", "PUT"):
            headers.append(("Content-Length", str(len(self.body))))
        client = Http2Client(stream)
        await client.request(self.method, self.url.scheme, host, self.url.target, headers, self.body)
        return client, ResponseHead.from_fields(client.fields)

    async def _wrap_tls(self, tcp: trio.abc.Stream, protocols: tuple[str, ...]) -> trio.SSLStream[ScheduledStream]:
        name = self.tls_server_name or self.url.hostname
        return await wrap_tls(tcp, name, protocols, skip_verify=self.tls_skip_verify, tls=self.tls)

    def _follow(self, head: ResponseHead) -> None:
        if not head.location:
            raise HttpError(f"{head.status} response missing Location header")
        try:
            url = Url.parse(head.location, self.url)
        except BadUrl as error:
            shown = quote(mask_url_strictly(head.location))
            raise HttpError.quoting("invalid Location header", f"{shown}: {error}") from None
        if len(url.target) > TARGET_SIZE_MAX:
            raise HttpError(f"redirected to a path and query of over {TARGET_SIZE_MAX} bytes")
        if head.location.lower().startswith(f"{url.scheme}:"):  # the caller's Host header follows only relative ones
            self._host = ""
        # Go sends the query to any host, although it may hold a token.
        referer = self.url if url.host == self.url.host else replace(self.url, query="")
        self._referer = "" if (self.url.scheme, url.scheme) == ("https", "http") else str(referer)
        self.url = url
        if head.status not in (307, 308):
            self.method, self.body = "HEAD" if self.method == "HEAD" else "GET", b""

    def _headers(self) -> list[tuple[str, str]]:
        """Return Host and then the caller's headers, with defaults for those that it does not set."""
        is_same_site = f".{self.url.address}".endswith(f".{self._first_url.address}")
        dropped = _RESERVED_HEADERS if is_same_site else _RESERVED_HEADERS | _SECRET_HEADERS
        given = [(name, value) for name, value in self.headers if name.lower() not in dropped]
        headers = [("Host", _clean_host(self._host or self.url.host))]
        for name, default in (
            ("User-Agent", self.user_agent),
            ("Accept", ACCEPT),
            ("Authorization", self.url.authorization),
            ("Referer", self._referer),
        ):
            if default and not any(value for other, value in given if other.lower() == name.lower()):
                given = [pair for pair in given if pair[0].lower() != name.lower()]
                headers.append((name, default))
        return [*headers, *given, ("Connection", "close")]


def _clean_host(text: str) -> str:
    """Format a Host header: in ASCII, without an IPv6 zone, and cut at the first space or slash."""
    text = re.split("[ /]", text, maxsplit=1)[0]
    with suppress(ValueError):
        host, port = split_address(text)
        text = join_address(encode_host(host), port)
    head, bracket, tail = encode_host(text).rpartition("]")  # searching past the last bracket would be quadratic
    return _ZONE.sub("", head + bracket) + tail
