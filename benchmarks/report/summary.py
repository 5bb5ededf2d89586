"""The blocks that draw on several parts: the summary, the README's headlines, and where they were measured."""

from collections.abc import Iterable, Iterator, Mapping
from math import inf
from textwrap import fill
from typing import NamedTuple

from shoal.benchmarks.report.outage import tolerated_outages_s
from shoal.benchmarks.report.parts import PROPAGATION_PARTS, TOOLS
from shoal.benchmarks.report.results import Reading, Results
from shoal.benchmarks.report.tables import ABSENT, format_range, format_reading, markdown_table

LINE_WIDTH = 120
SATURATED_MARK = "†"
LEVEL_RATIO = 1.15
"""Figures within this ratio are reported as level, because several rows come from a single run."""


class Comparison(NamedTuple):
    """A row of a summary table: one reading, for Shoal and for the other product of its part."""

    part: str
    key: str
    label: str
    unit: str
    is_saturated: bool = False
    """Whether the agents together need more than two cores, so that a host for each would change the figure."""
    is_higher_better: bool = False
    outage_among: int | None = None
    """For a dead host, the size of the cluster. The outage that is tolerated at that size follows in the next row."""

    @property
    def title(self) -> str:
        """The label, with the mark that the pages explain."""
        return f"{self.label} {SATURATED_MARK}" if self.is_saturated else self.label

    def title_for(self, ours: Reading) -> str:
        """Return the title. That of a dead host adds the number of rounds, if it was saved."""
        if self.outage_among is None or ours.rounds is None:
            return self.title
        return self._replace(label=f"{self.label}, {ours.rounds} rounds").title


class Headline(NamedTuple):
    """A row of the README's table, which has a column for each of `HEADLINE_PRODUCTS`."""

    row: Comparison
    elsewhere: Mapping[str, tuple[str, str]] = {}
    """The part and key of the reading, for each product whose figure does not come from the row's own part."""

    def find_reading(self, results: Results, product: str) -> Reading | None:
        """Return a product's reading, or None if it has not been measured."""
        part, key = self.elsewhere.get(product, (self.row.part, self.row.key))
        return results[part].readings.get(f"{product}: {key}") if part in results else None


def _at_both_sizes(key: str, label: str, unit: str, *, saturates_from: float = inf) -> Iterator[Comparison]:
    for count in (20, 60):
        yield Comparison(PROPAGATION_PARTS[count], key, f"{label}, {count} agents", unit, count >= saturates_from)


BESIDE_SERF = (
    Comparison("events", "kill_last", "Detect a crashed process, 1 of 20", "s"),
    Comparison("faults32", "host_last", "Detect a dead host, 1 of 32", "s", outage_among=32),
    Comparison("faults", "host_last", "Detect a dead host, 1 of 100", "s", is_saturated=True, outage_among=100),
    Comparison(
        "faults", "host_spread", "First to last verdict on a dead host among 100, at worst", "s", is_saturated=True
    ),
    Comparison("faults32", "rack_last", "Detect a dead rack, 8 of 32", "s"),
    Comparison("faults", "rack_last", "Detect a dead rack, 25 of 100", "s", is_saturated=True),
    Comparison("faults", "rack_bytes", "Sent per survivor for that rack", "kB"),
    Comparison("heal32", "partition_last", "Detect a partition of 32", "s"),
    Comparison("heal100", "partition_last", "Detect a partition of 100", "s", is_saturated=True),
    Comparison("heal32", "partition_heal", "Heal a partition of 32", "s"),
    Comparison("heal100", "partition_heal", "Heal a partition of 100", "s", is_saturated=True),
    Comparison("heal100", "partition_total_cpu", "CPU per node for that partition and heal", "ms"),
    Comparison("heal100", "partition_failed", "False verdicts in those three partitions", "", is_saturated=True),
    Comparison("faults", "freeze_failed", "False verdicts among 100 frozen nodes", "", is_saturated=True),
    Comparison("messaging", "event_last", "An event reaches 10 nodes", "s"),
    Comparison(
        "messaging", "burst_delivered", "Share of 5,000 events delivered", "%", is_saturated=True, is_higher_better=True
    ),
    Comparison("idle", "cpu", "Idle CPU per node", "ms/s"),
    Comparison("idle", "bytes", "Idle traffic per node", "B/s"),
    Comparison("idle", "rss_http", "Memory per node (RSS), with Shoal's HTTP on", "MiB"),
    Comparison("start", "start_exec", "Launch 20 agents", "s", is_saturated=True),
    Comparison("start", "start", "After that, until each lists all", "s", is_saturated=True),
)
BESIDE_CONSUL = (
    *_at_both_sizes("lone", "A status change reaches its watchers", "s", saturates_from=60),
    *_at_both_sizes("steady cpu", "CPU per node and status change", "ms"),
    *_at_both_sizes("burst", "A check fails on every host", "s", saturates_from=20),
    *_at_both_sizes("rack", "A rack's services return", "s", saturates_from=60),
    *_at_both_sizes("deploy", "A deploy that is spread over 10 s", "s", saturates_from=60),
    Comparison("discovery", "register", "20 agents register 4,000 instances", "s", is_saturated=True),
    Comparison("discovery", "read health", "Reads of a service with 200 instances", "/s", is_higher_better=True),
    Comparison("dns", "A 3", "CPU per DNS query, 3 instances", "µs"),
    Comparison("dns", "forward", "CPU per forwarded DNS query", "µs"),
    Comparison(PROPAGATION_PARTS[20], "memory", "Memory per node (RSS), with an empty catalog", "MiB"),
)
SUMMARIES = {"serf": BESIDE_SERF, "consul": BESIDE_CONSUL}
"""The rows of each summary table, by the other product."""
SUMMARIZED_PARTS = frozenset(row.part for rows in SUMMARIES.values() for row in rows)
"""No page has their full tables, which would repeat the summary's figures."""
HEADLINE_PRODUCTS = {"shoal": "Shoal", "serf": TOOLS["serf"], "consul": TOOLS["consul"]}
HEADLINES = (
    Headline(Comparison("faults32", "host_last", "Detect a dead host, 1 of 32", "s", outage_among=32)),
    Headline(Comparison("heal100", "partition_total_cpu", "CPU per node to detect and heal a partition of 100", "ms")),
    Headline(Comparison(PROPAGATION_PARTS[20], "lone", "A health change reaches its watchers, 20 nodes", "s")),
    Headline(
        Comparison(
            PROPAGATION_PARTS[60], "burst", "The same when a check fails on all 60 nodes", "s", is_saturated=True
        )
    ),
    Headline(Comparison("dns", "A 3", "CPU per DNS lookup of a service", "µs")),
    Headline(
        Comparison("idle", "rss_http", "Memory (RSS) of a production host, beside idle agents of the others", "MiB"),
        elsewhere={"shoal": ("production", "host"), "consul": (PROPAGATION_PARTS[20], "memory")},
    ),
)
"""Membership, discovery, large faults and memory. The rows must show where Shoal loses as well as where it wins."""


def render_summary(results: Results, other: str) -> str:
    """Return the table that compares Shoal with another product. Rows that were not measured are left out."""
    rows = []
    for row in SUMMARIES[other]:
        readings = results[row.part].readings if row.part in results else {}
        ours = readings.get(f"shoal: {row.key}")
        theirs = readings.get(f"{other}: {row.key}")
        if ours is not None and theirs is not None:
            winner = _name_winner(ours, TOOLS[other], theirs, is_higher_better=row.is_higher_better)
            rows.append([row.title_for(ours), _format(ours, row.unit), _format(theirs, row.unit), winner])
            if row.outage_among is not None:
                rows.append(_compare_outages(row.outage_among, other))
    return markdown_table(["", "Shoal", TOOLS[other], "Better"], rows)


def _format_outages(node_count: int, products: Iterable[str]) -> list[str]:
    """Return the label of the tolerated outage, and a cell for each product."""
    outages_s = tolerated_outages_s(node_count)
    cells = [f"{outages_s[name]:.2f} s" if name in outages_s else ABSENT for name in products]
    return [f"Outage tolerated among {node_count} (computed, not measured)", *cells]


def _compare_outages(node_count: int, other: str) -> list[str]:
    outages_s = tolerated_outages_s(node_count)
    ours, theirs = Reading(outages_s["shoal"]), Reading(outages_s[other])
    winner = _name_winner(ours, TOOLS[other], theirs, is_higher_better=True)
    return [*_format_outages(node_count, ("shoal", other)), winner]


def _format(reading: Reading | None, unit: str) -> str:
    text = format_reading(reading, unit)
    return text if reading is None else text + format_range(reading)


def _name_winner(ours: Reading, other: str, theirs: Reading, *, is_higher_better: bool) -> str:
    lower, higher = sorted((ours.median, theirs.median))
    if higher <= lower * LEVEL_RATIO or _ranges_overlap(ours, theirs):
        return "Level"
    best = higher if is_higher_better else lower
    return "Shoal" if ours.median == best else other


def _ranges_overlap(*readings: Reading) -> bool:
    lows = [one.median if one.low is None else one.low for one in readings]
    highs = [one.median if one.high is None else one.high for one in readings]
    return max(lows) <= min(highs)


def render_headlines(results: Results) -> str:
    """Return the README's table. A row is left out if Shoal's own figure was not measured."""
    versions = {tool: version for part in results.values() for tool, version in part.tools.items()}
    titles = [f"{title} {versions.get(title, '')}".strip() for title in HEADLINE_PRODUCTS.values()]
    rows = []
    for headline in HEADLINES:
        readings = {product: headline.find_reading(results, product) for product in HEADLINE_PRODUCTS}
        row, ours = headline.row, readings["shoal"]
        if ours is not None:
            rows.append([row.title_for(ours), *(_format(one, row.unit) for one in readings.values())])
            if row.outage_among is not None:
                rows.append(_format_outages(row.outage_among, HEADLINE_PRODUCTS))
    return markdown_table(["Encrypted, with LAN timings", *titles], rows)


def render_environment(results: Results) -> str:
    """Name the commit and the machine of each part, and the other programs."""
    places: dict[str, list[str]] = {}
    for name, part in results.items():
        places.setdefault(f"commit {part.commit} on {part.machine}", []).append(f"`{name}`")
    tools = dict.fromkeys(" ".join(tool).strip() for part in results.values() for tool in part.tools.items())
    lines = [f"{', '.join(names)}: {place}." for place, names in places.items()]
    return _bullets([*lines, f"Other programs: {', '.join(tools)}."])


def _bullets(lines: Iterable[str]) -> str:
    return "".join(f"{fill(line, LINE_WIDTH, initial_indent='* ', subsequent_indent='  ')}\n" for line in lines)
