"""Large and unusual response heads. Each verdict is that of Consul 1.8.7 for the same bytes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.checks.http import check_http
from shoal.node.transport.http.response_head import HEAD_SIZE_MAX, HttpError, ResponseHead
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.sample import answer_with, definition, serving

OK = b"HTTP/1.1 200 OK\r\n"
END = b"Content-Length: 2\r\n\r\nup"
HINT = b"HTTP/1.1 103 Early Hints\r\n\r\n"

PASSING = {
    "36 KB": OK + b"a: " + b"x" * 36_000 + b"\r\n" + END,
    "500 KB": OK + b"a: " + b"x" * 500_000 + b"\r\n" + END,
    "many headers": OK + b"a: b\r\n" * 30_000 + END,
    "space in a name": OK + b"a b : c\r\n" + END,
    "no name": OK + b": c\r\n" + END,
    "control characters": OK + b"\xfc(: \0\1\r\n" + END,
    "folded": OK + b"Content-Length:\r\n 2\r\n\r\nup and more",
    "line feeds": b"HTTP/1.1 200 OK\nContent-Length: 2\n\nup",
    "no reason": b"HTTP/1.1 200\r\n" + END,
    "extra spaces": b"HTTP/1.1   200  OK \r\n" + END,
    "other version": b"HTTP/2.0 200 OK\r\n" + END,
    "empty length": OK + b"Content-Length:\r\n\r\nup",
    "same length twice": OK + b"Content-Length: 2\r\n" + END,
    "encoding in HTTP/1.0": b"HTTP/1.0 200 OK\r\nTransfer-Encoding: gzip\r\n" + END,
    "chunks and a bad length": OK + b"Transfer-Encoding: Chunked\r\nContent-Length: x\r\n\r\n2\r\nup\r\n0\r\n\r\n",
    "five hints": HINT * 5 + OK + END,
}
CRITICAL = {
    "no colon": OK + b"abc\r\n" + END,
    "folded first header": OK + b" a: b\r\n" + END,
    "no minor version": b"HTTP/2 200 OK\r\n" + END,
    "two lengths": OK + b"Content-Length: 3\r\n" + END,
    "list of lengths": OK + b"Content-Length: 2, 2\r\n\r\nup",
    "identity": OK + b"Transfer-Encoding: identity\r\n" + END,
    "chunked twice": OK + b"Transfer-Encoding: chunked\r\n" * 2 + b"\r\n0\r\n\r\n",
    "six hints": HINT * 6 + OK + END,
    "switching protocols": b"HTTP/1.1 101 Switching\r\n\r\n",
    "cut short": OK + b"a: b\r\n",
}


@pytest.mark.parametrize("name", PASSING)
async def test_head_that_go_accepts_passes(name: str) -> None:
    """The body after it is read too."""
    async with serving(answer_with(PASSING[name])) as server:
        result = await check_http(definition(http=server.url()))
    assert (result.status, result.output[-10:]) == (CheckStatus.PASSING, "Output: up")


@pytest.mark.parametrize("name", CRITICAL)
async def test_head_that_go_rejects_is_critical(name: str) -> None:
    """Tolerance ends where Go's does."""
    async with serving(answer_with(CRITICAL[name])) as server:
        assert (await check_http(definition(http=server.url()))).status is CheckStatus.CRITICAL


async def test_first_location_is_followed_and_may_be_utf8() -> None:
    """Its bytes are percent-encoded once."""
    redirect = "HTTP/1.1 302 Found\r\nLocation: /ü\r\nLocation: /other\r\n\r\n".encode()
    async with serving(answer_with(redirect)) as server:
        await check_http(definition(http=server.url()))
    assert server.heads[1].startswith(b"get /%c3%bc ")


def test_head_size_is_bounded() -> None:
    """A head may have 10 MiB, and no more."""
    head = ResponseHead()
    head.feed(OK + b"a: " + b"x" * (HEAD_SIZE_MAX - 100))
    with pytest.raises(HttpError):
        head.feed(b"x" * 100)


@given(st.integers(1, 40))
def test_head_may_arrive_in_pieces(size: int) -> None:
    """The result does not depend on where reads end."""
    data, head, rest = OK + b"Location: /a\r\n\tb\r\n" + END, ResponseHead(), b""
    for start in range(0, len(data), size):
        rest += head.feed(data[start : start + size])
    assert (head.status, head.location, head.framing(), rest) == (200, "/a b", b"Content-Length: 2\r\n", b"up")
