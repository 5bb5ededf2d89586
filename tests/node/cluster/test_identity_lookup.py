"""Asking an HTTP address for the gossip address of its node."""

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
import trio

from shoal.node.cluster import identity_lookup
from shoal.node.cluster.identity_lookup import BODY_SIZE_MAX, HEAD_SIZE_MAX, look_up_gossip_address
from shoal.protocol.address import Address
from tests.support.certificate import make_certificate

Serve = Callable[[trio.abc.Stream], Awaitable[None]]
TLS_HELLO = b"\x16\x03"
GOSSIP = Address("10.0.0.7", 7946)
IDENTITY = b'{"peer_id": "x", "address": "10.0.0.7:7946", "license_id": null}'


@asynccontextmanager
async def server(serve: Serve) -> AsyncIterator[Address]:
    """Return a function that serves on a free port of loopback."""
    async with trio.open_nursery() as nursery:

        async def handle(stream: trio.SocketStream) -> None:
            try:
                await serve(stream)
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass

        (listener, *_) = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, handle, [listener])
        yield Address("127.0.0.1", listener.socket.getsockname()[1])
        nursery.cancel_scope.cancel()


def answering(raw: bytes, asked: list[bytes] | None = None, *, closes: bool = True) -> Serve:
    """Return a server that sends some bytes after the request."""

    async def serve(stream: trio.abc.Stream) -> None:
        request = b""
        while b"\r\n\r\n" not in request:
            request += await stream.receive_some(4_096)
            if request.startswith(TLS_HELLO):
                return
        if asked is not None:
            asked.append(request)
        await stream.send_all(raw)
        if not closes:
            await trio.sleep_forever()

    return serve


def http(body: bytes, status: str = "200 OK", *headers: str) -> bytes:
    """Return an HTTP/1.1 answer."""
    head = "\r\n".join([f"HTTP/1.1 {status}", f"Content-Length: {len(body)}", *headers])
    return head.encode() + b"\r\n\r\n" + body


async def _look_up(serve: Serve) -> Address | None:
    async with server(serve) as address:
        return await look_up_gossip_address(address)


async def test_lookup_reads_the_gossip_address() -> None:
    """The lookup is one GET of the identity with a Host header and "Connection: close"."""
    asked: list[bytes] = []
    async with server(answering(http(IDENTITY), asked, closes=False)) as address:
        assert await look_up_gossip_address(address) == GOSSIP
    (request,) = asked
    assert request.startswith(b"GET /v1/cluster/identity HTTP/1.1\r\n")
    assert f"host: {address}\r\n".encode() in request.lower()
    assert b"connection: close\r\n" in request.lower()


@pytest.mark.parametrize(
    "raw",
    [
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%b\r\n0\r\n\r\n" % (len(IDENTITY), IDENTITY),
        b"HTTP/1.0 200 OK\r\n\r\n" + IDENTITY,
        b"HTTP/1.1 100 Continue\r\n\r\n" + http(IDENTITY),
    ],
    ids=["chunked", "until closed", "after 100"],
)
async def test_lookup_accepts_every_body_framing(raw: bytes) -> None:
    async with server(answering(raw)) as address:
        assert await look_up_gossip_address(address) == GOSSIP


@pytest.mark.parametrize(
    "raw",
    [
        http(IDENTITY, "404 Not Found"),
        http(IDENTITY, "400 Bad Request"),
        http(b"", "302 Found", "Location: http://127.0.0.1:1/"),
        http(b"", "204 No Content"),
        http(b"<html>"),
        http(b""),
        http(b"[" * 10_000),
        http(b'{"address": 5}'),
        http(b'{"address": "\xff"}'),
        http(b'{"address": "\\ud800:1"}'),
        http(b'{"address": "example.org:7946"}'),
        http(b'{"address": "10.0.0.7"}'),
        http(b'{"address": "10.0.0.7:65536"}'),
        http(b'{"address": "10.0.0.7:0"}'),
        http(b'{"address": "10.0.0.7:00000000099999"}'),
        http(IDENTITY.ljust(BODY_SIZE_MAX + 1)),
        b"HTTP/1.1 200 OK\r\nContent-Length: 9999999\r\n\r\n" + b" " * 100_000,
        http(IDENTITY, "200 OK", "x: " + "y" * (HEAD_SIZE_MAX + 1)),
        b"SSH-2.0-OpenSSH_9.2\r\n",
        b"\x00" * 64,
        b"HTTP/1.1 200 OK\r\nContent-Length: 500\r\n\r\n" + IDENTITY,
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"",
    ],
    ids=lambda value: ascii(value[:30]),
)
async def test_lookup_rejects_other_responses(raw: bytes) -> None:
    """Redirects are not followed, and large bodies are not read."""
    assert await _look_up(answering(raw)) is None


async def test_lookup_falls_back_to_https(tmp_path: Path) -> None:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*make_certificate(tmp_path))

    async def serve(stream: trio.abc.Stream) -> None:
        await answering(http(IDENTITY))(trio.SSLStream(stream, context, server_side=True, https_compatible=True))

    async with server(serve) as address:
        assert await look_up_gossip_address(address) == GOSSIP


@pytest.mark.slow
async def test_lookup_times_out_on_a_silent_or_slow_server(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(identity_lookup, "LOOKUP_TIMEOUT_S", 0.1)

    async def drip(stream: trio.abc.Stream) -> None:
        await stream.send_all(b"HTTP/1.1 200 OK\r\nx: ")
        while True:
            await stream.send_all(b"y")
            await trio.sleep(0.01)

    async def stay_silent(stream: trio.abc.Stream) -> None:
        await trio.sleep_forever()

    for serve in (drip, stay_silent):
        with trio.fail_after(5):
            assert await _look_up(serve) is None


async def test_lookup_of_a_closed_port_fails() -> None:
    with trio.socket.socket() as held:
        await held.bind(("127.0.0.1", 0))
        address = Address("127.0.0.1", held.getsockname()[1])
        assert await look_up_gossip_address(address) is None
