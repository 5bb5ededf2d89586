"""A node's HTTP apps and DNS responder, called without sockets."""

from dataclasses import dataclass, replace
from functools import cached_property, lru_cache
from typing import Any, NamedTuple
from urllib.parse import unquote

import dns.message
import dns.rcode
import msgspec
import trio

from shoal.agent.dns import read_options
from shoal.api.dns.query import parse_query
from shoal.api.dns.responder import Responder
from shoal.api.facade import Facade

# Quart is slow to import, and most users of `shoal.testing` do not need it.
lazy from shoal.api.app import HttpSettings, build_consul_app, build_http_app
lazy from shoal.api.http.quart_app import HttpApp

CACHED_MAX = 4_096
"""DNS messages. dnspython takes much longer to build or parse one than the node takes to respond."""


@dataclass(frozen=True, slots=True)
class HttpReply:
    """An HTTP response. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes

    def json(self) -> Any:
        """Decode the body."""
        return msgspec.json.decode(self.body)


class DnsReply(NamedTuple):
    """A response code such as "NXDOMAIN", and the sorted data of the answer section."""

    rcode: str
    records: list[str]


@lru_cache(CACHED_MAX)
def encode_question(name: str, kind: str) -> bytes:
    """Return a DNS query."""
    return dns.message.make_query(name, kind, id=1).to_wire()


@lru_cache(CACHED_MAX)
def decode_reply(wire: bytes) -> DnsReply:
    """Parse a DNS response. Callers share the result."""
    message = dns.message.from_wire(wire)
    return DnsReply(dns.rcode.to_text(message.rcode()), sorted(str(one) for found in message.answer for one in found))


class FrontEnds:
    """The listeners of one process. The apps are built on first use."""

    def __init__(self, facade: Facade, token: str, dns_cached_nodes_min: int) -> None:
        self._facade = facade
        dns_options = replace(read_options(facade.config), cached_nodes_min=dns_cached_nodes_min)
        self._responder = Responder(facade, dns_options)
        self._admin_token = token

    @property
    def _settings(self) -> HttpSettings:
        config = self._facade.config
        return HttpSettings(acl=config.acl, join_requires_token=config.join_requires_token)

    @cached_property
    def http_app(self) -> HttpApp:
        """The native API and Nomad's dialect."""
        return build_http_app(self._facade, self._settings)

    @cached_property
    def consul_app(self) -> HttpApp:
        """Consul's dialect."""
        return build_consul_app(self._facade, self._settings)

    async def resolve(self, name: str, kind: str) -> bytes:
        """Return the response to a DNS query, as over TCP."""
        query = parse_query(encode_question(name, kind))
        assert query is not None
        return await self._responder.respond(query, is_tcp=True)

    async def request(self, app: HttpApp, method: str, target: str, body: object, token: str = "") -> HttpReply:
        """Dispatch a request, by default with the admin token, and wait for the end of the response."""
        path, _, query = target.partition("?")
        data = b""
        headers = [(b"host", b"127.0.0.1"), (b"authorization", f"Bearer {token or self._admin_token}".encode())]
        if body is not None:
            data = msgspec.json.encode(body)
            headers = [*headers, (b"content-type", b"application/json"), (b"content-length", b"%d" % len(data))]
        scope: Any = {
            "type": "http",
            "http_version": "1.1",
            "method": method,
            "path": unquote(path),
            "raw_path": path.encode(),
            "query_string": query.encode(),
            "headers": headers,
            "client": ("127.0.0.1", 1),
        }
        unread, sent = [{"type": "http.request", "body": data}], []

        async def receive() -> Any:
            return unread.pop() if unread else await trio.sleep_forever()

        async def send(message: Any) -> None:
            sent.append(message)

        await app(scope, receive, send)
        head, *parts = sent
        fields = {name.decode().lower(): value.decode() for name, value in head["headers"]}
        return HttpReply(head["status"], fields, b"".join(part["body"] for part in parts))
