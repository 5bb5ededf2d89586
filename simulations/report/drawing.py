"""Convert matplotlib figures to inline SVG. matplotlib is imported on first use."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from io import StringIO
from typing import NamedTuple

from markupsafe import Markup
lazy from matplotlib.axes import Axes
lazy from matplotlib.figure import Figure
lazy from matplotlib.layout_engine import ConstrainedLayoutEngine

from shoal.protocol.error import InvalidRequest

UNITS_PER_INCH = 72
WIDTH = 936
"""Width of every plot in units of its SVG; one unit is about one pixel on a page of full width."""
TEXT_SIZE = 12
SMALL_SIZE = 11

INK, MUTED, GRID, GROUND = "#000001", "#000002", "#000003", "#000004"
BLUE, GREEN, AMBER, GREY = "#000005", "#000006", "#000007", "#000008"
_VARIABLES = {INK: "text", MUTED: "soft", GRID: "line", GROUND: "back"}
_VARIABLES |= {BLUE: "link", GREEN: "alive", AMBER: "suspect", GREY: "left"}
"""matplotlib gets placeholder colors, which are replaced by CSS variables so that plots follow the theme."""

_SVG = re.compile(r'<svg[^>]*? viewBox="([^"]*)"[^>]*>(.*)</svg>', re.DOTALL)
_STYLE = re.compile(r"<defs>\s*<style.*?</defs>", re.DOTALL)
_ANCHOR = re.compile(r'(\bid="|href="#|url\(#)')
_COLOUR = re.compile("|".join(_VARIABLES))
_BETWEEN_TAGS = re.compile(r">\s*\n\s*<")


class Plot(NamedTuple):
    """The argument of the `plot` macro in document.html."""

    label: str
    view_box: str
    content: Markup


@contextmanager
def open_drawing() -> Iterator[None]:
    """Override the user's matplotlib settings for the duration of the block.

    Raises InvalidRequest if matplotlib is not installed.
    """
    try:
        import matplotlib  # noqa: PLC0415 (an optional extra; a lazy import cannot be in a try block)
    except ImportError as error:
        raise InvalidRequest("plots need matplotlib: pip install matplotlib") from error
    with matplotlib.rc_context():
        matplotlib.rcdefaults()
        matplotlib.rcParams.update(
            {
                "svg.fonttype": "none",  # text stays text: small, selectable, in the reader's own font
                "svg.hashsalt": "shoal",  # makes element IDs deterministic
                "text.parse_math": False,  # treat dollar signs in names literally
                "path.simplify_threshold": 0.5,  # half a pixel
                "font.size": TEXT_SIZE,
                "text.color": INK,
                "axes.edgecolor": MUTED,
                "axes.labelcolor": MUTED,
                "axes.facecolor": "none",
                "axes.grid": True,
                "axes.axisbelow": True,
                "axes.spines.top": False,
                "axes.spines.right": False,
                "grid.color": GRID,
                "grid.linewidth": 0.8,
                "xtick.color": MUTED,
                "ytick.color": MUTED,
                "xtick.labelsize": SMALL_SIZE,
                "ytick.labelsize": SMALL_SIZE,
                "legend.frameon": False,
                "legend.fontsize": SMALL_SIZE,
                "lines.linewidth": 1.8,
                "figure.facecolor": "none",
            }
        )
        yield


def new_figure(height: float, pad: float = 3) -> Figure:
    """Create an empty full-width figure. The height and the padding are in SVG units."""
    layout = ConstrainedLayoutEngine(w_pad=pad / UNITS_PER_INCH, h_pad=pad / UNITS_PER_INCH)
    return Figure(figsize=(WIDTH / UNITS_PER_INCH, height / UNITS_PER_INCH), layout=layout)


def write_in_corner(axes: Axes, line: int, text: str, colour: str) -> None:
    """Write a line of text above a plot's top left corner. Line 0 is the lowest."""
    offset = (0, 7 + 15 * line)
    axes.annotate(
        text, (0, 1), offset, "axes fraction", "offset points", color=colour, fontsize=SMALL_SIZE, annotation_clip=False
    )


def render_figure(figure: Figure, name: str, label: str) -> Plot:
    """Render a figure as inline SVG. The output is deterministic.

    `name` prefixes every element ID, since a page has many plots. `label` is the text for screen readers.
    """
    file = StringIO()
    metadata = {"Date": None, "Creator": None, "Format": None, "Type": None}
    figure.savefig(file, format="svg", transparent=True, metadata=metadata)
    drawn = _SVG.search(_STYLE.sub("", file.getvalue()))
    if drawn is None:
        raise RuntimeError("matplotlib wrote no <svg> element")
    content = _ANCHOR.sub(rf"\g<1>{name}-", drawn[2].replace("xlink:href", "href"))
    content = _COLOUR.sub(lambda found: f"var(--{_VARIABLES[found[0]]})", _BETWEEN_TAGS.sub("><", content))
    return Plot(label, drawn[1], Markup(content))  # matplotlib escapes the text in it
