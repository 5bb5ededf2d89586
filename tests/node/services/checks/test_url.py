"""URLs of HTTP checks: what is sent, and which cannot be requested.

SENT has the requests that Consul 1.8.7 (Go 1.15) makes for each URL, and REFUSED has URLs for which it makes none. It
accepts all of them at registration. PORT is a listening port. URLs that would need a DNS lookup are left out.
"""

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.checks.http import check_http
from shoal.node.transport.http.url import BadUrl, Url
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.url_mask import mask_url, mask_url_strictly
from tests.node.services.checks.sample import answer_with, definition, serving

SENT = [
    ("http://127.0.0.1:PORT", "/", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/", "/", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a/b?c=d", "/a/b?c=d", "127.0.0.1:PORT", ""),
    ("http://[127.0.0.1]:PORT/", "/", "127.0.0.1:PORT", ""),
    ("http://[::1]:PORT/x", "/x", "[::1]:PORT", ""),
    ("http://[::1%25lo]:PORT/x", "/x", "[::1]:PORT", ""),
    ("http://:PORT/", "/", ":PORT", ""),
    ("http://:PORT", "/", ":PORT", ""),
    ("http://localhost:PORT/", "/", "localhost:PORT", ""),
    ("http://LOCALHOST:PORT/Up", "/Up", "LOCALHOST:PORT", ""),
    ("HTTP://127.0.0.1:PORT/", "/", "127.0.0.1:PORT", ""),
    ("Http://127.0.0.1:PORT/", "/", "127.0.0.1:PORT", ""),
    ("http://user:pass@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dXNlcjpwYXNz"),
    ("http://user@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dXNlcjo="),
    ("http://us%40er:p%3Ass@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dXNAZXI6cDpzcw=="),
    ("http://:pw@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic OnB3"),
    ("http://@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic Og=="),
    ("http://u:@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dTo="),
    ("http://u:p:q@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dTpwOnE="),
    ("http://u@v@127.0.0.1:PORT/", "/", "127.0.0.1:PORT", "Basic dUB2Og=="),
    ("http://127.0.0.1:PORT/#frag", "/", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a#", "/a", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?", "/a?", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT?x=1", "/?x=1", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT#f", "/", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?b?c#d#e", "/a?b?c", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a b", "/a%20b", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?b c", "/a?b c", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?b%zz", "/a?b%zz", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a%2Fb", "/a%2Fb", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a%2fb%20c", "/a%2fb%20c", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/\u00e4", "/%C3%A4", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a%C3%A4", "/a%C3%A4", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/%41", "/%41", "127.0.0.1:PORT", ""),
    ('http://127.0.0.1:PORT/"quoted"', "/%22quoted%22", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/<>^`{|}\\", "/%3C%3E%5E%60%7B%7C%7D%5C", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/[x]", "/[x]", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a;b,c=d!$&'()*+@:~", "/a;b,c=d!$&'()*+@:~", "127.0.0.1:PORT", ""),
    ('http://127.0.0.1:PORT/a?q="<>^`{|}\\\u00e4', '/a?q="<>^`{|}\\\u00c3\u00a4', "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT//a//b", "//a//b", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/../a/./b", "/../a/./b", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a+b?c+d", "/a+b?c+d", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:0PORT/", "/", "127.0.0.1:0PORT", ""),
    ("http://::1:PORT/", "/", "::1:PORT", ""),
    ("http://[]:PORT/", "/", ":PORT", ""),
    ("http://[localhost]:PORT/", "/", "localhost:PORT", ""),
    ("http://127.0.0.1:PORT/ ", "/%20", "127.0.0.1:PORT", ""),
    ("http://LocalHost:PORT/", "/", "LocalHost:PORT", ""),
    ("http://127.0.0.01:PORT/", "/", "127.0.0.01:PORT", ""),
    ("http://0.0.0.0:PORT/", "/", "0.0.0.0:PORT", ""),
    ("http://[::]:PORT/", "/", "[::]:PORT", ""),
    ("http://[::ffff:127.0.0.1]:PORT/", "/", "[::ffff:127.0.0.1]:PORT", ""),
    ("http://127.0.0.1:PORT/*", "/*", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?%", "/a?%", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a#%41", "/a", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/a?b#c d", "/a?b", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/%00", "/%00", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/%0a", "/%0a", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/%7f", "/%7f", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/\u0085", "/%C2%85", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/\u00a0", "/%C2%A0", "127.0.0.1:PORT", ""),
    ("http://127.0.0.1:PORT/\ufffd", "/%EF%BF%BD", "127.0.0.1:PORT", ""),
]
REFUSED = [
    "http://[::1%lo]:PORT/x",
    "http://127.0.0.1:PORT/%zz",
    "http://127.0.0.1:PORT/a%",
    "http://127.0.0.1:PORT/a%2",
    "http://127.0.0.1:99999/",
    "http://127.0.0.1:-1/",
    "http://127.0.0.1:abc/",
    "http://127.0.0.1:http/",
    "http://127.0.0.1:+80/",
    "http://127.0.0.1: PORT/",
    "http://127.0.0.1:PORT:1/",
    "http://[::1/",
    "http://[::1]PORT/",
    "http://[::1",
    "http://]/",
    "http://[::1]x:PORT/",
    "http:///x",
    "http://",
    "http:",
    "http:/127.0.0.1:PORT/",
    "http:127.0.0.1:PORT/",
    "127.0.0.1:PORT/",
    "127.0.0.1:PORT",
    "localhost:PORT/",
    "localhost",
    "/path",
    "//127.0.0.1:PORT/",
    "ftp://127.0.0.1:PORT/",
    "https",
    "1http://x/",
    "ht-tp://127.0.0.1/",
    "ht_tp://127.0.0.1/",
    "://127.0.0.1/",
    " http://127.0.0.1:PORT/",
    "http://127.0.0.1:PORT/a\tb",
    "http://local host:PORT/",
    "http://localhost%20:PORT/",
    "http://localhost%41:PORT/",
    "http://%6cocalhost:PORT/",
    "http://%31:PORT/",
    "http://loc%zzal:PORT/",
    'http://lo"cal:PORT/',
    "http://lo<cal>:PORT/",
    "http://lo^cal:PORT/",
    "http://lo{cal:PORT/",
    "http://lo\\cal:PORT/",
    "http://lo|cal:PORT/",
    "http://lo`cal:PORT/",
    "http://lo*cal:PORT/",
    "http://lo!cal$&'()+,;=~:PORT/",
    "http://127.1:PORT/",
    "http://2130706433:PORT/",
    "http://256.256.256.256:PORT/",
    "http://0:PORT/",
    "http://ex..ample:PORT/",
    "http://-x:PORT/",
    "http://user:pass@/",
    "http://127.0.0.1:PORT*",
    "http:*",
    "mailto:x@y",
    "http:?x",
    "http:#x",
    "?x",
    "#x",
    "*",
    "http://127.0.0.1:PORT/%",
    "unix:///x",
    "http://127.0.0.1:PORT/\x01",
    "http://127.0.0.1:PORT/\x7f",
    "http://127.0.0.1:PORT/\n",
    "http://127.0.0.1:PORT/a?\xa0\x7f",
    "http://127.0.0.1:PORT/a\x00b",
    "http://" + "a" * 64 + ":PORT/",
]


@pytest.mark.parametrize(("url", "target", "host", "authorization"), SENT, ids=lambda value: ascii(value[:60]))
async def test_url_is_requested(
    url: str, target: str, host: str, authorization: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The request line, Host and Authorization are those of Consul 1.8.7."""
    connect = trio.open_tcp_stream
    async with serving(answer_with(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")) as server:

        async def lead(host: str, port: int) -> trio.SocketStream:
            assert port == server.port
            return await connect("127.0.0.1", port)  # not every machine has ::1

        monkeypatch.setattr(trio, "open_tcp_stream", lead)
        port = str(server.port)
        result = await check_http(definition(http=url.replace("PORT", port)))
    assert result.output == f"HTTP GET {mask_url_strictly(url.replace('PORT', port))}: 200 OK Output: "
    assert Url.parse(url.replace("PORT", port)).target.encode() == target.encode("latin-1")
    first, *lines = server.heads[0].split(b"\r\n")
    assert first == f"GET {target} HTTP/1.1".encode("latin-1").lower()
    assert f"host: {host.replace('PORT', port)}".lower().encode() in lines
    given = [line[15:] for line in lines if line.startswith(b"authorization: ")]
    assert given == ([authorization.lower().encode()] if authorization else [])


@pytest.mark.parametrize("url", REFUSED, ids=lambda value: ascii(value[:60]))
async def test_invalid_url_is_critical_without_connecting(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trio, "open_tcp_stream", lambda *address: pytest.fail(f"connected to {address}"))
    assert (await check_http(definition(http=url.replace("PORT", "21888")))).status is CheckStatus.CRITICAL


@pytest.mark.parametrize(
    ("url", "address"), [("http://127.0.0.1:", "127.0.0.1:80"), ("https://[::1]:/", "[::1]:443"), ("http://h", "h:80")]
)
def test_port_defaults_to_that_of_the_scheme(url: str, address: str) -> None:
    assert Url.parse(url).address == address


@pytest.mark.parametrize("password", ["pa%zz", "pa/ss", "pa?ss", "p[s", "p q", "pass"])
async def test_invalid_url_error_omits_the_password(password: str, closed_address: str) -> None:
    result = await check_http(definition(http=f"http://user:{password}@{closed_address}/"))
    assert result.status is CheckStatus.CRITICAL
    assert f":{password[:2]}" not in result.output
    assert f"{password[-2:]}@" not in result.output
    assert password not in result.output


@pytest.mark.parametrize(
    ("base", "location", "led"),
    [
        ("http://h/a/b?q", "/c", "http://h/c"),
        ("http://h/a/b?q", "c?r", "http://h/a/c?r"),
        ("http://h/a/b?q", "../c", "http://h/c"),
        ("http://h/a/b", "../../../c", "http://h/c"),
        ("http://h/a/b", "./", "http://h/a/"),
        ("http://h/a/b", "..", "http://h/"),
        ("http://h/a/b?q", "?r", "http://h/a/b?r"),
        ("http://h/a/b?q#f", "#g", "http://h/a/b?q"),
        ("http://h/a/b", "//i/c", "http://i/c"),
        ("http://h/a/b", "https://i:8443/c", "https://i:8443/c"),
        ("http://h", "c", "http://h/c"),
        ("http://u:p@h/a", "/b c", "http://h/b%20c"),
    ],
)
def test_relative_redirect_follows_rfc_3986(base: str, location: str, led: str) -> None:
    assert str(Url.parse(location, Url.parse(base))) == led


@pytest.mark.slow
@given(st.text(alphabet="htp:/[]@%25?#. a\u00e9\x00", max_size=40) | st.text(max_size=40))
def test_any_text_is_a_url_or_rejected(text: str) -> None:
    """Any text is a URL or a BadUrl, and what is sent has no control character."""
    for url in (text, f"http://{text}", f"http://h/{text}"):
        try:
            read = Url.parse(url)
        except BadUrl:
            continue
        assert not any(byte < 0x20 or byte == 0x7F for byte in read.target.encode())
        assert isinstance(str(read) + read.hostname + read.authorization, str)
        mask_url(url)
        mask_url_strictly(url)
