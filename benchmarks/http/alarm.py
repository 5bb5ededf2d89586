"""False suspicions in a cluster while one node, and then every node, is under HTTP load.

All members are processes of the lan profile, and all stay up, so each suspicion and each failure is a false one. The
counters of each node's /metrics are read before and after.
"""

import re
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.http.readers import read_events, while_pages_are_open
from shoal.benchmarks.http.route import MEMBERS
from shoal.benchmarks.http_load import Load, best_client
from shoal.benchmarks.lateness import lateness_figures
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.server_process import ServerProcess
from shoal.client.http import Client
from shoal.simulations.processes.agent_process import wait_until
from shoal.simulations.processes.cluster import Cluster, measured_cluster

MEETING_MAX_S = 30.0
POLL_S = 0.1
_METRIC = re.compile(r"^(shoal_\w+) (\S+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class AlarmScale:
    """Size and duration."""

    agent_count: int
    """Agents other than the node whose timers are measured."""
    connection_count: int
    """To each node under load."""
    reader_count: int
    """Event streams from one node. A quarter as many dashboards are open too."""
    alarm_s: float
    """The duration of each load."""
    quiet_s: float
    """The pause before a load, and after it to catch delayed effects."""

    @classmethod
    def full(cls, alarm_s: float) -> AlarmScale:
        """Return the scale of the published figures."""
        return cls(4, 256, 200, alarm_s, 15.0)

    @classmethod
    def tiny(cls, alarm_s: float) -> AlarmScale:
        """Return the scale of a smoke test."""
        return cls(2, 8, 4, alarm_s, 1.5)


@dataclass(frozen=True, slots=True)
class Alarm:
    """The figures of one load."""

    title: str
    figures: list[Figure]

    def as_json(self) -> dict[str, Any]:
        return {"title": self.title, "figures": [one.as_json() for one in self.figures]}


def watch_alarms(scale: AlarmScale) -> Iterator[Alarm]:
    """Start a cluster, and measure it without load, with one node under load, and with every node.

    Raises:
        ExpectationFailed: a node did not list all others, or an agent ended.
        TimeoutError: the node whose timers are measured did not start.
        RuntimeError: the load failed.
    """
    progress = Progress("alarm")
    with TemporaryDirectory(prefix="shoal-") as name, ExitStack() as stack:
        cluster = stack.enter_context(measured_cluster(Path(name)))
        for _ in range(scale.agent_count):
            cluster.spawn().wait_listening()
        arguments = (f"{name}/watched", str(cluster.key_file), cluster.seed.bind)
        watched = stack.enter_context(ServerProcess("shoal.benchmarks.http.watched", *arguments))
        nodes = [watched.client("http"), *(agent.client("") for agent in cluster.agents)]
        wait_until(f"all {len(nodes)} nodes list each other", lambda: _all_alive(nodes), MEETING_MAX_S)
        progress.report(f"{len(nodes)} nodes list each other; {scale.quiet_s:g} s without load")
        watched.client("control").get("/reset")
        time.sleep(scale.quiet_s)
        yield Alarm("no load", list(lateness_figures(watched.client("control").get("/samples"))))
        for loaded_count in (1, len(nodes)):
            yield _watch_load(scale, watched.client("control"), cluster, nodes, loaded_count, progress)
        yield _watch_readers(scale, watched.client("control"), cluster, nodes, progress)


def _watch_load(
    scale: AlarmScale, control: Client, cluster: Cluster, nodes: Sequence[Client], loaded_count: int, progress: Progress
) -> Alarm:
    before = [_read_counters(node) for node in nodes]
    control.get("/reset")
    loads, duration_s = _load(nodes[:loaded_count], scale, progress)
    late = control.get("/samples")
    time.sleep(scale.quiet_s)
    cluster.check_running()
    after = [_read_counters(node) for node in nodes]
    return Alarm(
        f"{scale.connection_count} connections to {'one' if loaded_count == 1 else 'each'} of {len(nodes)} nodes",
        [*lateness_figures(late), *alarm_figures(scale, loads, duration_s, before, after)],
    )


def _watch_readers(
    scale: AlarmScale, control: Client, cluster: Cluster, nodes: Sequence[Client], progress: Progress
) -> Alarm:
    page_count = scale.reader_count // 4
    title = f"{scale.reader_count} readers of the events of one node, and {page_count} open pages"
    progress.report(f"{title}, for {scale.alarm_s:g} s")
    before = [_read_counters(node) for node in nodes]
    control.get("/reset")
    port = int(nodes[0].url.rpartition(":")[2])
    read = while_pages_are_open(
        nodes[0], page_count, cluster.seed.client(),
        lambda: read_events(port, scale.reader_count + page_count, scale.alarm_s),
    )  # fmt: skip
    late = control.get("/samples")
    time.sleep(scale.quiet_s)
    cluster.check_running()
    after = [_read_counters(node) for node in nodes]
    rate = read.event_count / read.duration_s / (scale.reader_count + page_count)
    figures = [
        figure("events of each reader", "1/s", [rate]),
        *verdict_figures(scale, read.duration_s, before, after),
    ]
    return Alarm(title, [*lateness_figures(late), *figures])


def _all_alive(nodes: Sequence[Client]) -> bool:
    lists = [node.get(MEMBERS)["Members"] for node in nodes]
    return all(sum(member["Status"] == "alive" for member in members) >= len(nodes) for members in lists)


def _load(nodes: Sequence[Client], scale: AlarmScale, progress: Progress) -> tuple[list[Load], float]:
    """Load the member list of each node from a thread; return the loads, and the seconds they took."""
    client, load = best_client()
    progress.report(f"{scale.connection_count} connections of {client} to each of {len(nodes)} for {scale.alarm_s:g} s")
    began = time.monotonic()
    ports = [int(node.url.rpartition(":")[2]) for node in nodes]
    with ThreadPoolExecutor(len(nodes)) as pool:
        loading = [pool.submit(load, port, MEMBERS, scale.connection_count, scale.alarm_s) for port in ports]
        while not all(one.done() for one in loading):
            progress.report_sometimes(f"{time.monotonic() - began:.0f} s of {scale.alarm_s:g} s")
            time.sleep(POLL_S)
        return [one.result() for one in loading], time.monotonic() - began


def _read_counters(node: Client) -> dict[str, float]:
    """Return the unlabeled metrics."""
    return {name: float(value) for name, value in _METRIC.findall(node.call("GET", "/metrics").body.decode())}


def alarm_figures(
    scale: AlarmScale,
    loads: list[Load],
    duration_s: float,
    before: list[dict[str, float]],
    after: list[dict[str, float]],
) -> Iterator[Figure]:
    """Return what the clients got, and the verdicts."""
    yield figure("requests meanwhile, each node", "1/s", [one.rate for one in loads])
    yield figure("latency, median", "ms", [one.p50_s * 1e3 for one in loads])
    yield figure("latency, 99th percentile", "ms", [one.p99_s * 1e3 for one in loads])
    yield from verdict_figures(scale, duration_s, before, after)


def verdict_figures(
    scale: AlarmScale, duration_s: float, before: list[dict[str, float]], after: list[dict[str, float]]
) -> Iterator[Figure]:
    """Return how much all nodes' counters grew between two readings; the first node's timers are measured."""
    grown = [Counter({name: now[name] - then[name] for name in now}) for then, now in zip(before, after, strict=True)]
    watched = grown[0]
    note = f"by {len(grown)} nodes in {duration_s:.0f} s of load and {scale.quiet_s:g} s after it"

    def total(name: str) -> float:
        return sum(one[name] for one in grown)

    probed_s = duration_s + scale.quiet_s
    yield figure("probes begun by the node whose timers are watched", "1/s", [watched["shoal_probes_total"] / probed_s])
    yield figure("its probes that failed", "", [watched["shoal_probe_failures_total"]])
    yield figure("stalls it noticed", "", [watched["shoal_stalls_total"]])
    yield figure("probes that failed, all nodes", "", [total("shoal_probe_failures_total")], note=note)
    yield figure("members held for suspect", "", [total("shoal_suspicions_total")], at_most=0, note=note)
    yield figure("members held for failed", "", [total("shoal_failures_total")], at_most=0, note=note)
    yield figure("accusations refuted", "", [total("shoal_refutations_total")], at_most=0, note=note)
