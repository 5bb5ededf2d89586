"""Plot one figure as a bar chart of the products, grouped by cluster size."""

from collections.abc import Sequence

lazy from matplotlib.axes import Axes

from shoal.benchmarks.compare.summary import Line
from shoal.simulations.report.drawing import AMBER, BLUE, GREEN, GREY, UNITS_PER_INCH, Plot, new_figure, render_figure
from shoal.simulations.report.wording import figure

WIDTH, HEIGHT = 450, 220
"""In units of the SVG, about a pixel each."""
COLOURS = (BLUE, AMBER, GREEN, GREY)
HALF_GROUP = 0.36
"""Half the width of a group of bars, relative to the distance between groups."""


def draw_line(number: int, lines: Sequence[Line], products: Sequence[str]) -> Plot:
    """Plot one row from its line for each size. `number` keeps element IDs unique within the page."""
    drawing = new_figure(HEIGHT)
    drawing.set_size_inches(WIDTH / UNITS_PER_INCH, HEIGHT / UNITS_PER_INCH)
    axes: Axes = drawing.subplots()
    width = 2 * HALF_GROUP / len(products)
    highest = 0.0
    for index, product in enumerate(products):
        colour = COLOURS[index % len(COLOURS)]
        is_named = False
        for group, line in enumerate(lines):
            if product not in line.figures:
                continue
            across = group - HALF_GROUP + (index + 0.5) * width
            median, samples = line.figures[product].median, line.samples[product]
            label = None if is_named else product
            axes.bar([across], [median], width * 0.86, color=colour, alpha=0.35, label=label)
            is_named = True
            if not line.row.is_count:
                axes.plot([across] * len(samples), samples, linestyle="", marker="o", markersize=3.5, color=colour)
            highest = max(highest, median, *(() if line.row.is_count else samples))
    axes.set_xticks(range(len(lines)), [f"N = {line.node_count}" for line in lines])
    axes.set_xlim(-0.5, len(lines) - 0.5)
    axes.set_ylim(0, highest * 1.08 or 1)
    axes.grid(visible=False, axis="x")
    axes.set_ylabel(lines[0].row.unit)
    axes.legend(loc="lower left", bbox_to_anchor=(0, 1), ncols=len(products), borderpad=0, handlelength=1)
    return render_figure(drawing, f"plot-{number}", _describe(lines))


def _describe(lines: Sequence[Line]) -> str:
    parts = [
        f"{line.node_count} nodes: "
        + ", ".join(f"{product} {figure(one.median)} {line.row.unit}".strip() for product, one in line.figures.items())
        for line in lines
    ]
    return f"{lines[0].row.title}; {'; '.join(parts)}"
