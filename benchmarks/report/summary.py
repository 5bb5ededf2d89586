"""The blocks that draw on several parts: the summary, the README's headlines, and where they were measured."""

from collections.abc import Iterable
from textwrap import fill
from typing import NamedTuple

from shoal.benchmarks.report.parts import NODE_COUNT, PRODUCTS, PROPAGATION_PARTS
from shoal.benchmarks.report.results import Reading, Results
from shoal.benchmarks.report.tables import format_range, format_reading, markdown_table

LINE_WIDTH = 120
LEVEL_RATIO = 1.15
"""Figures within this ratio are reported as level, because several rows come from a single run."""


class Comparison(NamedTuple):
    """A row of the summary: one reading, for Shoal and for the other product of its part."""

    part: str
    key: str
    label: str
    unit: str
    is_higher_better: bool = False


DISCOVERY = (
    ("lone", "A status change reaches its watchers", "s"),
    ("steady cpu", "CPU per node and status change", "ms"),
    ("burst", "A check fails on every host", "s"),
    ("rack", "A rack's services return", "s"),
    ("deploy", "A deploy that is spread over 10 s", "s"),
)
SUMMARY = (
    Comparison("events", "kill_last", "A crashed process is detected by all of 20 nodes", "s"),
    Comparison("faults", "host_last", "A dead host is detected by all of 100", "s"),
    Comparison("faults32", "rack_last", "A dead rack is detected, 8 of 32", "s"),
    Comparison("faults", "rack_last", "A dead rack is detected, 25 of 100", "s"),
    Comparison("faults", "rack_bytes", "Bytes that a survivor sends for 25 of 100", "kB"),
    Comparison("heal32", "partition_last", "A partition of 32 nodes is detected", "s"),
    Comparison("heal100", "partition_last", "A partition of 100 nodes is detected", "s"),
    Comparison("heal32", "partition_heal", "A partition of 32 nodes heals", "s"),
    Comparison("heal100", "partition_heal", "A partition of 100 nodes heals", "s"),
    Comparison("faults", "freeze_failed", "False verdicts among 100 nodes that are starved of CPU", ""),
    Comparison("messaging", "event_last", "An event reaches all of 10 nodes", "s"),
    Comparison(
        "messaging", "burst_delivered", "Share of a burst of 5,000 events delivered", "%", is_higher_better=True
    ),
    Comparison("idle", "cpu", "Idle CPU per node", "ms/s"),
    Comparison("idle", "rss_http", "Memory per node (RSS), with Shoal's HTTP on", "MiB"),
    Comparison("start", "start_exec", "20 agents launch on one machine", "s"),
    *(
        Comparison(PROPAGATION_PARTS[count], key, f"{label}, {count} agents", unit)
        for key, label, unit in DISCOVERY
        for count in (20, 60)
    ),
    Comparison("discovery", "read health", "Reads of a service with 200 instances", "/s", is_higher_better=True),
    Comparison("dns", "A 3", "CPU per DNS query for a service", "µs"),
    Comparison("dns", "forward", "CPU per forwarded DNS query", "µs"),
)
OTHERS = {"serf": "Serf", "consul": "Consul"}
HEADLINES = (
    ("events", "kill_last", "Time until all nodes detect a `kill -9`", "s"),
    ("events", "no_grace_last", "The same, Shoal with `--restart-grace 0`", "s"),
    ("faults", "host_last", "Time until all nodes detect a dead host (1 of 100)", "s"),
    ("faults", "rack_last", "Time until all nodes detect a dead rack (25 of 100)", "s"),
    ("heal100", "partition_last", "Time until all nodes detect a partition (100 nodes)", "s"),
    ("heal100", "partition_heal", "Time to heal a partition (100 nodes)", "s"),
    ("events", "leave_last", "Time until all nodes see a graceful leave", "s"),
    ("idle", "cpu", "Idle CPU per node", "ms/s"),
    ("idle", "rss_http", "Memory per node (RSS), with Shoal's HTTP on", "MiB"),
)


def render_summary(results: Results) -> str:
    """Return the table that opens the performance page. Rows that were not measured are left out."""
    rows = []
    for row in SUMMARY:
        readings = results[row.part].readings if row.part in results else {}
        ours = readings.get(f"shoal: {row.key}")
        others = {title: readings.get(f"{name}: {row.key}") for name, title in OTHERS.items()}
        measured = [(title, reading) for title, reading in others.items() if reading is not None]
        if ours is None or not measured:
            continue
        cells = [_format(reading, row.unit) for reading in (ours, *others.values())]
        other, theirs = measured[0]
        rows.append([row.label, *cells, _name_winner(row, ours, other, theirs)])
    return markdown_table(["", "Shoal", *OTHERS.values(), "Better"], rows)


def _format(reading: Reading | None, unit: str) -> str:
    text = format_reading(reading, unit)
    return text if reading is None else text + format_range(reading)


def _name_winner(row: Comparison, ours: Reading, other: str, theirs: Reading) -> str:
    lower, higher = sorted((ours.median, theirs.median))
    if higher <= lower * LEVEL_RATIO or _ranges_overlap(ours, theirs):
        return "Level"
    best = higher if row.is_higher_better else lower
    return "Shoal" if ours.median == best else other


def _ranges_overlap(*readings: Reading) -> bool:
    return max(one.low or one.median for one in readings) <= min(one.high or one.median for one in readings)


def render_headlines(results: Results) -> str:
    """Return the README's table."""
    versions = results["idle"].tools
    products = [f"{title} {versions.get(title, '')}".strip() for title in PRODUCTS.values()]
    rows = [
        [label, *(_format(results[part].readings.get(f"{name}: {key}"), unit) for name in PRODUCTS)]
        for part, key, label, unit in HEADLINES
        if part in results and f"shoal: {key}" in results[part].readings
    ]
    return markdown_table([f"{NODE_COUNT} nodes unless noted, encrypted, `lan` profile", *products], rows)


def render_environment(results: Results) -> str:
    """Name the machine: once if all parts share it, and otherwise for each part."""
    places: dict[str, list[str]] = {}
    for name, part in results.items():
        places.setdefault(f"on {part.machine}", []).append(f"`{name}`")
    tools = dict.fromkeys(" ".join(tool).strip() for part in results.values() for tool in part.tools.items())
    if len(places) == 1:
        lines = [f"All tables were measured {next(iter(places))}."]
    else:
        lines = [f"{', '.join(names)}: measured {place}." for place, names in places.items()]
    return _bullets([*lines, f"Other programs: {', '.join(tools)}."])


def _bullets(lines: Iterable[str]) -> str:
    return "".join(f"{fill(line, LINE_WIDTH, initial_indent='* ', subsequent_indent='  ')}\n" for line in lines)
