"""The HTTP load generators: wrk's report, and the built-in client."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from shoal.benchmarks.http_load import Load, load_with_client, parse_wrk

WRK_REPORT = """Running 2s test @ http://127.0.0.1:4646/v1/agent/members
  1 threads and 256 connections
  Thread Stats   Avg      Stdev     Max   +/- Stdev
    Latency    96.44ms   48.12ms   1.21s    95.21%
    Req/Sec     2.60k   226.35     2.92k    75.00%
  Latency Distribution
     50%  897.00us
     75%   97.35ms
     90%  101.01ms
     99%    1.21s{space}
  5196 requests in 2.01s, 149.40MB read
Requests/sec:   2585.62
Transfer/sec:     74.34MB
""".format(space=" ")  # wrk pads units


def test_wrk_report_is_read() -> None:
    """Wrk's report has the requests, the time they took, and latencies in any unit."""
    got = parse_wrk(WRK_REPORT)
    assert got == Load(5_196, 2.01, 0.000897, 1.21)
    assert got.rate == pytest.approx(5_196 / 2.01)


def test_wrk_report_of_minutes_is_read() -> None:
    """Wrk reports the time of a long load in minutes."""
    assert parse_wrk(WRK_REPORT.replace("in 2.01s", "in 5.00m")).duration_s == 300.0


@pytest.mark.parametrize(
    "report",
    [
        "",
        "unable to connect to 127.0.0.1:1 Connection refused",
        WRK_REPORT.replace("Requests/sec", "  Non-2xx or 3xx responses: 3\nRequests/sec"),
        WRK_REPORT.replace("     99%    1.21s \n", ""),
        WRK_REPORT.replace("5196 requests", "0 requests"),
    ],
)
def test_wrk_report_of_a_failed_load_is_refused(report: str) -> None:
    """A report of a load that failed, in whole or in part, is refused."""
    with pytest.raises(RuntimeError, match="wrk reports"):
        parse_wrk(report)


@pytest.mark.slow
def test_built_in_client_reads_chunked_responses():
    """Consul sends its larger responses in chunks."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n[]\r\n0\r")
            self.wfile.write(b"\n\r\n")

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.handle_request).start()
        assert load_with_client(server.server_port, "/", 1, 1.0).answers >= 2
