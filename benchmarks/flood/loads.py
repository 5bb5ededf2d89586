"""Kinds of clients that make an agent hold memory. Each sends its bytes, and then stays connected without reading."""

import json
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import msgpack
import trio

from shoal.protocol.address import split_host_port

MIB: Final = 1 << 20
RECEIVE_BUFFER_SIZE: Final = 4_096
"""Small, so that an unread response stays with the agent."""
CONNECT_PAUSE_S: Final = 0.001
LARGE_SERVICE: Final = "large"
"""A service whose listing takes about 2 MB."""
WATCHED_SERVICE: Final = "web"


@dataclass(frozen=True, slots=True)
class Target:
    """The agent under load."""

    addresses: dict[str, str]
    """By listener, as named in the `listening` event."""
    token: str
    index: int
    """The catalog's latest index."""
    tls: ssl.SSLContext | None = None

    @property
    def wait(self) -> str:
        """The query that makes a read wait for as long as it may."""
        return f"index={self.index}&wait=10m"


@dataclass(frozen=True, slots=True)
class Load:
    """`count` connections to each of the `listeners`."""

    title: str
    listeners: tuple[str, ...]
    count: int
    request: Callable[[Target, str, int], bytes]
    """Takes the listener and the connection's number."""


def encode_request(method: str, target: str, token: str = "", body: bytes = b"", headers: str = "") -> bytes:
    """Return the bytes of an HTTP/1.1 request."""
    if token:
        headers += f"Authorization: Bearer {token}\r\n"
    if body:
        headers += f"Content-Length: {len(body)}\r\n"
    return f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n".encode() + body


def _watch_with_body(target: Target, _listener: str, _number: int) -> bytes:
    return encode_request("GET", f"/v1/catalog/services?{target.wait}", body=bytes(MIB))


def _watch_with_long_head(target: Target, _listener: str, _number: int) -> bytes:
    return encode_request("GET", f"/v1/catalog/services?{target.wait}", headers=f"X-Padding: {'x' * 60_000}\r\n")


def _unfinished_upload(_target: Target, listener: str, _number: int) -> bytes:
    if listener == "http":
        return encode_request("POST", "/v1/cluster/sign-in", body=bytes(MIB))[:-1]
    return encode_request("PUT", "/v1/agent/service/register", body=bytes(MIB))[:-1]


def _unfinished_login(_target: Target, _listener: str, _number: int) -> bytes:
    values = ({"Command": "handshake", "Seq": 1}, {"Version": 1}, {"Command": "auth", "Seq": 2})
    return b"".join(map(msgpack.packb, (*values, {"AuthKey": bytes(MIB - 100)})))[:-1]


def _unread_listing(target: Target, listener: str, number: int) -> bytes:
    """Each client has its own filter, so that no two share a response."""
    path = "/v1/service" if listener == "http" else "/v1/catalog/service"
    return encode_request("GET", f"{path}/{LARGE_SERVICE}?filter=ServiceName!=x{number}", target.token)


def _unknown_keys(target: Target, _listener: str, _number: int) -> bytes:
    check = {f"Unknown{number}": 1 for number in range(20_000)}
    body = json.dumps({"Name": "keys", "Check": check}).encode()
    return encode_request("PUT", "/v1/agent/service/register", target.token, body)


def _large_pattern(target: Target, _listener: str, _number: int) -> bytes:
    body = json.dumps({"name": "deploy", "tags": {"role": "(?i)" + r"\pL" * 10_000}}).encode()
    return encode_request("POST", "/v1/cluster/events", target.token, body)


def _watch_natively(target: Target, _listener: str, _number: int) -> bytes:
    return encode_request("GET", f"/v1/cluster/services/{WATCHED_SERVICE}?{target.wait}", target.token)


BOTH: Final = ("http", "consul_http")
LOADS: Final = {
    "bodies": Load("Blocking queries with a body of 1 MiB", ("consul_http",), 600, _watch_with_body),
    "uploads": Load("Unfinished uploads", BOTH, 600, _unfinished_upload),
    "logins": Load("RPC connections with 1 MiB before `auth`", ("rpc",), 250, _unfinished_login),
    "readers": Load("Slow readers", BOTH, 200, _unread_listing),
    "heads": Load("Blocking queries with a head of 60 kB", ("consul_http",), 2_560, _watch_with_long_head),
    "keys": Load("A check with 20,000 unknown keys", ("consul_http",), 1, _unknown_keys),
    "pattern": Load("An event with a very large pattern", ("http",), 1, _large_pattern),
    "watchers": Load("Watchers with a token", BOTH, 200, _watch_natively),
    "full": Load("Watchers with a token on every connection", BOTH, 2_500, _watch_natively),
}


async def run_load(nursery: trio.Nursery, load: Load, target: Target) -> None:
    """Start a load's clients in `nursery`. They stay connected until it is canceled."""
    for number in range(load.count):
        for listener in load.listeners:
            request = load.request(target, listener, number)
            tls = None if listener == "rpc" else target.tls
            nursery.start_soon(_send_and_stay, target.addresses[listener], request, tls)
        await trio.sleep(CONNECT_PAUSE_S)


async def _send_and_stay(address: str, request: bytes, tls: ssl.SSLContext | None) -> None:
    host, port = split_host_port(address, default_port=0)
    with trio.socket.socket() as connection, suppress(OSError, trio.BrokenResourceError):
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_SIZE)
        await connection.connect((host, port))
        stream: trio.abc.Stream = trio.SocketStream(connection)
        if tls is not None:
            stream = trio.SSLStream(stream, tls, server_hostname=host)
        await stream.send_all(request)
        del request
        await trio.sleep_forever()
