"""A TLS listener serves the two health probes over plain HTTP, and nothing else."""

import ssl
from contextlib import asynccontextmanager, suppress
from importlib import import_module

import pytest
import trio

from shoal.api.http.local_client import is_local_program
from shoal.api.http.server import ListenConfig, TlsSlot, load_tls, serve
from shoal.api.http.server.transport import HANDSHAKE_S
from shoal.node.tls.x509 import HostKey
from shoal.protocol.address import Address

PROBE = b"GET /readyz HTTP/1.1\r\nHost: 10.1.2.3:4646\r\nUser-Agent: kube-probe/1.34\r\n\r\n"
OTHER = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
def slot(tmp_path):
    (tmp_path / "both.pem").write_text(HostKey().sign_itself().with_key)
    return TlsSlot(load_tls(str(tmp_path / "both.pem"), str(tmp_path / "both.pem")))


@asynccontextmanager
async def connected(slot, *, uses_hypercorn=False):
    """Yield a plain connection to a listener, and the requests that reach its app."""
    scopes = []

    async def app(scope, receive, send):
        scopes.append(dict(scope))
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"0")]})
        await send({"type": "http.response.body"})

    config = ListenConfig(Address("127.0.0.1", 0), slot, uses_hypercorn=uses_hypercorn)
    async with trio.open_nursery() as nursery:
        address = await nursery.start(serve, app, config)
        async with await trio.open_tcp_stream(address.host, address.port) as stream:
            yield stream, scopes
        nursery.cancel_scope.cancel()


async def exchange(slot, *pieces, **options):
    """Return all that the listener sends before it closes, and the requests that reached the app."""
    received = b""
    async with connected(slot, **options) as (stream, scopes):
        with trio.fail_after(30), suppress(trio.BrokenResourceError):
            for piece in pieces:
                await stream.send_all(piece)
                await trio.testing.wait_all_tasks_blocked()
            async for data in stream:
                received += data
    return received, scopes


@pytest.mark.parametrize("uses_hypercorn", [False, pytest.param(True, marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    ("pieces", "path"),
    [
        ([PROBE], "/readyz"),
        ([b"GET /livez HTTP/1.0\r\n\r\n"], "/livez"),
        ([PROBE[:1], PROBE[1:9], PROBE[9:-1], PROBE[-1:]], "/readyz"),
        ([PROBE + OTHER], "/readyz"),
        ([PROBE, OTHER], "/readyz"),
    ],
)
async def test_one_probe_is_served(slot, pieces, path, uses_hypercorn):
    received, scopes = await exchange(slot, *pieces, uses_hypercorn=uses_hypercorn)
    assert received.startswith(b"HTTP/1.1 200")
    assert [scope["path"] for scope in scopes] == [path]


@pytest.mark.parametrize(
    "sent",
    [
        OTHER,
        PROBE.replace(b"GET", b"POST"),
        PROBE.replace(b"/readyz", b"/readyz?token=secret"),
        PROBE.replace(b"/readyz", b"/readyz/../metrics"),
        PROBE.replace(b"/readyz", b"/v1/agent/health"),
        PROBE.replace(b"kube-probe", b"x" * 100_000),
    ],
    ids=["route", "method", "query", "suffix", "agent-health", "oversized"],
)
async def test_other_requests_get_no_response(slot, sent):
    received, scopes = await exchange(slot, sent)
    assert b"HTTP" not in received
    assert scopes == []


async def test_probe_has_no_privileges_and_keeps_its_host(slot):
    tokens = b"Authorization: Bearer secret\r\nX-Consul-Token: secret\r\nX-Nomad-Token: secret\r\n"
    _, (scope,) = await exchange(slot, PROBE.replace(b"User-Agent", tokens + b"User-Agent"))
    assert "secret" not in str(scope["headers"])
    assert not is_local_program(scope)
    assert (b"host", b"10.1.2.3:4646") in scope["headers"]


async def test_no_probe_is_served_if_clients_need_certificates(slot):
    slot.context.verify_mode = ssl.CERT_REQUIRED
    _, scopes = await exchange(slot, PROBE)
    assert scopes == []


async def test_host_without_a_valid_certificate_does_not_look_ready_to_others(slot, monkeypatch):
    monkeypatch.setattr(import_module("shoal.api.http.server.serve"), "is_loopback", lambda _: False)
    slot.is_trusted = lambda: False
    _, scopes = await exchange(slot, PROBE)
    assert scopes == []


@pytest.mark.parametrize("sent", [b"", PROBE[:-2]])
async def test_stalled_client_has_only_the_time_of_a_handshake(slot, sent, mock_clock):
    async with connected(slot) as (stream, _):
        await stream.send_all(sent)
        await trio.testing.wait_all_tasks_blocked(0.01)
        mock_clock.jump(HANDSHAKE_S + 0.1)
        assert await stream.receive_some() == b""
