"""HTTP checks: a 2xx response is passing, 429 is a warning, and anything else is critical.

Each request uses a new connection. Redirects are followed as Go's client follows them: up to ten, for any method, and
without sending credentials to another host. The output ends with the last 4,096 bytes of the body.
"""

import re
from contextlib import suppress

import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.checks.dial import DialError, dial, encode_host, join_address, split_address
from shoal.node.services.checks.http_client import HttpClient, encode_request
from shoal.node.services.checks.proxy import find_proxy
from shoal.node.services.checks.response_head import HttpError, ResponseHead
from shoal.node.services.checks.result import CheckResult, Tail, critical, reason_of, timeout_of
from shoal.node.services.checks.tls import wrap_tls
from shoal.node.services.checks.url import BadUrl, Url, hide_password
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.text import quote

USER_AGENT = "Consul Health Check"
"""Services use it to recognize checks and leave them out of their logs."""
ACCEPT = "text/plain, text/*, */*"
REDIRECTS_MAX = 10
TARGET_SIZE_MAX = 16_384
"""Limits the path and query after a redirect, because each relative redirect can make them longer."""
TIMED_OUT = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"

_RESERVED_HEADERS = frozenset({"host", "connection", "content-length", "transfer-encoding", "trailer"})
_SECRET_HEADERS = frozenset({"authorization", "cookie", "cookie2", "www-authenticate"})
_ZONE = re.compile(r"%[^\]]*(?=\])")


async def check_http(definition: CheckDefinition) -> CheckResult:
    """Run an HTTP check once. The output starts with the method and the URL, with any password masked."""
    method, shown = definition.method or "GET", hide_password(definition.http)
    try:
        fetch = Fetch(definition, method, Url.parse(definition.http))
    except BadUrl as error:
        return critical(f"invalid URL {quote(shown)}: {error}")
    reason = TIMED_OUT
    try:
        with trio.move_on_after(timeout_of(definition)):
            await fetch.run()
    except (HttpError, DialError, OSError, ValueError, trio.BrokenResourceError) as error:
        reason = reason_of(error)
    if (head := fetch.response) is None:  # once it has arrived, its status counts even if the body times out
        return critical(f'{method.capitalize()} "{fetch.url}": {reason}')
    output = f"HTTP {method} {shown}: {head.status_text} Output: {fetch.body.last()}"
    if 200 <= head.status < 300:
        return CheckResult(CheckStatus.PASSING, output)
    return CheckResult(CheckStatus.WARNING if head.status == 429 else CheckStatus.CRITICAL, output)


class Fetch:
    """A request and the redirects that follow it."""

    def __init__(self, definition: CheckDefinition, method: str, url: Url) -> None:
        self.url = self._first_url = url
        self.response: ResponseHead | None = None
        """The final response, as soon as its head has arrived."""
        self.body = Tail(definition.output_size)
        self._definition = definition
        self._method = method
        self._request_body = definition.body.encode()
        self._host = next((values[0] for name, values in definition.headers if name.lower() == "host" and values), "")
        self._referer = ""

    async def run(self) -> None:
        for _ in range(REDIRECTS_MAX):
            await yield_if_busy()
            stream, request = await self._connect()
            async with stream:
                client = HttpClient(stream)
                head = await client.request(request)
                is_redirect = head.status in (301, 302, 303) or (head.status in (307, 308) and head.location)
                if not is_redirect or self._definition.disable_redirects:
                    self.response = head
                    return await client.read_body(self.body.add)
            await yield_if_busy()
            self._follow(head)
        raise HttpError(f"stopped after {REDIRECTS_MAX} redirects")

    async def _connect(self) -> tuple[trio.abc.Stream, bytes]:
        """Return a connection for the current URL, and the request to send over it."""
        url, definition = self.url, self._definition
        if url.scheme not in ("http", "https"):
            raise HttpError(f"unsupported protocol scheme {quote(url.scheme)}")
        proxy, headers = find_proxy(url.scheme, url.address), self._headers()
        if proxy is not None and proxy.speaks_http and url.scheme == "http":  # forwarded without a tunnel
            target = f"http://{dict(headers)['Host']}{url.target}"
            request = encode_request(self._method, target, headers + proxy.headers, self._request_body)
            return await proxy.connect(definition), request
        request = encode_request(self._method, url.target, headers, self._request_body)
        stream = await (dial(url.address) if proxy is None else proxy.open_tunnel(url.address, definition))
        return (await wrap_tls(stream, url.hostname, definition) if url.scheme == "https" else stream), request

    def _follow(self, head: ResponseHead) -> None:
        if not head.location:
            raise HttpError(f"{head.status} response missing Location header")
        try:
            url = Url.parse(head.location, self.url)
        except BadUrl as error:
            raise HttpError(f"invalid Location header {quote(head.location)}: {error}") from None
        if len(url.target) > TARGET_SIZE_MAX:
            raise HttpError(f"redirected to a path and query of over {TARGET_SIZE_MAX} bytes")
        if head.location.lower().startswith(f"{url.scheme}:"):  # the check's Host header follows only relative ones
            self._host = ""
        self._referer = "" if (self.url.scheme, url.scheme) == ("https", "http") else str(self.url)
        self.url = url
        if head.status not in (307, 308):
            self._method, self._request_body = "HEAD" if self._method == "HEAD" else "GET", b""

    def _headers(self) -> list[tuple[str, str]]:
        """Return the check's headers, with defaults for those that it does not set."""
        is_same_site = f".{self.url.address}".endswith(f".{self._first_url.address}")
        dropped = _RESERVED_HEADERS if is_same_site else _RESERVED_HEADERS | _SECRET_HEADERS
        given = [(name, one) for name, values in self._definition.headers for one in values]
        given = [(name, value) for name, value in given if name.lower() not in dropped]
        headers = [("Host", _clean_host(self._host or self.url.host))]
        for name, default in (
            ("User-Agent", USER_AGENT),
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
