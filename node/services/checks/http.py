"""Whether an HTTP service answers, and with which status: 2xx passing, 429 warning, else critical.

Each request has a connection for it alone; TLS is verified unless the check turns that off. Redirects are followed as
Go's client does, unless the check turns that off: ten at most, for any method, and credentials are not sent to another
host. Of the answer's body the last 4,096 bytes are kept. The messages of failures are those of Go 1.15, as Consul 1.8.7
shows them.
"""

import re
from dataclasses import dataclass, replace

import trio

from shoal.node.services.checks.dial import DialError, dial, encode_host, join_address, split_address
from shoal.node.services.checks.exchange import Ask, HttpExchange, Reply
from shoal.node.services.checks.proxy import Proxy, find_proxy
from shoal.node.services.checks.response_head import NoHttp
from shoal.node.services.checks.result import CheckResult, Tail, critical, reason_of
from shoal.node.services.checks.tcp import network_timeout_s
from shoal.node.services.checks.tls import wrap_tls
from shoal.node.services.checks.url import BadUrl, Url, hide_password, quote_go
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.scheduler import yield_if_busy

USER_AGENT = "Consul Health Check"
"""Services recognize checks by it, and leave them out of their logs."""
ACCEPT = "text/plain, text/*, */*"
REDIRECTS_MAX = 10
TARGET_SIZE_MAX = 16_384
"""Bytes of path and query that redirects may lead to: each relative one can add as much as a head holds."""
TOO_MANY_REQUESTS = 429
TIMED_OUT = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)"
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_REPEATED = frozenset({307, 308})
"""Redirects after which method and body are sent again; after others it is a GET, or a HEAD that stays one."""
_FRAMING = frozenset({"connection", "content-length", "transfer-encoding", "trailer"})
"""Headers that a check may not set: they frame the request."""
_OF_ONE_HOST = frozenset({"authorization", "cookie", "cookie2", "www-authenticate"})
_WITH_LENGTH = frozenset({"POST", "PUT"})
"""Methods whose length is sent even without a body: servers expect it."""
_DEFAULT_PORTS = {"http": "80", "https": "443"}
_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+\Z")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_QUOTED = re.compile(r'"(?:[^"\\]|\\.)*" ?')
_ZONE = re.compile(r"%[^\]]*(?=\])")


@dataclass(frozen=True, slots=True)
class _Place:
    """The server that a URL names."""

    url: Url
    host: str
    """In ASCII."""
    address: str
    """Host and port of the connection."""

    @classmethod
    def find(cls, url: Url) -> "_Place":
        """Return the server of a URL.

        Raises:
            ValueError: it is not http or https, or has no host.
        """
        if url.scheme not in _DEFAULT_PORTS:
            raise ValueError(f"unsupported protocol scheme {quote_go(url.scheme)}")
        if not url.host:
            raise ValueError("http: no Host in request URL")
        host = encode_host(url.hostname)
        return cls(url, host, join_address(host, url.port or _DEFAULT_PORTS[url.scheme]))

    @property
    def is_tls(self) -> bool:
        """Whether it uses TLS."""
        return self.url.scheme == "https"

    def shares_secrets_of(self, other: "_Place") -> bool:
        """Return whether credentials for another server may be sent to this one: it is the same, or a subdomain."""
        return self.address == other.address or self.address.endswith(f".{other.address}")


async def check_http(definition: CheckDefinition) -> CheckResult:
    """Send the request once; the output begins with method and URL, passwords hidden."""
    method = definition.method or "GET"
    try:
        visit = _Visit(definition, method)
    except BadUrl as error:
        return critical(_bad_url(definition.http, str(error)))
    except ValueError as error:
        return critical(str(error))
    reason = ""
    try:
        with trio.fail_after(network_timeout_s(definition)):
            await visit.run()
    except trio.TooSlowError:
        reason = TIMED_OUT
    except (NoHttp, DialError, OSError, ValueError, trio.BrokenResourceError) as error:
        reason = reason_of(error)
    reply = visit.reply
    if not reply.status_text or (reason and visit.is_redirected):
        return critical(f"{method[:1]}{method[1:].lower()} {quote_go(visit.url.show())}: {reason}")
    status, body = reply.status_text, visit.body.last()
    output = f"HTTP {method} {hide_password(definition.http)}: {status} Output: {body}"
    if 200 <= reply.status < 300:
        return CheckResult(CheckStatus.PASSING, output)
    return CheckResult(CheckStatus.WARNING if reply.status == TOO_MANY_REQUESTS else CheckStatus.CRITICAL, output)


def _bad_url(text: str, reason: str) -> str:
    shown = hide_password(text)
    if shown != text:  # the quoted part may be a piece of the password
        reason = _QUOTED.sub("", reason).strip()
    return f"parse {quote_go(shown)}: {reason}"


class _Visit:
    """A request, and those that it is redirected to."""

    def __init__(self, definition: CheckDefinition, method: str) -> None:
        """Start at a check's URL.

        Raises:
            BadUrl: the URL is malformed.
            ValueError: the method is not valid.
        """
        if not _TOKEN.match(method):
            raise ValueError(f"net/http: invalid method {quote_go(method)}")
        self.url = Url.parse(definition.http).without_empty_port()
        """Of the last request."""
        self._definition = definition
        self._method = method
        self._body = definition.body.encode()
        self._host = _read_host_header(definition)
        """Empty: the URL's."""
        self._referer = ""
        self.body = Tail(definition.output_size)
        self.reply = Reply()

    @property
    def is_redirected(self) -> bool:
        """Whether the last answer is a redirect that is to be followed."""
        status = self.reply.status
        if self._definition.disable_redirects:
            return False
        return status in _REDIRECTS and (bool(self.reply.location) or status not in _REPEATED)

    async def run(self) -> None:
        """Send requests until the answer is no redirect; `reply` and `body` are the last one's.

        Raises:
            NoHttp, DialError, OSError, trio.BrokenResourceError: there is no answer.
            ValueError: a URL that cannot be requested, or too many redirects.
        """
        _check_headers(self._definition)
        first: _Place | None = None
        for _ in range(REDIRECTS_MAX):
            await yield_if_busy()
            place = _Place.find(self.url)
            first = first or place
            proxy = find_proxy(place.url.scheme, place.address)
            target, headers = self.url.target, self._headers(place, place.shares_secrets_of(first))
            if proxy is not None and _is_forwarded(place, proxy):
                target = f"http://{dict(headers)['Host']}".encode() + target
                headers += proxy.headers
            exchange = HttpExchange(Ask(self._method, target, headers, self._body))
            self.reply = exchange.reply
            stream = await _open(place, proxy, self._definition)
            try:
                await exchange.run(stream, self.body.add, lambda _: not self.is_redirected)
            finally:
                await trio.aclose_forcefully(stream)
            if not self.is_redirected:
                return
            await yield_if_busy()
            self._follow(self.reply)
        raise ValueError(f"stopped after {REDIRECTS_MAX} redirects")

    def _follow(self, reply: Reply) -> None:
        if not reply.location:
            raise ValueError(f"{reply.status} response missing Location header")
        before = self.url
        try:
            self.url = before.resolve(reply.location).without_empty_port()
            is_elsewhere = bool(Url.parse(reply.location).scheme)
        except BadUrl as error:
            raise ValueError(f"failed to parse Location header {quote_go(reply.location)}: {error}") from None
        if len(self.url.target) > TARGET_SIZE_MAX:
            self.url = before
            raise ValueError(f"redirected to a path and query of over {TARGET_SIZE_MAX} bytes")
        self._host = "" if is_elsewhere else self._host
        is_hidden = before.scheme == "https" and self.url.scheme == "http"
        self._referer = "" if is_hidden else replace(before, user=None, password=None).show()
        if reply.status not in _REPEATED:
            self._method = "HEAD" if self._method == "HEAD" else "GET"
            self._body = b""

    def _headers(self, place: _Place, shares_secrets: bool) -> list[tuple[str, str]]:
        given = [
            (name, value)
            for name, values in self._definition.headers
            if name.lower() not in _FRAMING | {"host"} and (shares_secrets or name.lower() not in _OF_ONE_HOST)
            for value in values
        ]
        names = {name.lower() for name, value in given if value}
        own = [("User-Agent", USER_AGENT), ("Accept", ACCEPT)]
        if place.url.authorization:
            own.append(("Authorization", place.url.authorization))
        if self._referer:
            own.append(("Referer", self._referer))
        own = [pair for pair in own if pair[0].lower() not in names]
        own_names = {name.lower() for name, _ in own}
        headers = [("Host", _clean_host(self._host or place.url.shown_host)), *own]
        headers += [pair for pair in given if pair[0].lower() not in own_names]
        if self._body or self._method in _WITH_LENGTH:
            headers.append(("Content-Length", str(len(self._body))))
        return [*headers, ("Connection", "close")]


def _read_host_header(definition: CheckDefinition) -> str:
    return next((value for name, values in definition.headers if name.lower() == "host" for value in values[:1]), "")


def _check_headers(definition: CheckDefinition) -> None:
    for name, values in definition.headers:
        if not _TOKEN.match(name):
            raise ValueError(f"net/http: invalid header field name {quote_go(name)}")
        for value in values:
            if _CONTROL.search(value):
                raise ValueError(f"net/http: invalid header field value {quote_go(value)} for key {name}")


def _clean_host(text: str) -> str:
    """Return a host for the Host header: in ASCII, without a zone, cut at the first character that no host has."""
    text = re.split("[ /]", text, maxsplit=1)[0]
    try:
        host, port = split_address(text)
    except ValueError:
        return _without_zone(encode_host(text))
    return _without_zone(join_address(encode_host(host), port))


def _without_zone(text: str) -> str:
    """Remove each % with what follows it up to a bracket; behind the last bracket the search would be quadratic."""
    head, bracket, tail = text.rpartition("]")
    return _ZONE.sub("", head + bracket) + tail


def _is_forwarded(place: _Place, proxy: Proxy) -> bool:
    """Return whether the request goes to the proxy itself, with an absolute URL, instead of through a tunnel."""
    return proxy.speaks_http and not place.is_tls


async def _open(place: _Place, proxy: Proxy | None, definition: CheckDefinition) -> trio.abc.Stream:
    if proxy is not None and _is_forwarded(place, proxy):
        return await proxy.connect(definition)
    stream = await (dial(place.address) if proxy is None else proxy.open_tunnel(place.address, definition))
    return await wrap_tls(stream, place.host, definition) if place.is_tls else stream
