"""The HTML report: tables, and a plot of each figure if matplotlib is installed."""

from shoal.benchmarks.compare.comparison import Comparison
from shoal.benchmarks.compare.plot import draw_line
from shoal.benchmarks.compare.summary import OURS, Line
from shoal.benchmarks.compare.table import format_aim, format_figure
from shoal.protocol.error import InvalidRequest
from shoal.simulations.report.document import render_document
from shoal.simulations.report.drawing import Plot, open_drawing


def compose_page(comparison: Comparison) -> str:
    """Return the report's HTML."""
    machine, summary = comparison.machine, comparison.summary
    return render_document(
        "benchmarks/compare/page.html",
        title="Shoal compared with other products",
        about={
            "machine": machine.hardware,
            "Python": machine.python,
            "commit": machine.commit,
            **comparison.versions,
            "command": comparison.command,
        },
        contents={
            **{f"nodes-{node_count}": f"{node_count} nodes" for node_count in summary.node_counts},
            **({"notes": "Notes"} if comparison.notes else {}),
            "plots": "Plots",
        },
        lines={node_count: summary.lines(node_count) for node_count in summary.node_counts},
        products=comparison.product_names,
        ours=OURS,
        format_figure=format_figure,
        format_aim=format_aim,
        notes=comparison.notes,
        plots=_draw_plots(comparison),
    )


def _draw_plots(comparison: Comparison) -> dict[str, Plot] | None:
    """Plot each figure that has a nonzero value, keyed by title. Return None without matplotlib."""
    by_row: dict[str, list[Line]] = {}
    for node_count in comparison.summary.node_counts:
        for line in comparison.summary.lines(node_count):
            if any(one.median for one in line.figures.values()):
                by_row.setdefault(line.row.title, []).append(line)
    try:
        with open_drawing():
            return {
                title: draw_line(number, lines, comparison.product_names)
                for number, (title, lines) in enumerate(by_row.items())
            }
    except InvalidRequest:
        return None
