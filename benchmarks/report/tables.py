"""The saved results as Markdown tables for users, and the list of missed targets for developers."""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from shoal.benchmarks import journal, startup
from shoal.benchmarks.compare.row import FAULTS, ROWS, Row
from shoal.benchmarks.discovery import command as discovery
from shoal.benchmarks.discovery.failover import FAILOVER_ROWS, SCENARIOS
from shoal.benchmarks.dns import measure as dns
from shoal.benchmarks.report.parts import PRODUCTS, PROPAGATION_PARTS
from shoal.benchmarks.report.results import PartResult, Reading, Results
from shoal.simulations.report.wording import figure

ABSENT = "-"

# Each row is the key of a reading, its label and its unit.
START = (
    ("start", "Simultaneous start, until every node lists every other", "s"),
    ("start_exec", "Launching the processes, until the last one listens", "s"),
)
EVENTS = (
    ("kill_suspect", "Crash, until the first node suspects it", "s"),
    ("kill_last", "Crash, until every node has declared it failed", "s"),
    ("no_grace_last", "Crash, until every node has declared it failed, with `--restart-grace 0`", "s"),
    ("restart", "Restart, until every node lists it as alive", "s"),
    ("leave_last", "Graceful leave, until every node has seen it", "s"),
    ("false_failed", "Healthy nodes declared failed", ""),
)
FAULT_DETAILS = ("_suspect_median", "_suspect_last", "_p99")
"""Saved, but not shown: suspicion times are not comparable with Serf's, and the last verdict bounds the p99."""
HEAL_KEY = "partition_heal"
"""Healing waits for a random retry, so it has parts of its own with several rounds, and always shows their range."""
HEALING_PREFIXES = (HEAL_KEY, "partition_total")
HEALING = (
    ("partition_last", "Until every node has declared the other half failed", "s"),
    (HEAL_KEY, "Healing, until every node lists every other", "s"),
    ("partition_total_cpu", "CPU per node, from the split until it has healed", "ms"),
    ("partition_cpu", "CPU per node, until every verdict", "ms"),
    ("partition_heal_cpu", "CPU per node, while healing", "ms"),
    ("partition_total_bytes", "Sent per node, from the split until it has healed", "kB"),
    ("partition_bytes", "Sent per node, until every verdict", "kB"),
    ("partition_heal_bytes", "Sent per node, while healing", "kB"),
    ("partition_failed", "Healthy nodes declared failed", ""),
    ("standby_failed", "Healthy nodes declared failed during the other products' rounds", ""),
)
FAULT_ROWS = tuple(
    (row.key, row.title[0].upper() + row.title[1:], row.unit)
    for row in ROWS
    if row.stage in FAULTS and not row.key.endswith(FAULT_DETAILS) and not row.key.startswith(HEALING_PREFIXES)
)
RACK_160 = (
    ("rack_last", "40 of 160 dead: until every survivor has declared all of them failed", "s"),
    ("rack_failed", "40 of 160 dead: healthy nodes declared failed", ""),
    ("formation_failed", "Starting 160 nodes: healthy nodes declared failed", ""),
)
HOGS = (
    ("hog_suspect", "Healthy nodes suspected", ""),
    ("hog_failed", "Healthy nodes declared failed", ""),
)
IDLE = (
    ("cpu", "Idle CPU", "ms/s"),
    ("switches", "Context switches", "/s"),
    ("pss_off", "Memory (PSS), HTTP off", "MiB"),
    ("pss_http", "Memory (PSS), HTTP on", "MiB"),
    ("rss_off", "Memory (RSS), HTTP off", "MiB"),
    ("rss_http", "Memory (RSS), HTTP on", "MiB"),
    ("packets", "Packets sent", "/s"),
    ("bytes", "Bytes sent", "B/s"),
)
MESSAGING = (
    ("event_last", "One event, until the last member has it (median)", "s"),
    ("query_all", "One query, until all members have responded (median)", "s"),
    ("burst_delivered", "Burst of 5,000 events, delivered", "%"),
    ("burst_ordered", "Burst of 5,000 events, deliveries in order", "%"),
    ("burst_time", "Burst of 5,000 events, until the last delivery", "s"),
    ("steady_delivered", "200 events a second, delivered", "%"),
    ("steady_p99", "200 events a second, until the last member has one (p99)", "s"),
)
MICRO = (  # the keys are patterns, because the names of these figures contain their sizes
    ("receive: a ping, answered by a sealed ack", "Receive a ping and send the ack", "µs"),
    ("receive: six known records", "Receive gossip with six known records", "µs"),
    ("handshake: handshake, both sides", "Stream handshake, both sides", "µs"),
    (r"sync: (\S+) members, equal views: bytes", r"Sync \1 members, identical lists", "B"),
    (r"sync: (\S+) members, (\d+) differences: bytes", r"Sync \1 members, \2 differences", "B"),
    ("merge: memory of a member, .*", "Memory per known member", "B"),
)
TARGETS = {
    "shoal: kill_suspect": 0.05,
    "shoal: false_failed": 0.0,
    "shoal: hog_failed": 0.0,
}
"""Upper bounds for readings whose benchmark has no absolute target of its own."""
COMPARED = {row.our_key: row for row in ROWS if row.stage != "plain"}
"""The rows of the plain stage reuse Shoal's idle readings, and would hide their targets."""
COMPARED_32 = {key: replace(row, at_most={}) for key, row in COMPARED.items()}
"""The target ratios of the faults are set for 100 nodes. Their absolute targets apply at any size."""
COMPARED_160 = COMPARED | {"rack_last": replace(COMPARED["rack_last"], at_most={"serf": 1.0})}

Rows = Sequence[tuple[str, str, str]]


@dataclass(slots=True)
class Table:
    """The readings of one part, and the targets that they miss."""

    part: PartResult
    head: Sequence[str]
    rows: list[Sequence[str]] = field(default_factory=list)
    misses: list[str] = field(default_factory=list)

    def cell(self, key: str, label: str, unit: str, *, with_range: bool = False) -> str:
        """Format a reading, and record a miss if it exceeds its target."""
        reading = self.part.readings.get(key)
        text = format_reading(reading, unit)
        if reading is None:
            return text
        target = TARGETS.get(key, reading.at_most)
        if target is not None and reading.median > target:
            self.misses.append(
                f"{label}: the target is {_with_unit(f'{target:,.3g}' if target < 100 else f'{target:,g}', unit)}."
            )
        return text + format_range(reading) if with_range else text

    def render(self, name: str) -> str:
        """Return the table, followed by the name of its part and the command that measured it."""
        return f"{markdown_table(self.head, self.rows)}\nPart `{name}`: `{self.part.command}`\n"


def format_reading(reading: Reading | None, unit: str) -> str:
    """Format a median with three significant digits, or as a whole number if it counts events or bytes."""
    if reading is None:
        return ABSENT
    return _with_unit(f"{reading.median:,.0f}" if unit in ("", "B") else figure(reading.median), unit)


def format_range(reading: Reading) -> str:
    """Return the range to append to a median, which is empty for a single round."""
    if reading.low is None or reading.high is None:
        return ""
    return f" ({figure(reading.low)} to {figure(reading.high)})"


def _with_unit(number: str, unit: str) -> str:
    return f"{number}{unit}" if unit[:1] in ("", "/") else f"{number} {unit}"


def markdown_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a table whose cells are text already."""
    lines = [f"| {' | '.join(cells)} |\n" for cells in (head, *rows)]
    return "".join([lines[0], f"{'|---' * len(head)}|\n", *lines[1:]])


def _comparison(part: PartResult, rows: Rows, compared: Mapping[str, Row] = COMPARED) -> Table:
    """Tabulate each product's figures."""
    products = {name: title for name, title in PRODUCTS.items() if name in part.groups()}
    table = Table(part, ["", *products.values()])
    for key, label, unit in rows:
        if not any(f"{name}: {key}" in part.readings for name in products):
            continue
        cells = {name: table.cell(f"{name}: {key}", label, unit, with_range=True) for name in products}
        row, ours = compared[key], part.readings.get(f"shoal: {key}")
        if ours and not row.is_within_limit(ours.median):
            table.misses.append(f"{label}: the target is {_with_unit(f'{row.limit:g}', unit)}.")
        for peer, target in row.at_most.items():
            theirs = part.readings.get(f"{peer}: {key}")
            if ours and theirs and ours.median > target * theirs.median > 0:
                ratio = figure(ours.median / theirs.median)
                table.misses.append(f"{label}: {ratio} times {PRODUCTS[peer]}'s; the target ratio is {target:g}.")
        table.rows.append([label, *cells.values()])
    return table


def _watch(part: PartResult) -> Table:
    table = Table(part, ["", "Default", "`--no-watch-connections`", "Ratio"])
    for key, label, unit in (("cpu", "Idle CPU", "ms/s"), ("bytes", "Bytes sent", "B/s")):
        cells = [table.cell(f"shoal: {prefix}_{key}", label, unit) for prefix in ("watch", "no_watch")]
        ratio = table.cell(f"shoal: watch_{key}_ratio", f"{label} with watch connections", "times")
        table.rows.append([label, *cells, ratio])
    return table


def _startup(part: PartResult) -> Table:
    """List this tree's figures, and their ratios to those of the previous release."""
    table = Table(part, ["", "Shoal", "Ratio to the previous release"])
    for key, label, unit in startup.ROWS:
        if f"shoal: {key}" not in part.readings:
            continue
        ours = table.cell(f"shoal: {key}", label, unit, with_range=True)
        table.rows.append([label, ours, table.cell(f"ratio: {key}", label, "times", with_range=True)])
    return table


def _by_group(part: PartResult, columns: dict[str, str], rows: Rows) -> Table:
    """Make a table with one column per group, leaving out the rows that were not measured."""
    table = Table(part, ["", *columns.values()])
    for key, label, unit in rows:
        cells = [table.cell(f"{group}: {key}", f"{label} ({title.lower()})", unit) for group, title in columns.items()]
        if set(cells) != {ABSENT}:
            table.rows.append([label, *cells])
    return table


def _dns(part: PartResult) -> Table:
    table = Table(part, ["", "Shoal", "Consul"])
    rows = [
        (f"{kind} {count}", f"CPU per {kind} query, {count} instances", "µs")
        for count in dns.TARGETS
        for kind in dns.KINDS
    ]
    rows.append(("forward", f"CPU per forwarded query, at {dns.FORWARD_RATE:,} a second", "µs"))
    rows.append(("forward lost", "Forwarded queries lost", ""))
    rows.append(("flood rate", "Queries answered during the flood", "/s"))
    rows.append(("flood suspicions", "False suspicions during the DNS flood", ""))
    for key, label, unit in rows:
        cells = [table.cell(f"{name}: {key}", label, unit, with_range=True) for name in ("shoal", "consul")]
        if set(cells) != {ABSENT}:
            table.rows.append([label, *cells])
    return table


def _discovery(part: PartResult, rows: Rows) -> Table:
    """List the figures of this tree, and of Consul if it was measured."""
    titles = {name: discovery.PRODUCTS[name] for name in ("shoal", "consul")}
    return _by_group(part, {group: titles[group] for group in titles if group in part.groups()}, rows)


def _failover(part: PartResult) -> Table:
    """Make a table with one column per scenario, and one row per figure and product."""
    table = Table(part, ["", *(scenario.title for scenario in SCENARIOS)])
    for key, label, unit in FAILOVER_ROWS:
        for name in ("shoal", "consul"):
            cells = [
                table.cell(f"{name}: {scenario.key} {key}", f"{label} ({scenario.title})", unit, with_range=True)
                for scenario in SCENARIOS
            ]
            if set(cells) != {ABSENT}:
                table.rows.append([f"{label}: {discovery.PRODUCTS[name]}", *cells])
    return table


def _journal(part: PartResult) -> Table:
    table = Table(part, ["", "Shoal"])
    for label, unit in (dict.fromkeys(journal.SEARCHES, "ms") | {journal.FILE_SIZE: "MiB"}).items():
        table.rows.append([label, table.cell(label, label, unit, with_range=True)])
    return table


def _micro(part: PartResult) -> Table:
    table = Table(part, ["Operation", "Cost"])
    for pattern, template, unit in MICRO:
        for key in part.readings:
            if found := re.fullmatch(pattern, key):
                label = found.expand(template)
                table.rows.append([label, table.cell(key, label, unit)])
    return table


def build_tables(results: Results) -> dict[str, Table]:
    """Return the table of every part that has been measured, by the part's name."""
    makers: dict[str, Callable[[PartResult], Table]] = {
        "start": partial(_comparison, rows=START),
        "events": partial(_comparison, rows=EVENTS),
        "faults": partial(_comparison, rows=FAULT_ROWS),
        "faults32": partial(_comparison, rows=FAULT_ROWS, compared=COMPARED_32),
        "heal32": partial(_comparison, rows=HEALING, compared=COMPARED_32),
        "heal100": partial(_comparison, rows=HEALING),
        "rack160": partial(_comparison, rows=RACK_160, compared=COMPARED_160),
        "hogs": partial(_comparison, rows=HOGS),
        "idle": partial(_comparison, rows=IDLE),
        "watch": _watch,
        "startup": _startup,
        "production": _startup,
        "messaging": partial(_comparison, rows=MESSAGING),
        "discovery": partial(_discovery, rows=(*discovery.CHANGE_ROWS, *discovery.LOAD_ROWS)),
        "scrape": partial(_discovery, rows=discovery.SCRAPE_ROWS),
        "limit": partial(_discovery, rows=discovery.LIMIT_ROWS),
        **dict.fromkeys(PROPAGATION_PARTS.values(), partial(_discovery, rows=discovery.PROPAGATION_ROWS)),
        "failover": _failover,
        "dns": _dns,
        "journal": _journal,
        "micro": _micro,
    }
    return {name: make(results[name]) for name, make in makers.items() if name in results}


def missed_targets(results: Results) -> list[str]:
    """Return one line per missed target, beginning with the name of its part."""
    return [f"{name}: {miss}" for name, table in build_tables(results).items() for miss in table.misses]
