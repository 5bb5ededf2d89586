"""Whatever text a check is registered with, its run gives a result, and the log no traceback."""

import ssl
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from shoal.node.services.checks.runner import perform
from tests.node.services.checks.sample import answer_with, definition, serving

ODD_TEXTS = (".", ".a", "a..b", "a\0b", "a\r\nb", " ", "a b", "é", "\u202e", "a" * 64, "é" * 300, "a." * 200, "%", "[")
ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"


def _fields(address: str, odd: str) -> list[dict[str, Any]]:
    """Return a check of each kind for each place in it where a text can stand; none has a name looked up."""
    http, tcp, grpc = {"http": f"https://{address}/"}, {"tcp_use_tls": True}, {"grpc_use_tls": True}
    return [
        *({**kind, "tls_server_name": odd} for kind in (http, {**tcp, "tcp": address}, {**grpc, "grpc": address})),
        *({"http": url} for url in (odd, f"https://{odd}@{address}/", f"https://{address}/{odd}")),
        *({**http, "headers": ((name, (value,)),)} for name, value in ((odd, "a"), ("A", odd), ("Host", odd))),
        {**http, "method": odd},
        {**http, "method": "POST", "body": odd},
        *({**tcp, "tcp": text} for text in (odd, f"127.0.0.1:{odd}", f"[::1%{odd}]:1", f"[fe80::1%{odd}]:x")),
        *({**grpc, "grpc": text} for text in (odd, f"{address}/{odd}")),
        {"args": (odd,)},
        {"args": ("true", odd)},
        {"args": ("true",), "docker_container": odd},
    ]


@pytest.mark.slow
async def test_odd_text_raises_nothing(certificate: tuple[Path, Path], caplog: pytest.LogCaptureFixture) -> None:
    """The checks reach a server with TLS, so each gets as far as its text lets it."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(*certificate)
    async with serving(answer_with(ANSWER), lambda tcp: trio.SSLStream(tcp, context, server_side=True)) as server:
        raised = []
        for fields in [one for odd in ODD_TEXTS for one in _fields(f"127.0.0.1:{server.port}", odd)]:
            result = await perform(replace(definition(**fields), tls_skip_verify=True, timeout_s=0.3))
            if result.output.startswith("the check could not be run"):
                raised.append((fields, result.output))
    assert raised == []
    assert not caplog.records
