"""The HTTP benchmark runs in its smallest form, and parses the reports of its clients and nodes."""

import json
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread
from unittest.mock import Mock

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.figure import Figure
from shoal.benchmarks.http import alarm, route
from shoal.benchmarks.http.route import Route, RouteComparison, RouteScale, format_comparisons
from shoal.benchmarks.http_load import Load, load_with_client, parse_wrk
from shoal.benchmarks.lateness import RecordingLateness, lateness_figures
from shoal.benchmarks.progress import Progress
from shoal.client.error import ClientError
from shoal.node.transport.driver import LATENESS_BUCKETS_S
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.cluster import Cluster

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


def _comparison(*rounds: tuple[float, float]) -> RouteComparison:
    one = RouteComparison(Route(route.MEMBERS, 1_000), 16)
    for node, bare in rounds:
        one.node.add(Load(round(node), 1.0, 0.002, 0.004), 0.5)
        one.bare.add(Load(round(bare), 1.0, 0.001, 0.003), 0.25)
    return one


def test_comparison_is_by_round() -> None:
    """The ratio is the median of the rounds' ratios, so one slow round moves neither side's alone."""
    one = _comparison((80, 100), (8, 10), (90, 100))
    report = one.as_json()
    assert report["ratio"] == pytest.approx(0.8)
    assert (report["ratio_low"], report["ratio_high"]) == (pytest.approx(0.8), pytest.approx(0.9))
    assert report["node"] == {
        "requests_per_s": 80,
        "p50_ms": pytest.approx(2.0),
        "p99_ms": pytest.approx(4.0),
        "cpu_us": pytest.approx(6_250),
    }
    assert "/v1/agent/members, 1,000 members" in format_comparisons([one])


def test_full_scale_covers_the_routes_and_connection_counts() -> None:
    """Members of 100 and of 1,000, health and self, under 1, 16 and 256 connections."""
    full = RouteScale.full()
    assert [one.title for one in full.routes] == [
        "/v1/agent/members, 100 members",
        "/v1/agent/members, 1,000 members",
        "/v1/agent/health",
        "/v1/agent/self",
    ]
    assert full.connection_counts == (1, 16, 256)


def test_lateness_figures_of_samples() -> None:
    """Median, 99th percentile and largest, in milliseconds; an early timer is on time."""
    lateness = RecordingLateness(LATENESS_BUCKETS_S)
    for late_s in [-0.001, *[0.002] * 99, 0.5]:
        lateness.add(late_s)
    assert [one.median for one in lateness_figures(lateness.samples)] == [2.0, 2.0, 500.0]
    assert sum(lateness.counts) == 101
    assert list(lateness_figures([0.1])) == []


def test_alarm_figures_are_sums_over_all_nodes() -> None:
    """A member that was suspected anywhere is in the sum; counts from before the load are not."""
    names = ("probes", "probe_failures", "stalls", "suspicions", "failures", "refutations")
    before = [{f"shoal_{name}_total": 5.0 for name in names} for _ in range(3)]
    after = [dict(one) for one in before]
    after[2]["shoal_suspicions_total"] = 7.0
    after[0]["shoal_refutations_total"] = 6.0
    scale = alarm.AlarmScale.tiny(1.0)
    figures = {one.name: one for one in alarm.alarm_figures(scale, [Load(10, 1.0, 0.1, 0.2)], 1.0, before, after)}

    def value(name: str) -> tuple[float, bool | None]:
        one: Figure = figures[name]
        return one.median, one.is_met

    assert value("members held for suspect") == (2.0, False)
    assert value("members held for failed") == (0.0, True)
    assert value("accusations refuted") == (1.0, False)


def test_alarm_ends_with_the_log_of_an_agent_that_ended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The agents are checked before their counters are read: one that has ended would not answer."""
    cluster = Cluster(tmp_path)
    agent = cluster.make("n1")
    agent.process = subprocess.Popen([sys.executable, "-c", "raise SystemExit(3)"])
    agent.process.wait()
    agent.log_path.write_text("no space left")
    agent.stderr_path.touch()
    monkeypatch.setattr(alarm, "_load", lambda *_: ([], 0.0))
    monkeypatch.setattr(alarm, "_read_counters", Mock(side_effect=[{}, ClientError("no answer")]))
    scale = alarm.AlarmScale(1, 1, 1, 0.0, 0.0)
    with pytest.raises(ExpectationFailed, match="n1 ended: no space left"):
        alarm._watch_load(scale, Mock(), cluster, [Mock()], 1, Progress("alarm"))


@pytest.mark.parametrize("text", ["0", "-1", "nan", "1e9", "soon"])
def test_http_refuses_a_time_that_is_none(text: str) -> None:
    """A duration that is no positive number is a usage error, before anything is started."""
    assert main(["http", "--tiny", "--alarm-s", text]) == 2


@pytest.mark.end_to_end
@pytest.mark.long
def test_http_gives_figures(capsys: pytest.CaptureFixture[str]) -> None:
    """Both sides of every route answered, the nodes under load served their timers, and nobody was held failed."""
    assert main(["http", "--tiny", "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert len(report["routes"]) == 4
    for one in report["routes"]:
        assert one["ratio"] > 0
        for side in (one["node"], one["bare"]):
            assert all(value > 0 for value in side.values()), one
            assert side["p50_ms"] <= side["p99_ms"]
    assert [one["median"] > 0 for one in report["turns"]] == [True] * 12
    titles = ["no load", "8 connections to one of 3 nodes", "8 connections to each of 3 nodes"]
    assert [one["title"] for one in report["alarm"]][:3] == titles
    readers = {one["name"]: one for one in report["alarm"][3]["figures"]}
    assert readers["members held for failed"]["median"] == 0
    for load, loaded_count in zip(report["alarm"][1:3], (1, 3), strict=True):
        figures = {one["name"]: one for one in load["figures"]}
        assert figures["timer lateness, largest"]["median"] > 0
        assert figures["requests meanwhile, each node"]["sample_count"] == loaded_count
        assert figures["requests meanwhile, each node"]["low"] > 0
        assert figures["members held for failed"]["median"] == 0


@pytest.mark.end_to_end
def test_http_runs_without_wrk(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    """Where wrk is not installed the built-in client loads, and the routes can be measured alone."""
    monkeypatch.setattr("shoal.benchmarks.http.route.best_client", lambda: ("client", load_with_client))
    assert main(["http", "--tiny", "--json", "--only", "routes"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["client"] == "client"
    assert report["alarm"] == []
    assert all(one["node"]["p50_ms"] > 0 for one in report["routes"])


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
