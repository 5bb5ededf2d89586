"""Plot how many members the running nodes considered alive over time."""

from collections.abc import Sequence
from statistics import median_low

lazy from matplotlib.ticker import MaxNLocator

from shoal.simulations.report.drawing import AMBER, BLUE, GREEN, GRID, INK, Plot, new_figure, render_figure
from shoal.simulations.report.time_axis import lay_out_time
from shoal.simulations.result import ViewSizes

POINTS_MAX = 600
"""The number of points to draw: two thirds of the plot's width in pixels."""
HEIGHT = 300
AXIS_WIDTH = 870.0
"""The approximate width of the plot area, without matplotlib's margins."""


def draw_views(views: Sequence[ViewSizes], times: Sequence[float]) -> Plot:
    """Draw the smallest, median and largest view against the number of running nodes.

    `views` must not be empty. The axis is not collapsed around `times`.
    """
    shown = thin_views(views, POINTS_MAX)
    axis = lay_out_time(times, shown[-1].at, 0.0, AXIS_WIDTH)
    at = [axis.place(sizes.at) for sizes in shown]
    smallest = [sizes.smallest for sizes in shown]
    largest = [sizes.largest for sizes in shown]
    drawing = new_figure(HEIGHT)
    axes = drawing.subplots()
    axes.fill_between(at, smallest, largest, step="post", color=BLUE, alpha=0.14, linewidth=0)
    axes.step(at, largest, where="post", color=GREEN, linewidth=1.4, label="largest view")
    axes.step(at, smallest, where="post", color=AMBER, linewidth=1.4, label="smallest view")
    axes.step(at, [sizes.median for sizes in shown], where="post", color=BLUE, linewidth=2.2, label="median view")
    running = [sizes.running for sizes in shown]
    axes.step(at, running, where="post", color=INK, linestyle=(0, (2, 2)), linewidth=1.6, label="nodes running")
    for cut in axis.cuts:
        axes.axvspan(cut.left, cut.right, facecolor="none", edgecolor=GRID, hatch="////", linewidth=0)
    ticks = axis.ticks()
    axes.set_xticks([x for x, _ in ticks], [text for _, text in ticks])
    axes.set_xlim(0, AXIS_WIDTH)
    axes.set_ylim(0, max(1, *largest, *running) * 1.08)
    axes.yaxis.set_major_locator(MaxNLocator(integer=True))
    axes.set_ylabel("members seen alive")
    axes.set_xlabel("virtual time")
    drawing.legend(loc="outside upper left", ncols=4)
    end = f"At the end, {running[-1]} nodes are running and see {smallest[-1]} to {largest[-1]} members."
    return render_figure(drawing, "views", f"View sizes over time. {end}")


def thin_views(views: Sequence[ViewSizes], points_max: int) -> list[ViewSizes]:
    """Merge adjacent samples until at most `points_max` remain, preserving their extremes."""
    per_point = -(-len(views) // points_max)
    if per_point <= 1:
        return list(views)
    parts = [views[first : first + per_point] for first in range(0, len(views), per_point)]
    return [
        ViewSizes(
            part[0].at,
            part[-1].running,
            min(sizes.smallest for sizes in part),
            median_low(sizes.median for sizes in part),
            max(sizes.largest for sizes in part),
        )
        for part in parts
    ]
