"""The chart of the comparison with Serf and kinship: an SVG file that follows the reader's light or dark theme."""

import re
from html import escape
from importlib.resources import files

from shoal.benchmarks.report.parts import NODE_COUNT, PRODUCTS
from shoal.benchmarks.report.results import Results
from shoal.benchmarks.report.tables import format_reading
from shoal.simulations.report.drawing import BLUE, GREY, INK, TEXT_SIZE, WIDTH, new_figure, open_drawing, render_figure

HEIGHT = 290
LABEL_ROOM = 1.25
"""The length of an axis relative to its longest bar, which leaves room for the value."""
PANELS = (
    ("events", "kill_last", "Crash detected by every node", "s"),
    ("events", "leave_last", "Graceful leave seen by every node", "s"),
    ("idle", "cpu", "Idle CPU per node", "ms/s"),
    ("idle", "pss_off", "Memory per node (PSS), HTTP off", "MiB"),
)


def describe_chart(results: Results) -> str:
    """Return the chart's text alternative, which has every value in it."""
    panels = (
        f"{title}: "
        + ", ".join(
            f"{product} {format_reading(results[part].readings[f'{name}: {key}'], unit)}"
            for name, product in PRODUCTS.items()
        )
        for part, key, title, unit in PANELS
    )
    return f"Clusters of {NODE_COUNT} nodes. {'. '.join(panels)}."


def draw_chart(results: Results) -> str:
    """Return the SVG: one panel per figure, with one bar per product.

    Raises:
        InvalidRequest: matplotlib is not installed.
    """
    with open_drawing():
        drawing = new_figure(HEIGHT, pad=12)
        for axes, (part, key, title, unit) in zip(drawing.subplots(2, 2).flat, PANELS, strict=True):
            readings = [results[part].readings[f"{name}: {key}"] for name in PRODUCTS]
            medians = [reading.median for reading in readings]
            colors = [BLUE if name == "shoal" else GREY for name in PRODUCTS]
            bars = axes.barh(list(PRODUCTS.values()), medians, height=0.62, color=colors)
            axes.bar_label(bars, [format_reading(reading, unit) for reading in readings], padding=6, fontsize=14)
            axes.set_title(title, loc="left", fontsize=TEXT_SIZE + 3, fontweight="bold")
            axes.set(xlim=(0, max(medians) * LABEL_ROOM), xticks=[])
            axes.tick_params(length=0, pad=6, labelcolor=INK, labelsize=14)
            axes.spines["bottom"].set_visible(False)
            axes.grid(visible=False)
            axes.invert_yaxis()
        plot = render_figure(drawing, "chart", describe_chart(results))
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="{plot.view_box}" width="{WIDTH}" role="img">\n'
        f"<title>{escape(plot.label)}</title>\n<style>{_theme()}</style>\n"
        f'<rect width="100%" height="100%" style="fill: var(--back)"/>\n{plot.content}\n</svg>\n'
    )


def _theme() -> str:
    """Return the dashboard's colors as CSS variables. Its style sheet defines the light ones first."""
    style = files("shoal.api.ui").joinpath("files/style.css").read_text()
    colors = re.findall(r"^ *(--[a-z]+): (#[0-9a-f]+);", style, re.MULTILINE)
    light, dark = (";".join(map(":".join, dict(each).items())) for each in (reversed(colors), colors))
    return f":root{{{light}}} @media (prefers-color-scheme:dark){{:root{{{dark}}}}}"
