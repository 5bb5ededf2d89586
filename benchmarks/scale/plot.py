"""Plot a curve's real and simulated measurements against cluster size, along with its formula."""

from math import exp, log

lazy from matplotlib.axes import Axes
lazy from matplotlib.ticker import FixedLocator, FuncFormatter, NullLocator

from shoal.benchmarks.scale.quantities import Curve, Growth, QuantityRow, Source
from shoal.simulations.report.drawing import AMBER, BLUE, MUTED, Plot, new_figure, render_figure, write_in_corner
from shoal.simulations.report.wording import figure

HEIGHT = 300
LINE_POINTS = 120
LOG_FROM = 50.0
"""Use a logarithmic axis if the ratio of the largest value to the smallest exceeds this."""
AIR = 1.25
LOOKS: dict[Source, tuple[str, str]] = {"real": (BLUE, "o"), "simulated": (AMBER, "s")}


def draw_curve(growth: Growth, curve: Curve) -> Plot:
    """Draw a curve that has at least one point. Call this inside `open_drawing`."""
    rows = growth.rows(curve)
    drawing = new_figure(HEIGHT)
    axes = drawing.subplots()
    _draw_formula(axes, growth, curve, rows)
    write_in_corner(axes, 0, "- - formula", MUTED)
    for line, source in enumerate((source for source in LOOKS if growth.least(curve, source)), 1):
        _draw_measured(axes, source, [row for row in rows if row.point.source == source])
        write_in_corner(axes, line, f"{'●' if source == 'real' else '■'} {source}", LOOKS[source][0])
    _set_axes(axes, curve, rows)
    label = "; ".join(
        f"{row.point.source} {row.point.nodes:,}: {figure(row.point.figure.median)}, formula {figure(row.expected)}"
        for row in rows
    )
    return render_figure(drawing, curve.key, f"{curve.title} in {curve.unit}, by number of nodes: {label}")


def _draw_measured(axes: Axes, source: Source, rows: list[QuantityRow]) -> None:
    colour, marker = LOOKS[source]
    across = [row.point.nodes for row in rows]
    figures = [row.point.figure for row in rows]
    axes.plot(across, [one.median for one in figures], color=colour, marker=marker, markersize=6)
    axes.vlines(across, [one.low for one in figures], [one.high for one in figures], color=colour, linewidth=2.5)


def _draw_formula(axes: Axes, growth: Growth, curve: Curve, rows: list[QuantityRow]) -> None:
    """Draw one line for an absolute formula, or one per source if theory predicts only the shape."""
    spans: list[tuple[Source, list[int]]] = [
        (source, [row.point.nodes for row in rows if row.point.source == source]) for source in LOOKS
    ]
    if curve.formula is not None:
        spans = [("real", [row.point.nodes for row in rows])]
    for source, sizes in spans:
        if sizes:
            across = _between(min(sizes), max(sizes))
            up = [curve.expected(nodes, growth.least(curve, source)) for nodes in across]
            axes.plot(across, up, color=MUTED, linestyle=(0, (5, 3)))


def _between(low: int, high: int) -> list[int]:
    """Return integers from `low` to `high`, evenly spaced on a logarithmic axis."""
    step = (log(high) - log(low)) / LINE_POINTS
    return sorted({round(exp(log(low) + step * index)) for index in range(LINE_POINTS + 1)})


def _set_axes(axes: Axes, curve: Curve, rows: list[QuantityRow]) -> None:
    sizes = sorted({row.point.nodes for row in rows})
    axes.set_xscale("log")
    axes.set_xlim(sizes[0] / AIR, sizes[-1] * AIR)
    axes.xaxis.set_major_locator(FixedLocator(sizes))
    axes.xaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,.0f}"))
    axes.xaxis.set_minor_locator(NullLocator())
    axes.set_xlabel("nodes (logarithmic)")
    values = [value for row in rows for value in (row.point.figure.low, row.point.figure.high, row.expected)]
    if min(values) > 0 and max(values) / min(values) > LOG_FROM:
        axes.set_yscale("log")
        axes.set_ylim(min(values) / AIR, max(values) * AIR)
        axes.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:,g}"))
        axes.set_ylabel(f"{curve.unit} (logarithmic)")
    else:
        axes.set_ylim(0, max(max(values) * AIR, 1e-9))
        axes.set_ylabel(curve.unit)
