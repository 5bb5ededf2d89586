"""HTTP checks against servers on loopback: statuses, requests, redirects, TLS, and servers that misbehave."""

import ssl
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from shoal.node.services.checks.http import TIMED_OUT, check_http
from shoal.node.services.checks.result import CheckResult
from shoal.node.transport.http import tls
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.sample import Answer, Server, answer_with, definition, serving

OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup"


async def _check(server: Server, path: str = "/health", **fields: Any) -> CheckResult:
    return await check_http(definition(http=server.url(path), **fields))


@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("200 OK", CheckStatus.PASSING),
        ("204 No Content", CheckStatus.PASSING),
        ("299 Odd", CheckStatus.PASSING),
        ("429 Too Many Requests", CheckStatus.WARNING),
        ("304 Not Modified", CheckStatus.CRITICAL),
        ("404 Not Found", CheckStatus.CRITICAL),
        ("503 Service Unavailable", CheckStatus.CRITICAL),
    ],
)
async def test_http_status_decides(line: str, status: CheckStatus) -> None:
    """2xx passes, 429 warns, all else is critical; the output has request, status line and body."""
    body = "" if line[:3] in ("204", "304") else "words"
    data = f"HTTP/1.1 {line}\r\nContent-Length: {len(body)}\r\n\r\n{body}"
    async with serving(answer_with(data.encode())) as server:
        result = await _check(server)
    assert result == CheckResult(status, f"HTTP GET {server.url('/health')}: {line} Output: {body}")


async def test_http_request_has_a_user_agent() -> None:
    """Each request has its own connection and a known User-Agent; a check's headers are added or replace others."""
    async with serving(answer_with(OK)) as server:
        await _check(server, "/a b?q=\N{LATIN SMALL LETTER U WITH DIAERESIS}#gone")
        headers = (("X-Two", ("1", "2")), ("user-agent", ("mine",)), ("Content-Length", ("7",)), ("HOST", ("else",)))
        await _check(server, method="POST", headers=headers)
    first, second = server.heads
    assert first.startswith(b"get /a%20b?q=\xc3\xbc http/1.1\r\n")
    assert b"\r\nuser-agent: consul health check" in first
    assert b"\r\nconnection: close" in first
    assert f"\r\nhost: 127.0.0.1:{server.port}".encode() in first
    assert second.startswith(b"post /health http/1.1\r\n")
    assert second.count(b"x-two: ") == 2
    assert second.count(b"user-agent: ") == second.count(b"host: ") == second.count(b"content-length: ") == 1
    assert b"user-agent: mine" in second
    assert b"host: else" in second
    assert b"content-length: 0" in second


async def test_http_password_is_sent_and_not_shown() -> None:
    """User and password of a URL authorize the request, and are not in the output, which all members get."""
    async with serving(answer_with(OK)) as server:
        result = await check_http(definition(http=f"http://me:s%20ecret@127.0.0.1:{server.port}/"))
    assert b"authorization: basic bwu6cybly3jlda==" in server.heads[0]
    assert "ecret" not in result.output
    assert "http://***@" in result.output


async def test_http_body_is_capped() -> None:
    """Of a large body 4,096 bytes are kept, and the reading ends."""
    body = b"x" * 10_000_000
    async with serving(answer_with(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)) as server:
        result = await _check(server)
    assert result.status is CheckStatus.PASSING
    assert result.output.endswith("Output: " + "x" * 4_096)


async def test_http_truncated_body_does_not_change_the_status() -> None:
    async with serving(answer_with(b"HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\nhalf")) as server:
        result = await _check(server)
    assert (result.status, result.output[-4:]) == (CheckStatus.PASSING, "half")


@pytest.mark.parametrize(
    "data", [b"", b"SSH-2.0-OpenSSH\r\n", b"\x00" * 100, b"HTTP/1.1 200 OK\r\n" + b"a: " + b"x" * 300_000], ids=len
)
async def test_non_http_server_is_critical(data: bytes) -> None:
    async with serving(answer_with(data)) as server:
        result = await _check(server)
    assert result.status is CheckStatus.CRITICAL
    assert result.output.startswith(f'Get "{server.url("/health")}": ')
    assert len(result.output) < 800


async def test_http_closed_port_is_critical() -> None:
    async with serving(answer_with(OK)) as server:
        pass
    result = await _check(server)
    assert result == CheckResult(
        CheckStatus.CRITICAL,
        f'Get "{server.url("/health")}": dial tcp 127.0.0.1:{server.port}: connect: connection refused',
    )


@pytest.mark.parametrize(
    "url",
    ["nonsense", "ftp://host/", "http://", "http://host:99999/", "http://[::1", "http://\ud800/", "http://a b/"],
    ids=ascii,
)
async def test_http_invalid_url_is_critical(url: str) -> None:
    result = await check_http(definition(http=url))
    assert result.status is CheckStatus.CRITICAL
    assert len(result.output) > len(url) + 8


async def test_http_request_with_a_line_break_is_not_sent() -> None:
    async with serving(answer_with(OK)) as server:
        for fields in ({"method": "GET / HTTP/1.1\r\nX: y"}, {"headers": (("X", ("a\r\nb: c",)),)}):
            result = await _check(server, **fields)
            assert result.status is CheckStatus.CRITICAL
    assert server.heads == []


async def _fall_silent(stream: trio.abc.Stream, head: bytes) -> None:
    await trio.sleep_forever()


async def _drip(stream: trio.abc.Stream, head: bytes) -> None:
    await stream.send_all(b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n")
    while True:
        await trio.sleep(1)
        await stream.send_all(b".")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fields", "timeout_s"),
    [
        ({"interval_s": 60.0}, 10),
        ({"interval_s": 3.0}, 10),
        ({"interval_s": 60.0, "timeout_s": 2.0}, 2),
        ({"interval_s": 60.0, "timeout_s": 40.0}, 40),
        ({"interval_s": 3.0, "timeout_s": 4.0}, 4),
    ],
    ids=str,
)
async def test_http_silence_is_critical_after_the_timeout(fields: dict[str, Any], timeout_s: float) -> None:
    """A server that does not respond is critical after the timeout, also beyond the interval; the default is 10 s."""
    clock = MockClock(rate=50.0)
    result: list[CheckResult] = []
    took: list[float] = []

    async def main() -> None:
        async with serving(_fall_silent) as server:
            begun = trio.current_time()
            result.append(await _check(server, **fields))
            took.append(trio.current_time() - begun)

    await trio.to_thread.run_sync(lambda: trio.run(main, clock=clock))
    assert result[0].status is CheckStatus.CRITICAL
    assert result[0].output.endswith(f": {TIMED_OUT}")
    assert took[0] >= timeout_s


@pytest.mark.slow
async def test_http_slow_body_is_truncated_at_the_timeout() -> None:
    result: list[CheckResult] = []

    async def main() -> None:
        async with serving(_drip) as server:
            result.append(await _check(server))

    await trio.to_thread.run_sync(lambda: trio.run(main, clock=MockClock(rate=50.0)))
    assert result[0].status is CheckStatus.PASSING
    assert result[0].output.endswith("Output: " + "." * result[0].output.count(".", -10))


# --- what is sent -----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("method", "body", "length"),
    [
        ("POST", "h\u00e9llo\n", b"7"),
        ("GET", "hello", b"5"),
        ("HEAD", "x", b"1"),
        ("POST", "", b"0"),
        ("PUT", "", b"0"),
        ("DELETE", "", None),
        ("GET", "", None),
        ("FOO", "", None),
    ],
)
async def test_http_body_is_sent(method: str, body: str, length: bytes | None) -> None:
    """A body is sent with any method, with its length where there is one or servers expect it, as in Consul 1.8.7."""
    answer = answer_with(b"HTTP/1.1 204 No Content\r\n\r\n")
    async with serving(answer) as server:
        result = await _check(server, method=method, body=body)
    assert result.output.startswith(f"HTTP {method} ")
    assert server.bodies == [body.encode()]
    lengths = [line[16:] for line in server.heads[0].split(b"\r\n") if line.startswith(b"content-length: ")]
    assert lengths == ([] if length is None else [length])


async def test_http_method_is_sent_as_it_was_written() -> None:
    """A method is sent in the case that it was registered with, as in Consul 1.8.7."""
    async with serving(answer_with(OK)) as server:
        assert (await _check(server, method="post")).output.startswith("HTTP post ")
        refused = await _check(server, method="B AD")
    assert (refused.status, "B AD" in refused.output) == (CheckStatus.CRITICAL, True)
    assert len(server.heads) == 1


@pytest.mark.parametrize(
    ("headers", "host"),
    [
        ((("Host", ("a.example", "b.example")),), "a.example"),
        ((("host", ("low.example",)),), "low.example"),
        ((("Host", ("b\u00fccher.example:80",)),), "xn--bcher-kva.example:80"),
        ((("Host", ("a b/c",)),), "a"),
        ((("Host", ("[fe80::1%lo]:80",)),), "[fe80::1]:80"),
        ((("Host", ("",)),), ""),
        ((("Host", ()),), ""),
    ],
)
async def test_http_first_host_header_wins(headers: tuple[tuple[str, tuple[str, ...]], ...], host: str) -> None:
    """It is formatted as in Go, and an empty one is ignored."""
    async with serving(answer_with(OK)) as server:
        await _check(server, headers=headers)
    hosts = [line[6:] for line in server.heads[0].split(b"\r\n") if line.startswith(b"host: ")]
    assert hosts == [(host or f"127.0.0.1:{server.port}").encode()]


@pytest.mark.parametrize(
    ("name", "value"), [("b ad", "x"), ("", "x"), ("X-\u00e9", "x"), ("X", "a\nb"), ("Host", "x\ny")], ids=ascii
)
async def test_http_malformed_header_is_critical_and_not_sent(name: str, value: str) -> None:
    async with serving(answer_with(OK)) as server:
        result = await _check(server, headers=((name, (value,)),))
    assert (result.status, f'"{name}"' in result.output) == (CheckStatus.CRITICAL, True)
    assert server.heads == []


async def test_http_output_is_the_end_of_the_body() -> None:
    """The output has the end of the body: 4,096 bytes, or as many as the check wants, as in Consul 1.8.7."""
    body = b"0123456789" * 1_000
    async with serving(answer_with(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(body) + body)) as server:
        assert (await _check(server)).output.endswith("Output: " + body[-4_096:].decode())
        assert (await _check(server, output_max_size=10)).output.endswith("Output: 0123456789")


# --- redirects --------------------------------------------------------------------------------------


def _redirects(to: str) -> Answer:
    async def answer(stream: trio.abc.Stream, head: bytes) -> None:
        if b"GET /end" in head or b"HEAD /end" in head:
            await stream.send_all(OK if head.startswith(b"GET") else b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n")
        else:
            await stream.send_all(f"HTTP/1.1 302 Found\r\nLocation: {to}\r\nContent-Length: 4\r\n\r\ngone".encode())

    return answer


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_http_redirect_is_followed(method: str) -> None:
    async with serving(_redirects("/end?x=1")) as server:
        result = await _check(server, method=method)
    assert result.status is CheckStatus.PASSING
    assert result.output.endswith("200 OK Output: up" if method == "GET" else "200 OK Output: ")
    assert [head.split()[1] for head in server.heads] == [b"/health", b"/end?x=1"]


@pytest.mark.parametrize(
    ("status", "method", "then", "body"),
    [
        (301, "POST", "GET", ""),
        (302, "PUT", "GET", ""),
        (303, "DELETE", "GET", ""),
        (302, "HEAD", "HEAD", ""),
        (302, "GET", "GET", ""),
        (307, "GET", "GET", "words"),
        (307, "POST", "POST", "words"),
        (308, "PUT", "PUT", "words"),
    ],
)
async def test_http_redirect_status_decides_the_method(status: int, method: str, then: str, body: str) -> None:
    """307 and 308 repeat method and body, others redirect to GET or HEAD; the Referer is sent, as in Consul 1.8.7."""

    async def answer(stream: trio.abc.Stream, head: bytes) -> None:
        if b" /end " in head:
            await stream.send_all(b"HTTP/1.1 204 No Content\r\n\r\n")
        else:
            await stream.send_all(b"HTTP/1.1 %d Away\r\nLocation: /end\r\nContent-Length: 0\r\n\r\n" % status)

    async with serving(answer) as server:
        result = await _check(server, method=method, body="words")
    assert result.status is CheckStatus.PASSING
    first, second = server.heads
    assert first.startswith(f"{method} /health ".lower().encode())
    assert second.startswith(f"{then} /end ".lower().encode())
    assert f"\r\nreferer: {server.url('/health')}\r\n".encode() in second
    assert server.bodies == [b"words", body.encode()]


async def test_http_disable_redirects_reports_the_redirect_itself() -> None:
    for to in ("/end", "gopher://x/"):
        async with serving(_redirects(to)) as server:
            result = await _check(server, disable_redirects=True)
        assert result == CheckResult(CheckStatus.CRITICAL, f"HTTP GET {server.url('/health')}: 302 Found Output: gone")
        assert len(server.heads) == 1


async def test_http_redirect_without_a_location_is_critical() -> None:
    async with serving(answer_with(b"HTTP/1.1 302 Found\r\nContent-Length: 0\r\n\r\n")) as server:
        result = await _check(server)
    assert result.output == f'Get "{server.url("/health")}": 302 response missing Location header'


@pytest.mark.parametrize(("to", "reason"), [("/again", "stopped after 10 redirects"), ("gopher://x/", "scheme")])
async def test_http_malformed_or_looping_redirect_is_critical(to: str, reason: str) -> None:
    async with serving(_redirects(to)) as server:
        result = await _check(server)
    assert result.status is CheckStatus.CRITICAL
    assert reason in result.output
    assert len(server.heads) == (11 if to == "/again" else 1)


@pytest.mark.parametrize(("count", "status"), [(10, CheckStatus.PASSING), (11, CheckStatus.CRITICAL)])
async def test_http_follows_ten_redirects(count: int, status: CheckStatus) -> None:
    async def answer(stream: trio.abc.Stream, head: bytes) -> None:
        await _redirects("/again" if len(server.heads) < count else "/end")(stream, head)

    async with serving(answer) as server:
        result = await _check(server)
    assert (result.status, len(server.heads)) == (status, 11)


async def test_http_redirect_to_another_host_drops_the_token() -> None:
    headers = (("Authorization", ("Bearer s3",)), ("X-Other", ("o",)))
    async with serving(answer_with(OK)) as other:
        async with serving(_redirects(f"http://localhost:{other.port}/end")) as server:
            result = await _check(server, headers=headers)
        assert result.status is CheckStatus.PASSING
    assert b"bearer s3" in server.heads[0]
    assert b"bearer s3" not in other.heads[0]
    assert b"x-other: o" in other.heads[0]


# --- TLS --------------------------------------------------------------------------------------------


@pytest.mark.slow
async def test_https_is_verified_by_default(certificate: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch) -> None:
    """An unknown authority is critical, unless the check turns verification off or the machine trusts it."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)

    def wrap(stream: trio.abc.Stream) -> trio.abc.Stream:
        return trio.SSLStream(stream, context, server_side=True, https_compatible=True)

    async with serving(answer_with(OK), wrap) as server:
        url = f"https://127.0.0.1:{server.port}/"
        stranger = await check_http(definition(http=url))
        assert stranger.status is CheckStatus.CRITICAL
        assert "certificate verify failed" in stranger.output
        careless = await check_http(definition(http=url, tls_skip_verify=True))
        assert careless == CheckResult(CheckStatus.PASSING, f"HTTP GET {url}: 200 OK Output: up")
        tls.SYSTEM_TLS._contexts.clear()
        monkeypatch.setenv("SSL_CERT_FILE", str(certificate[0]))
        assert (await check_http(definition(http=url))).status is CheckStatus.PASSING
        by_name = f"https://localhost:{server.port}/"
        assert "Hostname mismatch" in (await check_http(definition(http=by_name))).output
        named = definition(http=by_name, tls_server_name="check.internal")
        assert (await check_http(named)).status is CheckStatus.PASSING


async def test_https_to_a_plaintext_server_is_critical() -> None:
    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")

        async def refuse(stream: trio.SocketStream) -> None:
            await stream.receive_some()
            await stream.send_all(b"HTTP/1.1 400 Bad Request\r\n\r\n")

        nursery.start_soon(trio.serve_listeners, refuse, listeners)
        result = await check_http(definition(http=f"https://127.0.0.1:{listeners[0].socket.getsockname()[1]}/"))
        nursery.cancel_scope.cancel()
    assert result.status is CheckStatus.CRITICAL
    assert "SSL" in result.output
