"""Inputs that would take hours to process with a superlinear algorithm, or would starve the event loop."""

import ssl
import struct
from math import inf
from pathlib import Path

import pytest
import trio
from trio.testing import memory_stream_pair

from shoal.node.services.checks.http import check_http
from shoal.node.services.checks.runner import perform
from shoal.node.transport.http import http2, tls
from shoal.node.transport.http.fetch import TARGET_SIZE_MAX, _clean_host
from shoal.node.transport.http.response_head import HttpError
from shoal.node.transport.http.url import Url
from tests.node.services.checks.sample import answer_with, definition, serving
from tests.support.rounds import counting_rounds

LONG = 1 << 20
CHECKS = 16
HELLOS = ((22, 1), (22, 2))
"""Content and message type of ClientHello and ServerHello (RFC 8446, 4): a client computes keys at each."""
LETTERS = "".join(map(chr, range(0x20000, 0x2A000)))
"""All different: punycode goes through the text once for each."""


@pytest.mark.parametrize("host", [LETTERS * 8, "%" * LONG, "[]" + "%" * LONG], ids=["letters", "zones", "bracket"])
def test_long_host_is_read_in_linear_time(host: str) -> None:
    """From a redirect, or from a check's Host header."""
    assert _clean_host(host) == host


@pytest.mark.slow
def test_dot_segments_are_resolved_in_linear_time() -> None:
    assert Url.parse("../" * (LONG // 4), Url.parse("http://a/" + "b/" * (LONG // 4))).target == "/"


async def test_relative_redirects_do_not_grow_without_a_bound() -> None:
    """Each adds to the path of the last."""
    redirect = b"HTTP/1.1 302 Found\r\nLocation: %b\r\nContent-Length: 0\r\n\r\n" % (b"a/" * (TARGET_SIZE_MAX // 5))
    async with serving(answer_with(redirect)) as server:
        result = await check_http(definition(http=server.url("/")))
    assert len(server.heads) == 3
    assert result.status.value == "critical"


async def test_http2_frames_are_throttled_and_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """For each SETTINGS frame, h2 iterates over all the settings that it has received."""
    own, service = memory_stream_pair()
    empty_settings = struct.pack(">3sBBI", bytes(3), 4, 0, 0)
    await service.send_all(empty_settings * 8 * http2.EVENTS_MAX)
    with counting_rounds() as rounds, pytest.raises(HttpError, match="response is too long"), trio.fail_after(60):

        def count(*arguments: object) -> None:
            rounds.note()
            handle_event(*arguments)

        handle_event = http2.Http2Client._handle_event
        monkeypatch.setattr(http2.Http2Client, "_handle_event", count)
        await http2.Http2Client(own).request("GET", "http", "a", "/", [], b"")
    assert rounds.most == 1
    assert rounds.counts.total() < 2 * http2.EVENTS_MAX


@pytest.mark.slow
@pytest.mark.parametrize("round_s", [-1.0, inf], ids=["turns", "none"])
@pytest.mark.parametrize("kind", ["tcp", "http", "grpc"])
async def test_tls_handshakes_are_throttled(
    monkeypatch: pytest.MonkeyPatch, certificate: tuple[Path, Path], kind: str, round_s: float
) -> None:
    """A service can respond to 128 checks at the same moment, and can choose expensive keys."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)
    context.set_groups("X25519:P-256")  # a system that prefers another group would ask for a second ClientHello
    monkeypatch.setattr(tls.SYSTEM_TLS, "_contexts", {})
    async with serving(answer_with(b""), lambda tcp: trio.SSLStream(tcp, context, server_side=True)) as server:
        address = f"127.0.0.1:{server.port}"
        fields = {"http": f"https://{address}"} if kind == "http" else {kind: address, f"{kind}_use_tls": True}
        check = definition("c", tls_skip_verify=True, timeout_s=60.0, **fields)
        await perform(check)  # the first makes the context, in a thread
        with counting_rounds(round_s) as rounds:

            def count(_end: object, _way: str, _version: int, content: int, message: int, _data: bytes) -> None:
                if (content, message) in HELLOS:
                    rounds.note()

            own, *_ = tls.SYSTEM_TLS._contexts.values()  # the first connection's
            own._msg_callback = count  # type: ignore[attr-defined]
            async with trio.open_nursery() as nursery:
                for _ in range(CHECKS):
                    nursery.start_soon(perform, check)
    assert rounds.counts.total() == len(HELLOS) * CHECKS
    assert (rounds.most == 1) == (round_s < inf)
