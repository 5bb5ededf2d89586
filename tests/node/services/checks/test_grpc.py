"""gRPC checks against a server that speaks HTTP/2 by h2, and against servers that do not."""

import ssl
from dataclasses import replace
from pathlib import Path

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.checks.grpc import (
    METHOD_PATH,
    UNHEALTHY,
    CallFailed,
    check_grpc,
    decode_response,
    encode_request,
)
from shoal.node.services.checks.result import CheckResult
from shoal.node.transport.http import tls
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.grpc_server import HEAD, OK, SERVING, Server, serving
from tests.node.services.checks.sample import definition


@pytest.mark.parametrize(
    ("server", "status", "output"),
    [
        (Server(HEAD, SERVING, OK), CheckStatus.PASSING, "gRPC check {}: success"),
        (Server(HEAD, b"\0\0\0\0\2\x08\2", OK), CheckStatus.CRITICAL, UNHEALTHY),
        (Server(HEAD, b"\0\0\0\0\0", OK), CheckStatus.CRITICAL, UNHEALTHY),
        (Server([*HEAD, ("grpc-status", "5")]), CheckStatus.CRITICAL, "rpc error: code = NotFound desc = "),
        (
            Server([*HEAD, ("grpc-status", "12"), ("grpc-message", "Method not found%21")]),
            CheckStatus.CRITICAL,
            "rpc error: code = Unimplemented desc = Method not found!",
        ),
        (Server([*HEAD, ("grpc-status", "99")]), CheckStatus.CRITICAL, "rpc error: code = Code(99) desc = "),
        (
            Server([(":status", "404"), ("content-type", "text/html")]),
            CheckStatus.CRITICAL,
            "rpc error: code = Unknown desc = 404 with the content type 'text/html' is not a gRPC response",
        ),
        (
            Server(HEAD, b"\1\0\0\0\2\x08\1", OK),
            CheckStatus.CRITICAL,
            "rpc error: code = Internal desc = the response is not a HealthCheckResponse",
        ),
    ],
    ids=lambda value: value[:40] if isinstance(value, str) else "",
)
async def test_grpc_passes_only_when_serving(server: Server, status: CheckStatus, output: str) -> None:
    """The outputs match Consul 1.8.7."""
    async with serving(server.serve) as port:
        target = f"127.0.0.1:{port}/web"
        assert await check_grpc(definition(grpc=target)) == CheckResult(status, output.format(target))
    assert (server.asked[":path"], server.asked["te"], server.asked[":method"]) == (METHOD_PATH, "trailers", "POST")
    assert server.asked[":authority"] == target.removesuffix("/web")
    assert server.message == b"\0\0\0\0\5\x0a\3web"


def _goaway(last_stream_id: int) -> bytes:
    return b"\0\0\x08\x07\0\0\0\0\0" + last_stream_id.to_bytes(4, "big") + bytes(4)


class _Inserting:
    """A server's stream that sends extra bytes before each DATA frame and each HEADERS frame."""

    def __init__(self, stream: trio.SocketStream, extra: bytes) -> None:
        self.receive_some, self._stream, self._extra = stream.receive_some, stream, extra

    async def send_all(self, data: bytes) -> None:
        while data:
            size = 9 + int.from_bytes(data[:3], "big")
            await self._stream.send_all((self._extra if data[3] in (0, 1) else b"") + data[:size])
            data = data[size:]


@pytest.mark.parametrize("last_stream_id", [1, 2**31 - 1])
async def test_grpc_call_outlasts_a_graceful_goaway(last_stream_id: int) -> None:
    """A server that drains its connection still finishes the call."""
    server = Server(HEAD, SERVING, OK)
    async with serving(lambda stream: server.serve(_Inserting(stream, _goaway(last_stream_id)))) as port:
        assert (await check_grpc(definition(grpc=f"127.0.0.1:{port}"))).status is CheckStatus.PASSING


@pytest.mark.parametrize("rejection", [_goaway(0), b"\0\0\4\3\0\0\0\0\1\0\0\0\7"], ids=["goaway", "refused"])
@pytest.mark.parametrize(("rejection_count", "status"), [(1, CheckStatus.PASSING), (2, CheckStatus.CRITICAL)])
async def test_grpc_unprocessed_call_is_retried_once(
    rejection: bytes, rejection_count: int, status: CheckStatus
) -> None:
    """A call that the server did not process is repeated on a new connection, as in Consul 1.8.7."""
    server, extras = Server(HEAD, SERVING, OK), [b"", *[rejection] * rejection_count]
    async with serving(lambda stream: server.serve(_Inserting(stream, extras.pop()))) as port:
        assert (await check_grpc(definition(grpc=f"127.0.0.1:{port}"))).status is status


@pytest.mark.slow
@pytest.mark.parametrize(
    "server",
    [Server([*HEAD, ("large", "a" * 70_000)], SERVING, OK), Server(HEAD, b"\0\0\0\0\6\x12\2hi\x08\1", OK)],
    ids=["large header", "unknown field"],
)
async def test_grpc_extras_in_the_response_are_ignored(server: Server) -> None:
    """Consul 1.8.7 passes these too."""
    async with serving(server.serve) as port:
        assert (await check_grpc(definition(grpc=f"127.0.0.1:{port}"))).status is CheckStatus.PASSING


async def test_grpc_closed_port_or_malformed_address_is_critical(closed_address: str) -> None:
    words = 'rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing {}"'
    for target, reason in (
        (closed_address, f"dial tcp {closed_address}: connect: connection refused"),
        ("127.0.0.1", "dial tcp: address 127.0.0.1: expected host:port, or [host]:port for IPv6"),
        ("127.0.0.1:99999/web", "dial tcp: address 99999: invalid port"),
    ):
        assert (await check_grpc(definition(grpc=target))).output == words.format(reason)


@pytest.mark.parametrize("answer", [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"", b"\0" * 99], ids=ascii)
async def test_grpc_server_without_http2_is_critical(answer: bytes) -> None:
    async def serve(stream: trio.SocketStream) -> None:
        await stream.receive_some()
        await stream.send_all(answer)
        await stream.aclose()

    async with serving(serve) as port:
        result = await check_grpc(definition(grpc=f"127.0.0.1:{port}"))
        assert result.status is CheckStatus.CRITICAL
        assert result.output.startswith("rpc error: code = Unavailable desc = ")
        secret = await check_grpc(definition(grpc=f"127.0.0.1:{port}", grpc_use_tls=True))
        assert "transport: authentication handshake failed: " in secret.output


async def test_grpc_over_tls(certificate: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch) -> None:
    """Over TLS the check offers HTTP/2, which gRPC servers require, and verifies the certificate unless turned off."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)
    context.set_alpn_protocols(["h2"])
    server, spoken = Server(HEAD, SERVING, OK), []

    async def serve(tcp: trio.SocketStream) -> None:
        stream = trio.SSLStream(tcp, context, server_side=True)
        await stream.do_handshake()
        spoken.append(stream.selected_alpn_protocol())
        await server.serve(stream)

    async with serving(serve) as port:
        check = definition(grpc=f"127.0.0.1:{port}", grpc_use_tls=True)
        assert "certificate verify failed" in (await check_grpc(check)).output
        assert (await check_grpc(replace(check, tls_skip_verify=True))).status is CheckStatus.PASSING
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
        tls.SYSTEM_TLS._contexts.clear()
        named = replace(check, tls_server_name="check.internal")
        assert (await check_grpc(named)).status is CheckStatus.PASSING
    assert (spoken, server.asked[":scheme"]) == (["h2", "h2"], "https")
    assert server.asked[":authority"] == "check.internal"


async def test_grpc_silence_is_critical_after_the_timeout(autojump_clock: trio.testing.MockClock) -> None:
    async def serve(stream: trio.SocketStream) -> None:
        await trio.sleep_forever()

    async with serving(serve) as port:
        result = await check_grpc(definition(grpc=f"127.0.0.1:{port}", timeout_s=3.0))
    assert result.output == "rpc error: code = DeadlineExceeded desc = context deadline exceeded"


def test_grpc_long_service_name_has_a_two_byte_length() -> None:
    assert encode_request("x" * 300)[:8] == b"\0\0\0\x01\x2f\x0a\xac\x02"
    assert encode_request("") == b"\0\0\0\0\0"


@given(st.binary(max_size=12))
def test_arbitrary_grpc_response_is_decoded_or_rejected(body: bytes) -> None:
    try:
        assert 0 <= decode_response(body) < 0x80
    except CallFailed:
        pass
