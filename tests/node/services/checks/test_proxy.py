"""Checks through mock proxies on loopback, and the rules that choose a proxy."""

import ssl
from pathlib import Path

import pytest
import trio

from shoal.node.services.checks.grpc import check_grpc
from shoal.node.services.checks.http import check_http
from shoal.node.transport.http.proxy import find_proxy
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks import grpc_server
from tests.node.services.checks.sample import Server, answer_with, definition, read_request, serving

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup"
ESTABLISHED = b"HTTP/1.1 200 Connection established\r\n\r\n"
CREDENTIALS = b"proxy-authorization: basic dtpwqa=="
"""For `u:p%40`, in the lower case of `Server.heads`."""


def _encrypt(stream: trio.abc.Stream, certificate: tuple[Path, Path]) -> trio.abc.Stream:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)
    return trio.SSLStream(stream, context, server_side=True, https_compatible=True)


@pytest.mark.parametrize(
    ("environ", "scheme", "host"),
    [
        ({}, "http", None),
        ({"http_proxy": "lower.test:3128"}, "http", "lower.test:3128"),
        ({"HTTP_PROXY": "http://upper.test", "http_proxy": "lower.test"}, "http", "upper.test"),
        ({"HTTP_PROXY": "", "http_proxy": "lower.test"}, "http", "lower.test"),
        ({"HTTPS_PROXY": "secure.test"}, "http", None),
        ({"https_proxy": "secure.test", "HTTP_PROXY": "plain.test"}, "https", "secure.test"),
        ({"HTTP_PROXY": "plain.test"}, "https", "plain.test"),
        ({"HTTP_PROXY": "not a url"}, "http", None),
        ({"HTTP_PROXY": "plain.test", "no_proxy": "web.test"}, "http", None),
    ],
)
def test_variables_choose_the_proxy(
    monkeypatch: pytest.MonkeyPatch, environ: dict[str, str], scheme: str, host: str | None
) -> None:
    """As in Consul 1.8.7, HTTP_PROXY also serves https:// unless HTTPS_PROXY is set."""
    for name, value in environ.items():
        monkeypatch.setenv(name, value)
    proxy = find_proxy(scheme, "web.test:80")
    assert (proxy and proxy.url.host) == host


@pytest.mark.parametrize(
    ("no_proxy", "direct", "proxied"),
    [
        ("", "localhost:80 127.9.9.9:80 [::1]:80 [::ffff:127.0.0.1]:80", "a.localhost:80 192.0.2.1:80"),
        ("*", "a.test:80 192.0.2.1:80", ""),
        ("x.test , A.test,", "a.test:80 b.A.test:81", "ba.test:80"),
        (".a.test", "b.a.test:80", "a.test:80"),
        ("*.a.test", "b.a.test:80", "a.test:80"),
        ("a.test:81", "a.test:81", "a.test:80"),
        ("192.0.2.1,192.0.2.2:81", "192.0.2.1:80 192.0.2.2:81", "192.0.2.2:80"),
        ("192.0.2.1/25,2001:db8::/64", "192.0.2.9:80 [2001:db8::5]:80", "192.0.2.200:80 a.test:80"),
        ("2001:db8::1,[2001:db8::2]:81", "[2001:db8:0::1]:80 [2001:db8::2]:81", "[2001:db8::2]:80"),
    ],
)
def test_no_proxy_exempts_hosts(monkeypatch: pytest.MonkeyPatch, no_proxy: str, direct: str, proxied: str) -> None:
    """Loopback is exempt without an entry."""
    monkeypatch.setenv("HTTP_PROXY", "proxy.test")
    monkeypatch.setenv("NO_PROXY", no_proxy)
    assert [address for address in f"{direct} {proxied}".split() if find_proxy("http", address)] == proxied.split()


async def test_http_is_forwarded_and_each_redirect_chooses_again(monkeypatch: pytest.MonkeyPatch) -> None:
    """The proxy gets an absolute URL and its credentials; a server that is reached directly gets neither."""
    async with serving(answer_with(OK)) as server:
        redirect = f"HTTP/1.1 302 Found\r\nLocation: {server.url('/next')}\r\n\r\n"
        async with serving(answer_with(redirect.encode())) as proxy:
            monkeypatch.setenv("HTTP_PROXY", f"u:p%40@127.0.0.1:{proxy.port}")
            result = await check_http(definition(http="http://me:secret@web.test:81/health?a"))
    assert result.status is CheckStatus.PASSING
    assert proxy.heads[0].startswith(b"get http://web.test:81/health?a http/1.1\r\n")
    assert CREDENTIALS in proxy.heads[0]
    assert server.heads[0].startswith(b"get /next ")
    assert b"authorization" not in server.heads[0]


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_https_is_tunneled(monkeypatch: pytest.MonkeyPatch, certificate: tuple[Path, Path], scheme: str) -> None:
    """The certificate is checked against the service's name, and the service never sees the proxy's credentials."""
    service = Server()

    async def tunnel(stream: trio.abc.Stream, head: bytes) -> None:
        await stream.send_all(ESTABLISHED)
        inner = _encrypt(stream, certificate)
        await read_request(inner, service)
        await inner.send_all(OK)

    monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
    async with serving(tunnel, lambda tcp: _encrypt(tcp, certificate) if scheme == "https" else tcp) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"{scheme}://u:p%40@127.0.0.1:{proxy.port}")
        named = await check_http(definition(http="https://web.test/health", tls_server_name="check.internal"))
        other = await check_http(definition(http="https://web.test/health"))
    assert (named.status, other.status) == (CheckStatus.PASSING, CheckStatus.CRITICAL)
    assert proxy.heads[0].startswith(b"connect web.test:443 http/1.1\r\n")
    assert CREDENTIALS in proxy.heads[0]
    assert service.heads[0].startswith(b"get /health ")
    assert b"proxy-" not in service.heads[0]


async def test_grpc_is_tunneled(monkeypatch: pytest.MonkeyPatch) -> None:
    """A gRPC check uses HTTPS_PROXY even without TLS."""

    async def tunnel(stream: trio.abc.Stream, head: bytes) -> None:
        await stream.send_all(ESTABLISHED)
        await grpc_server.Server(grpc_server.HEAD, grpc_server.SERVING, grpc_server.OK).serve(stream)

    async with serving(tunnel) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", proxy.url())
        assert (await check_grpc(definition(grpc="web.test:99"))).status is CheckStatus.PASSING
    assert proxy.heads[0].startswith(b"connect web.test:99 ")


@pytest.mark.parametrize("scheme", ["socks5", "socks5h", "SOCKS5H"])
async def test_socks_proxy(monkeypatch: pytest.MonkeyPatch, scheme: str) -> None:
    """A SOCKS5 proxy gets the credentials and the unresolved name."""
    received, service = [], Server()

    async def socks(stream: trio.SocketStream) -> None:
        for reply in (b"\5\2", b"\1\0", b"\5\0\0\1" + bytes(6)):
            received.append(await stream.receive_some())
            await stream.send_all(reply)
        await read_request(stream, service)
        await stream.send_all(OK)

    async with grpc_server.serving(socks) as port:
        monkeypatch.setenv("HTTP_PROXY", f"{scheme}://u:pw@127.0.0.1:{port}")
        assert find_proxy("http", "web.test:80").url.address == f"127.0.0.1:{port}"
        assert (await check_http(definition(http="http://web.test/health"))).status is CheckStatus.PASSING
    assert received == [b"\5\2\0\2", b"\1\1u\2pw", b"\5\1\0\3\x08web.test\0\x50"]
    assert service.heads[0].startswith(b"get /health ")


async def test_proxy_failure_is_critical(monkeypatch: pytest.MonkeyPatch) -> None:
    """The output has the proxy's reason, and not its password."""
    async with serving(answer_with(b"HTTP/1.1 407 Who are you\r\n\r\n")) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"http://u:secret@127.0.0.1:{proxy.port}")
        rejected = await check_http(definition(http="https://web.test/"))
    unreachable = await check_http(definition(http="https://web.test/"))
    assert rejected.status is unreachable.status is CheckStatus.CRITICAL
    assert rejected.output.endswith(": Who are you")
    assert f"proxyconnect tcp: dial tcp 127.0.0.1:{proxy.port}" in unreachable.output
    assert "secret" not in rejected.output + unreachable.output
