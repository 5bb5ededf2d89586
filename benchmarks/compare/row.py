"""The figures of a comparison: their titles, and Shoal's targets relative to the other products."""

from collections.abc import Mapping
from dataclasses import dataclass, field

NO_LIMITS: Mapping[str, float] = {}
FAULT_NODES = (100,)
"""The default cluster size of the fault stages, for which their target ratios are set."""
STARVED, STARVED_SEED, GROWTH = "starved", "starved-seed", "growth"
OVERLOAD = {STARVED: 100, STARVED_SEED: 30, GROWTH: 160}
"""The stages in which agents lack CPU time, and their default cluster sizes. They run only when `--only` names them."""


@dataclass(frozen=True, slots=True)
class Row:
    """One figure. Smaller is better, except for percentages."""

    key: str
    """The key of the reading. `ours` can override it for Shoal."""
    title: str
    unit: str
    stage: str
    """The stage that measures it."""
    ours: str = ""
    at_most: Mapping[str, float] = field(default_factory=lambda: NO_LIMITS)
    """The target ratio of Shoal's figure to each other product's."""
    limit: float | None = None
    """An absolute target for Shoal: a lower bound for a percentage, otherwise an upper bound."""
    node_counts: tuple[int, ...] = ()
    """The cluster sizes that the target applies to. By default, it applies to all."""
    is_count: bool = False
    """Counts are summed over the run and compared directly, because a ratio to 0 is undefined."""
    is_worst: bool = False
    """The figure is the largest sample instead of the median."""
    is_to_be_none: bool = False
    """Shoal's count must be 0, and no higher than the other product's."""
    is_to_be_no_more: bool = False
    """Shoal's count must be no higher than the other product's."""

    @property
    def our_key(self) -> str:
        """The key of Shoal's reading."""
        return self.ours or self.key

    @property
    def is_percentage(self) -> bool:
        """Whether larger is better."""
        return self.unit == "%"

    def is_within_limit(self, value: float) -> bool:
        """Return whether a figure of Shoal's meets the absolute target, if there is one."""
        return self.limit is None or (value >= self.limit if self.is_percentage else value <= self.limit)


def _against(serf: float, kinship: float) -> dict[str, float]:
    return {"serf": serf, "kinship": kinship}


def _fault(key: str, title: str, unit: str, serf: float) -> Row:
    return Row(key, title, unit, key.partition("_")[0], at_most={"serf": serf}, node_counts=FAULT_NODES)


def _delays(stage: str, title: str) -> list[Row]:
    """Return the rows that lead up to a fault's last verdict. Each pair of observer and victim is one sample."""
    labels = {
        "suspect_median": "median suspicion",
        "suspect_p99": "p99 suspicion",
        "suspect_last": "last suspicion",
        "median": "median verdict",
        "p99": "p99 verdict",
    }
    return [Row(f"{stage}_{key}", f"{title}: {label}", "s", stage) for key, label in labels.items()]


def _false_verdicts(fault: str, title: str, stage: str) -> Row:
    return Row(
        f"{fault}_failed",
        f"{title}: healthy nodes declared failed",
        "",
        stage,
        limit=0,
        is_count=True,
        is_to_be_none=True,
    )


def _overload_counts(stage: str, title: str) -> list[Row]:
    return [
        Row(f"{stage}_failed", f"{title}: false verdicts, by all nodes", "", stage, is_count=True, is_to_be_none=True),
        Row(f"{stage}_stuck", f"{title}: runs that timed out", "", stage, is_count=True),
    ]


ROWS = (
    Row("start", "simultaneous start: last node listening to convergence", "s", "start", at_most=_against(1.5, 1.0),
        node_counts=(20, 50)),
    Row("start_exec", "simultaneous start: first exec to last node listening", "s", "start"),
    Row("start_late", "starts not complete after 5 s", "", "start", is_count=True, is_to_be_none=True),
    Row("start_stuck", "starts not complete after 35 s", "", "start", is_count=True, is_to_be_none=True),
    Row("cpu", "idle CPU per node", "ms/s", "idle"),
    Row("cpu", "idle CPU per node, our HTTP off", "ms/s", "idle", "cpu_off", {"bare": 1.3}),
    Row("cpu", "idle CPU per node, our HTTP on", "ms/s", "idle", "cpu_http"),
    Row("switches", "idle context switches per node", "1/s", "idle"),
    Row("rss", "RSS per node, our HTTP off", "MiB", "idle", "rss_off"),
    Row("rss", "RSS per node, our HTTP on", "MiB", "idle", "rss_http"),
    Row("pss", "PSS per node, our HTTP off", "MiB", "idle", "pss_off"),
    Row("pss", "PSS per node, our HTTP on", "MiB", "idle", "pss_http"),
    Row("packets", "idle packets per node, all encrypted", "1/s", "idle"),
    Row("bytes", "idle IP bytes per node, all encrypted", "B/s", "idle", at_most={"serf": 1.0}),
    Row("plain_packets", "idle packets per node, only ours encrypted", "1/s", "plain", "packets"),
    Row("plain_bytes", "idle IP bytes per node, only ours encrypted", "B/s", "plain", "bytes"),
    Row("kill_suspect", "kill -9 to the first suspicion", "s", "kill"),
    Row("kill_first", "kill -9 to the first observer", "s", "kill", at_most=_against(0.8, 0.8), node_counts=(20,)),
    Row("kill_last", "kill -9 to the last observer", "s", "kill", at_most=_against(0.5, 0.8), node_counts=(20, 50)),
    Row("kill_last", "kill -9 to the last observer, our restart grace 0", "s", "no-grace", "no_grace_last",
        {"serf": 0.05}),
    Row("kill_agree", "kill -9: first suspicion to the last observer", "s", "kill"),
    Row("restart", "restart: listening to alive everywhere", "s", "restart"),
    Row("restart_exec", "restart: exec to alive everywhere", "s", "restart"),
    Row("leave_first", "graceful leave: signal to the first observer", "s", "leave"),
    Row("leave_last", "graceful leave: signal to the last observer", "s", "leave", at_most=_against(0.5, 1.0)),
    Row("false_suspect", "healthy nodes suspected, whole cycle", "", "start", is_count=True),
    Row("false_failed", "healthy nodes declared failed, whole cycle", "", "start", is_count=True,
        is_to_be_no_more=True),
    Row("starts", "start only: last node listening to convergence", "s", "starts", at_most=_against(1.5, 1.0),
        node_counts=(20, 50)),
    Row("starts_late", "start only: not complete after 5 s", "", "starts", is_count=True, is_to_be_none=True),
    Row("starts_stuck", "start only: not complete after 35 s", "", "starts", is_count=True, is_to_be_none=True),
    Row("hog_s", "time under CPU load", "s", "hog", is_count=True),
    Row("hog_suspect", "under CPU load: nodes suspected", "", "hog", is_count=True),
    Row("hog_failed", "under CPU load: nodes declared failed", "", "hog", is_count=True, is_to_be_none=True),
    Row("hog_suspect_lines", "under CPU load: suspicions logged by all nodes", "", "hog", is_count=True),
    Row("hog_failed_lines", "under CPU load: failures logged by all nodes", "", "hog", is_count=True),
    Row("watch_cpu", "idle CPU per node, with watch connections", "ms/s", "watch"),
    Row("no_watch_cpu", "idle CPU per node, without watch connections", "ms/s", "watch"),
    Row("watch_cpu_ratio", "idle CPU, with / without watch connections", "", "watch"),
    Row("watch_bytes", "idle IP bytes per node, with watch connections", "B/s", "watch"),
    Row("no_watch_bytes", "idle IP bytes per node, without watch connections", "B/s", "watch"),
    Row("watch_bytes_ratio", "idle IP bytes, with / without watch connections", "", "watch"),
    Row("event_last", "one event to the last member, median", "s", "events", at_most={"serf": 0.1}),
    Row("query_all", "all responses to a query, median", "s", "events", at_most={"serf": 0.2}),
    Row("burst_delivered", "burst: delivered", "%", "events", limit=100),
    Row("burst_ordered", "burst: deliveries in order", "%", "events", limit=100),
    Row("burst_time", "burst: first event to the last delivery", "s", "events", limit=10),
    Row("steady_delivered", "200 events a second: delivered", "%", "events", limit=100),
    Row("steady_p99", "200 events a second: to the last member, p99", "s", "events", limit=0.5),
    *_delays("host", "dead host"),
    _fault("host_last", "dead host: until every survivor has declared it failed", "s", 0.65),
    Row("host_spread", "dead host: first to last survivor, worst round", "s", "host", limit=2, is_worst=True),
    Row("host_packets", "dead host: packets sent per survivor", "", "host"),
    Row("host_bytes", "dead host: bytes sent per survivor", "kB", "host"),
    Row("host_cpu", "dead host: CPU per survivor", "ms", "host"),
    *_delays("rack", "dead rack"),
    _fault("rack_last", "dead rack: until every survivor has declared all of it failed", "s", 0.55),
    Row("rack_spread", "dead rack: first to last survivor, worst round", "s", "rack", is_worst=True),
    _fault("rack_packets", "dead rack: packets sent per survivor", "", 1.0),
    _fault("rack_bytes", "dead rack: bytes sent per survivor", "kB", 1.5),
    _fault("rack_cpu", "dead rack: CPU per survivor", "ms", 1.2),
    *_delays("partition", "partition"),
    _fault("partition_last", "partition: until every node has declared the other half failed", "s", 0.7),
    Row("partition_spread", "partition: first to last node, worst round", "s", "partition", is_worst=True),
    Row("partition_packets", "partition: packets sent per node until every verdict", "", "partition"),
    Row("partition_bytes", "partition: bytes sent per node until every verdict", "kB", "partition"),
    Row("partition_cpu", "partition: CPU per node until every verdict", "ms", "partition"),
    Row("partition_heal", "partition: healing, until every node lists every other", "s", "partition", limit=8),
    Row("partition_heal_packets", "partition: packets sent per node while healing", "", "partition"),
    Row("partition_heal_bytes", "partition: bytes sent per node while healing", "kB", "partition"),
    Row("partition_heal_cpu", "partition: CPU per node while healing", "ms", "partition"),
    Row("partition_total_packets", "partition: packets sent per node from the split until healed", "", "partition"),
    Row("partition_total_bytes", "partition: bytes sent per node from the split until healed", "kB", "partition"),
    Row("partition_total_cpu", "partition: CPU per node from the split until healed", "ms", "partition"),
    Row("partition_suspect", "partition: suspect events about a node's own half", "", "partition", limit=50),
    _false_verdicts("formation", "cluster formation", "host"),
    _false_verdicts("host", "dead host", "host"),
    _false_verdicts("rack", "dead rack", "rack"),
    _false_verdicts("partition", "partition", "partition"),
    _false_verdicts("standby", "idle beside another product's partition", "partition"),
    _false_verdicts("outage", "3 s network outage", "transient"),
    _false_verdicts("sigstop", "6 s SIGSTOP", "transient"),
    _false_verdicts("freeze", "all frozen 90% of the time", "transient"),
    *_overload_counts(STARVED, "starved member"),
    Row("starved_suspect", "starved member: suspect events", "", STARVED),
    Row("starved_caught_up", "starved member: end of its pause until caught up", "s", STARVED, limit=30),
    Row("starved_cpu", "starved member: CPU of all nodes, from the limit until caught up", "s", STARVED),
    Row("starved_form", "starved member: time to form, before the limit", "s", STARVED),
    *_overload_counts(STARVED_SEED, "starved seed"),
    Row("starved-seed_suspect", "starved seed: suspect events", "", STARVED_SEED),
    Row("starved-seed_form", "starved seed: time to form", "s", STARVED_SEED),
    Row("starved-seed_caught_up", "starved seed: start until caught up", "s", STARVED_SEED),
    Row("starved-seed_cpu", "starved seed: CPU of all nodes", "s", STARVED_SEED),
    *_overload_counts(GROWTH, "start in tens"),
    Row("growth_suspect", "start in tens: suspect events", "", GROWTH),
    Row("growth_form", "start in tens: time to form", "s", GROWTH),
    Row("growth_cpu", "start in tens: CPU of all nodes", "s", GROWTH),
)  # fmt: skip
FAULTS = ("host", "rack", "partition", "transient")
"""The stages that give each node its own network namespace. They run only when `--only` names them."""
EVENTS = "events"
"""The stage of user events and queries. It runs only when `--only` names it."""
NO_GRACE, WATCH = "no-grace", "watch"
"""The stages that only Shoal runs, and only when `--only` names them."""
STARTS, HOG = "starts", "hog"
"""The stages that have their own command-line options."""
