"""An HTTPS check of a server that speaks only HTTP/2 behaves as it does over HTTP/1.1."""

import ssl
from contextlib import asynccontextmanager, suppress

import h2.config
import h2.connection
import h2.events
import h2.exceptions
import pytest
import trio

from shoal.node.services.checks.http import TIMED_OUT, check_http
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks import sample
from tests.node.services.checks.grpc_server import serving

pytestmark = pytest.mark.slow

PASSING, WARNING, CRITICAL = CheckStatus
SECRET = "s3cr3t-0123456789abcdef"


class Site:
    """Serves `pages`, each a status, headers and a body, over HTTP/2. A body of None never ends."""

    def __init__(self, pages, protocols=("h2",), http1_response=None):
        self.pages, self.protocols, self.http1_response = pages, protocols, http1_response
        self.requests = []
        """The headers and the body of each HTTP/2 request."""
        self.http1 = sample.Server()
        self.connection_count = 0
        self.refusal_count = 0

    @asynccontextmanager
    async def serving(self, certificate):
        """Yield a function that runs a check of a path."""
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(*certificate)
        self.context.set_alpn_protocols(self.protocols)
        async with serving(self._serve) as self.port:
            yield self._check

    async def _check(self, path="/", **fields):
        url = f"https://127.0.0.1:{self.port}{path}"
        return await check_http(sample.definition(http=url, **{"tls_skip_verify": True} | fields))

    async def _serve(self, tcp):
        self.connection_count += 1
        stream = trio.SSLStream(tcp, self.context, server_side=True, https_compatible=True)
        await stream.do_handshake()
        if stream.selected_alpn_protocol() == "h2" or self.http1_response is None:
            with suppress(h2.exceptions.ProtocolError):
                await self._serve_http2(stream)
            await trio.sleep_forever()
        elif await sample.read_request(stream, self.http1):
            await stream.send_all(self.http1_response)

    async def _serve_http2(self, stream):
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False, header_encoding="utf-8"))
        connection.initiate_connection()
        await stream.send_all(connection.data_to_send())
        received, unsent = b"", None
        async for data in stream:
            for event in connection.receive_data(bytes(data)):
                if isinstance(event, h2.events.RequestReceived):
                    headers = dict(event.headers)
                elif isinstance(event, h2.events.DataReceived):
                    received += event.data
                    connection.acknowledge_received_data(event.flow_controlled_length, 1)
                elif isinstance(event, h2.events.StreamEnded) and self.refusal_count:
                    self.refusal_count -= 1
                    connection.reset_stream(1, 7)
                elif isinstance(event, h2.events.StreamEnded):
                    self.requests.append((headers, received))
                    if page := self.pages.get(headers[":path"]):
                        status, extra, unsent = page
                        connection.send_headers(1, [(":status", "103")])
                        connection.send_headers(1, [(":status", str(status)), *extra])
            while unsent and (size := min(connection.local_flow_control_window(1), 16_384)):
                connection.send_data(1, unsent[:size])
                unsent = unsent[size:]
            if unsent == b"":
                connection.end_stream(1)
                unsent = None
            await stream.send_all(connection.data_to_send())


@pytest.mark.parametrize(
    "http1_response", [None, b"", b"HTTP/1.0 403 Forbidden\r\n\r\n", b"HTTP/1.1 505 Use HTTP/2\r\n\r\n"], ids=str
)
async def test_check_passes_however_the_server_rejects_http1(certificate, http1_response):
    site = Site({"/": (200, [], b"fine")}, http1_response=http1_response)
    async with site.serving(certificate) as check:
        result = await check()
    assert (result.status, result.output) == (PASSING, f"HTTP GET https://127.0.0.1:{site.port}/: 200 OK Output: fine")


@pytest.mark.parametrize(("code", "status"), [(204, PASSING), (429, WARNING), (503, CRITICAL), ("fine", CRITICAL)])
async def test_status_decides(certificate, code, status):
    async with Site({"/": (code, [], b"")}).serving(certificate) as check:
        assert (await check()).status is status


async def test_request_follows_redirects_with_its_method_headers_and_body(certificate):
    pages = {"/": (307, [("location", "/a?b")], b""), "/a?b": (302, [("location", "/c")], None), "/c": (200, [], b"")}
    site, body = Site(pages), "x" * 200_000  # more than the server's window
    headers = (("Host", ("web.internal",)), ("X-Probe", ("é",)), ("Keep-Alive", ("5",)), ("TE", ("gzip",)))
    async with site.serving(certificate) as check:
        assert (await check(method="PUT", headers=headers, body=body)).status is PASSING
        assert "307 Temporary Redirect" in (await check(disable_redirects=True)).output
    sent = [(fields[":method"], fields[":path"], data.decode()) for fields, data in site.requests[:3]]
    assert sent == [("PUT", "/", body), ("PUT", "/a?b", body), ("GET", "/c", "")]
    expected = {":authority": "web.internal", "x-probe": "é", "user-agent": "Consul Health Check"}
    assert site.requests[0][0].items() >= (expected | {"content-length": "200000"}).items()


async def test_output_is_the_masked_end_of_a_large_page(certificate):
    page = b"x" * 5_000_000 + f" {SECRET} end".encode()
    async with Site({"/": (200, [], page)}).serving(certificate) as check:
        output = (await check(headers=(("X-Api-Key", (SECRET,)),), output_max_size=100)).output
    assert output.endswith(" end")
    assert SECRET not in output
    assert 50 < output.count("x") <= 100


async def test_timeout_fails_a_check_only_before_the_response_begins(certificate):
    async with Site({"/": (200, [], None)}).serving(certificate) as check:
        assert (await check(timeout_s=1.0)).status is PASSING
        assert (await check("/silent", timeout_s=0.2)).output.endswith(TIMED_OUT)


@pytest.mark.parametrize(("count", "status"), [(1, PASSING), (2, CRITICAL)])
async def test_refused_request_is_retried_once(certificate, count, status):
    site = Site({"/": (200, [], b"")})
    site.refusal_count = count
    async with site.serving(certificate) as check:
        assert (await check()).status is status


@pytest.mark.parametrize(
    ("protocols", "code"), [(("h2", "http/1.1"), 200), (("h2", "http/1.1"), 403), (("http/1.1",), 200), ((), 200)]
)
async def test_server_that_speaks_http1_gets_one_connection(certificate, protocols, code):
    site = Site({}, protocols, b"HTTP/1.1 %d Own Words\r\n\r\n" % code)
    async with site.serving(certificate) as check:
        assert f"{code} Own Words" in (await check()).output
    assert site.connection_count == 1


@pytest.mark.parametrize(
    ("response", "ending"), [(b"", ": EOF"), (b"HTTP/1.1 403 No\r\n\r\nwhy", "403 No Output: why")]
)
async def test_failure_of_an_http1_server_is_reported_after_one_request(certificate, response, ending):
    site = Site({}, (), response)
    async with site.serving(certificate) as check:
        assert (await check(method="POST")).output.endswith(ending)
    assert len(site.http1.heads) == 1


async def test_certificate_is_verified(certificate):
    site = Site({"/": (200, [], b"")})
    async with site.serving(certificate) as check:
        assert "certificate verify failed" in (await check(tls_skip_verify=False)).output
    assert site.connection_count == 1
