"""Input that many clients send at once is spread over many loop iterations."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from math import inf
from pathlib import Path

import pytest
import trio

from shoal.api.consul import request as consul_request
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.http.server import ListenConfig, TlsSlot, load_tls, serve
from shoal.api.http.server.connection import CHUNKS_PER_ITERATION, _Exchange
from shoal.protocol.address import Address
from tests.api.http_client import RawClient, make_app, make_consul_app, serving
from tests.api.memory_node import MemoryNode
from tests.support.certificate import make_certificate
from tests.support.rounds import RoundCounter, counting_rounds

CLIENTS = 24
WAIT_S = 60.0
GET = b"GET /v1/status/leader HTTP/1.1\r\nHost: localhost\r\n\r\n"
PUT = b"PUT /v1/agent/service/register HTTP/1.1\r\nHost: localhost\r\n"

with_and_without_budget = pytest.mark.parametrize("round_s", [-1.0, inf], ids=["budget", "none"])


@pytest.fixture(autouse=True)
def _patient_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Close no connection because a busy machine is late."""
    monkeypatch.setattr("shoal.api.http.server.transport.HANDSHAKE_S", WAIT_S)
    monkeypatch.setattr("shoal.api.http.server.connection_limit.FIRST_HEAD_S", WAIT_S)


@contextmanager
def crowd(address: Address) -> Iterator[list[socket.socket]]:
    """Open connections that send without a checkpoint, so that the server finds all of it in one round."""
    with ExitStack() as stack:
        yield [stack.enter_context(socket.create_connection((address.host, address.port))) for _ in range(CLIENTS)]


async def most_in_a_round(address: Address, data: bytes, rounds: RoundCounter, count: int) -> int:
    """Send the same from all clients; return how many pieces one round had at most, once there were `count`."""
    with crowd(address) as clients, trio.fail_after(WAIT_S):
        for client in clients:
            client.sendall(data)
        while rounds.counts.total() < count:  # the counter has no event
            await trio.lowlevel.checkpoint()
    return rounds.most


@with_and_without_budget
@pytest.mark.parametrize(("is_known", "each"), [(False, 1), (True, 1), (False, 3)], ids=["new", "replay", "pipelined"])
async def test_requests_are_scheduled(
    monkeypatch: pytest.MonkeyPatch, round_s: float, is_known: bool, each: int
) -> None:
    """Parsed, replayed, or sent behind one another."""
    call = Request.call
    async with serving(make_app(MemoryNode())) as address:
        if is_known:
            client = await RawClient.connect(address)
            await client.send(GET)
            await client.read_answer()
        with counting_rounds(round_s) as rounds:

            def counted(request: Request, handler) -> Response:
                rounds.note()
                return call(request, handler)

            monkeypatch.setattr(Request, "call", counted)
            assert (await most_in_a_round(address, GET * each, rounds, each * CLIENTS) == 1) == (round_s < inf)


@with_and_without_budget
async def test_bodies_are_decoded_within_the_budget(monkeypatch: pytest.MonkeyPatch, round_s: float) -> None:
    """A megabyte of JSON takes a tenth of a second, and 64 requests are in service."""
    async with serving(make_consul_app(MemoryNode())) as address:
        with counting_rounds(round_s) as rounds:
            monkeypatch.setattr(consul_request, "_decode", rounds.note)
            most = await most_in_a_round(address, PUT + b"Content-Length: 2\r\n\r\n{}", rounds, CLIENTS)
    assert (most == 1) == (round_s < inf)


@pytest.mark.slow
@with_and_without_budget
async def test_chunks_are_read_within_the_budget(monkeypatch: pytest.MonkeyPatch, round_s: float) -> None:
    """One read may hold ten thousand."""
    receive, chunks = _Exchange.receive, 3 * CHUNKS_PER_ITERATION
    async with serving(make_consul_app(MemoryNode())) as address:
        with counting_rounds(round_s) as rounds:

            async def counted(exchange: _Exchange) -> object:
                message = await receive(exchange)
                rounds.note()
                return message

            monkeypatch.setattr(_Exchange, "receive", counted)
            data = PUT + b"Transfer-Encoding: chunked\r\n\r\n" + b"1\r\n \r\n" * chunks
            most = await most_in_a_round(address, data, rounds, CLIENTS * chunks)
    assert (most <= CHUNKS_PER_ITERATION) == (round_s < inf)


@pytest.mark.slow
@with_and_without_budget
async def test_tls_handshakes_are_scheduled(tmp_path: Path, round_s: float) -> None:
    """Each costs a signature, and needs no token."""
    context, hello = load_tls(*map(str, make_certificate(tmp_path))), ssl.MemoryBIO()  # type: ignore[arg-type]
    with suppress(ssl.SSLWantReadError):
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), hello, server_hostname="a").do_handshake()
    async with trio.open_nursery() as nursery:
        config = ListenConfig(Address("127.0.0.1", 0), tls=TlsSlot(context))
        address = await nursery.start(serve, make_app(MemoryNode()), config)
        with counting_rounds(round_s) as rounds:
            context.sni_callback = rounds.note
            assert (await most_in_a_round(address, hello.read(), rounds, CLIENTS) == 1) == (round_s < inf)
        nursery.cancel_scope.cancel()
