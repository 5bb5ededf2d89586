"""Plot the failure detection times, with one small plot per scenario."""

from collections.abc import Sequence

lazy from matplotlib.axes import Axes

from shoal.simulations.report.drawing import AMBER, BLUE, INK, Plot, new_figure, render_figure, write_in_corner
from shoal.simulations.report.quantile import Spread, draw_ecdf, quantile
from shoal.simulations.report.scenario_group import DetectionTimes
from shoal.simulations.report.wording import figure, printable, shorten

PLOTS_MAX = 36
"""Twelve rows of three, which keeps the page a manageable length."""
COLUMNS = 3
ROW_HEIGHT = 232
POINTS_MAX = 240
"""Steps per curve: a plot is 280 units wide, so more would fall on the same pixel."""
TITLE_CHARS_MAX = 34


def draw_detections(scenarios: Sequence[DetectionTimes]) -> Plot:
    """Draw the first scenarios' distributions, each in its own plot."""
    shown = scenarios[:PLOTS_MAX]
    columns = min(COLUMNS, len(shown))
    rows = -(-len(shown) // columns)
    drawing = new_figure(rows * ROW_HEIGHT, pad=9)
    grid = drawing.subplots(rows, columns, squeeze=False)
    for place in range(rows * columns):
        axes = grid[place // columns][place % columns]
        if place < len(shown):
            _draw_one(axes, shown[place], is_lowest=place + columns >= len(shown))
        else:
            axes.set_axis_off()
    label = "Distribution of detection times, one plot per scenario: " + "; ".join(map(_describe, shown))
    return render_figure(drawing, "detection", label)


def _draw_one(axes: Axes, times: DetectionTimes, *, is_lowest: bool) -> None:
    title = shorten(printable(times.scenario), TITLE_CHARS_MAX)
    write_in_corner(axes, 2, title, INK)
    axes.texts[-1].set_fontweight("bold")
    series = (
        ("first observer", times.first, times.first_spread, BLUE, "-"),
        ("every observer", times.every, times.every_spread, AMBER, (0, (4, 1.5))),
    )
    for line, (name, values, spread, colour, dashes) in enumerate(series):
        across, up = draw_ecdf(values, POINTS_MAX)
        axes.step([across[0], *across], [0.0, *up], where="post", color=colour, linestyle=dashes)
        ordered = sorted(values)
        marks = [quantile(ordered, 0.5), quantile(ordered, 0.99)]
        axes.plot(marks, [0.5, 0.99], linestyle="", marker="o", markersize=4.5, color=colour)
        write_in_corner(axes, 1 - line, f"{name}: {_write(spread)}", colour)
    axes.set_xlim(0, max(times.every_spread.most * 1.04, 0.001))
    axes.set_ylim(0, 1.03)
    axes.set_yticks([0, 0.5, 1], ["0", "half", "all"])
    if is_lowest:
        axes.set_xlabel("virtual seconds since the member died")


def _write(spread: Spread) -> str:
    return f"median {figure(spread.median)} s, p99 {figure(spread.p99)} s"


def _describe(times: DetectionTimes) -> str:
    return f"{times.scenario}, first observer {_write(times.first_spread)}, every observer {_write(times.every_spread)}"
