"""The reason of a network check is the agent's own account, without any text from the server."""

import pytest

from shoal.node.services.checks.runner import perform
from tests.node.services.checks import grpc_server
from tests.node.services.checks.sample import answer_with, definition, serving


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        ("HTTP/1.1 200 theirs\r\n\r\ntheirs", ""),
        ("HTTP/1.1 401 theirs\r\n\r\ntheirs", "HTTP 401 Unauthorized"),
        ("HTTP/1.1 429 theirs\r\n\r\ntheirs", "HTTP 429 Too Many Requests"),
        ("HTTP/1.1 599 theirs\r\n\r\ntheirs", "HTTP 599"),
        ("theirs\r\n", "malformed HTTP response"),
        ("HTTP/1.1 200 OK\r\ntheirs\r\n\r\n", "malformed header"),
        ("HTTP/1.1 200 OK\r\n theirs\r\n\r\n", "malformed header"),
        ("HTTP/1.1 200 OK\r\nContent-Length: theirs\r\n\r\n", "bad Content-Length"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: theirs\r\n\r\n", "unsupported Transfer-Encoding"),
        ("HTTP/1.1 302 Found\r\nLocation: //theirs/%\r\n\r\n", "invalid Location header"),
        ("HTTP/1.1 302 Found\r\nLocation: theirs://a/\r\n\r\n", "unsupported protocol scheme"),
        (
            "HTTP/1.1 302 Found\r\nLocation: http://theirs!/\r\n\r\n",
            "after a redirect: dial tcp: lookup ***: no such host",
        ),
    ],
)
async def test_http(response, reason):
    async with serving(answer_with(response.encode())) as server:
        result = await perform(definition(http=server.url()))
    assert result.reason == reason
    assert "theirs" in result.output


@pytest.mark.parametrize("kind", ["http", "tcp", "grpc"])
async def test_dial_error(kind, closed_address):
    target = f"http://{closed_address}/theirs" if kind == "http" else closed_address
    result = await perform(definition(**{kind: target}))
    assert f"dial tcp {closed_address}: connect: connection refused" in result.reason
    assert "theirs" not in result.reason


@pytest.mark.parametrize("fields", [{"http": "https://web.internal/"}, {"grpc": "web.internal:1"}], ids=str)
@pytest.mark.parametrize(("response", "reason"), [("HTTP/1.1 407 theirs s3cret", "HTTP 407"), ("theirs", "malformed")])
async def test_proxy(fields, response, reason, monkeypatch):
    async with serving(answer_with(f"{response}\r\n\r\n".encode())) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"http://me:s3cret@127.0.0.1:{proxy.port}")
        result = await perform(definition(**fields))
    assert reason in result.reason
    assert "theirs" not in result.reason
    assert "s3cret" not in result.output


@pytest.mark.parametrize(
    ("head", "reason"),
    [
        ([*grpc_server.HEAD, ("grpc-status", "5"), ("grpc-message", "theirs")], "rpc error: code = NotFound"),
        ([*grpc_server.HEAD, ("grpc-status", "theirs")], "rpc error: code = Unknown"),
        ([(":status", "200"), ("content-type", "theirs")], "rpc error: code = Unknown desc = not a gRPC response"),
    ],
)
async def test_grpc(head, reason):
    async with grpc_server.serving(grpc_server.Server(head).serve) as port:
        result = await perform(definition(grpc=f"127.0.0.1:{port}"))
    assert result.reason == reason
    assert "theirs" in result.output
