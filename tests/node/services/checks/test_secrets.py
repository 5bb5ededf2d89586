"""Outputs go to every member, and reasons to the log and the history. Neither may have the secrets of a URL."""

import pytest

from shoal.node.config.handlers import parse_spec, read_tables
from shoal.node.services.checks.http import check_http
from shoal.node.services.checks.result import CheckResult
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.sample import answer_with, definition, serving

KEY = "hunter2hunter2"
OK = b"HTTP/1.1 200 OK\r\n\r\n"


def _assert_masked(result: CheckResult) -> None:
    assert "hunter" not in result.output + result.reason
    assert "ter2" not in result.output + result.reason


async def test_key_is_sent_and_not_shown():
    async with serving(answer_with(OK)) as server:
        result = await check_http(definition(http=f"http://{KEY}@127.0.0.1:{server.port}/up?token={KEY}#{KEY}"))
    assert f"get /up?token={KEY} ".encode() in server.heads[0]
    assert result.output == f"HTTP GET http://***@127.0.0.1:{server.port}/up?***: 200 OK Output: "


@pytest.mark.parametrize(
    "url", ["http://{to}/?token={key}", "http://{key}@{to}/%zz?{key}", "{key}@{to}", "ftp://{to}/?{key}", "{to}#{key}"]
)
async def test_error_omits_the_key(url, closed_address):
    result = await check_http(definition(http=url.format(to=closed_address, key=KEY)))
    assert result.status is CheckStatus.CRITICAL
    _assert_masked(result)


async def test_key_that_is_taken_for_the_host_is_masked():
    """The slash ends the host. Its plus sign is rejected without a lookup."""
    _assert_masked(await check_http(definition(http=f"http://{KEY}+/{KEY}@127.0.0.1/")))


async def test_invalid_request_omits_the_key(closed_address):
    _assert_masked(await check_http(definition(http=f"http://{closed_address}/?{'x' * 64}&k={KEY}", method="A B")))


@pytest.mark.parametrize(
    "response",
    [
        "HTTP/1.1 404 No /?token={key}\r\n\r\nCannot GET /?token={key}",
        "HTTP/1.1 401 Unauthorized\r\n\r\n{key}" + "." * 4_090,
        "GET /" + "x" * 60 + "?token={key} HTTP/1.1\r\n",
        "HTTP/1.1 302 Found\r\nLocation: http://{to}/login/{key}?session=hunter3\r\n\r\n",
        "HTTP/1.1 302 Found\r\nLocation: http://u:hunter3@{to}/%zz?hunter3\r\n\r\n",
    ],
    ids=["echo", "cut", "echo server", "redirect", "bad redirect"],
)
async def test_response_that_quotes_the_key_is_masked(response, closed_address):
    async with serving(answer_with(response.format(key=KEY, to=closed_address).encode())) as server:
        _assert_masked(await check_http(definition(http=server.url(f"/?token={KEY}"))))


async def test_redirect_to_another_host_does_not_reveal_the_query():
    async with serving(answer_with(OK)) as other:
        redirect = f"HTTP/1.1 302 Found\r\nLocation: {other.url()}\r\n\r\n".encode()
        async with serving(answer_with(redirect)) as server:
            await check_http(definition(http=server.url(f"/up?token={KEY}")))
    assert f"referer: {server.url('/up')}\r\n".encode() in other.heads[0]


@pytest.mark.parametrize("url", [f"http://u:{KEY}/x@h/", f"http://u:{KEY}\N{ACCOUNT OF}@h/", f"http://[{KEY}]@h/ "])
def test_invalid_webhook_url_is_not_quoted(url, tmp_path):
    for read in (
        lambda: parse_spec(url),
        lambda: read_tables([{"url": url}], tmp_path),
        lambda: read_tables([{"url": [url]}], tmp_path),
    ):
        with pytest.raises(ValueError, match=r"(?i)url") as raised:
            read()
        assert "hunter" not in str(raised.value)
