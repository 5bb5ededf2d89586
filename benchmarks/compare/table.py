"""Format a comparison as text: one line per cluster, then the summary tables."""

from collections.abc import Mapping, Sequence

from shoal.benchmarks.compare.summary import OURS, AimResult, Line
from shoal.benchmarks.figure import Figure, format_columns

BRIEF = (
    ("start", "start {:.2f} s"), ("starts", "start {:.2f} s"), ("cpu", "CPU {:.2f} ms/s"), ("rss", "RSS {:.1f} MiB"),
    ("pss", "PSS {:.1f} MiB"), ("packets", "{:.1f} packets/s"), ("bytes", "{:.0f} B/s"),
    ("plain_packets", "{:.1f} packets/s"), ("plain_bytes", "{:.0f} B/s"),
    ("watch_cpu_ratio", "CPU ratio {:.3f}"), ("watch_bytes_ratio", "bytes ratio {:.3f}"),
    ("kill_suspect", "suspected {:.3f} s"), ("kill_first", "failed {:.2f} s"), ("kill_last", "by all {:.2f} s"),
    ("no_grace_last", "failed by all {:.3f} s"),
    ("restart", "back {:.2f} s"), ("leave_first", "left {:.3f} s"), ("leave_last", "to all {:.3f} s"),
    ("false_suspect", "false: {:.0f} suspected"), ("false_failed", "{:.0f} failed"),
    ("hog_suspect", "{:.0f} suspected"), ("hog_failed", "{:.0f} failed"),
    ("event_last", "event {:.3f} s"), ("query_all", "query {:.3f} s"),
    ("steady_delivered", "steady {:g} %"), ("steady_p99", "p99 {:.3f} s"),
    ("burst_delivered", "burst {:g} %"), ("burst_ordered", "{:g} % in order"), ("burst_time", "in {:.1f} s"),
)  # fmt: skip
"""The readings that are printed as soon as a cluster finishes."""


def format_turn(title: str, readings: Mapping[str, float], notes: Sequence[str]) -> str:
    """Format a cluster's readings on one line, followed by one line per note."""
    parts = [pattern.format(readings[key]) for key, pattern in BRIEF if key in readings]
    return "\n".join([f"{title}: {', '.join(parts) or 'nothing'}", *(f"    {note}" for note in notes)])


def format_table(node_count: int, lines: Sequence[Line], products: Sequence[str]) -> str:
    """Format the table for one cluster size."""
    head = [f"N = {node_count}", ""]
    for product in products:
        head += [product] if product == OURS else [product, "ratio, target"]
    return format_columns([head, *(_cells(line, products) for line in lines)])


def _cells(line: Line, products: Sequence[str]) -> list[str]:
    cells = [line.row.title, line.row.unit]
    for product in products:
        cells.append(format_figure(line.figures.get(product), is_count=line.row.is_count))
        if product != OURS:
            cells.append(format_aim(line.aims.get(product)))
    return cells


def format_figure(one: Figure | None, *, is_count: bool) -> str:
    """Format a median with the lowest and the highest round, or a count's sum and number of samples."""
    if one is None:
        return "-"
    if is_count:
        return f"{one.median:g} in {one.sample_count}"
    spread = f" [{format_number(one.low)} .. {format_number(one.high)}]" if one.sample_count > 1 else ""
    return f"{format_number(one.median)}{spread}"


def format_aim(aim: AimResult | None) -> str:
    """Format a ratio, its target, and whether the target is met."""
    if aim is None:
        return "-"
    ratio = "" if aim.ratio is None else format_number(aim.ratio)
    if aim.is_met is None:
        return ratio
    if ratio and not aim.aim.startswith("<="):
        ratio += ";"  # the target is absolute, and does not bound the ratio
    return f"{ratio} {aim.aim}: {'met' if aim.is_met else 'MISSED'}".strip()


def format_number(value: float) -> str:
    """Format a number with three significant digits."""
    if value == 0:
        return "0"
    return f"{value:.3g}" if abs(value) < 100 else f"{value:,.0f}"
