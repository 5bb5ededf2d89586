"""The self-contained HTML report, with a plot and a table for each curve."""

from collections.abc import Mapping
from pathlib import Path

from shoal.benchmarks.scale.plot import draw_curve
from shoal.benchmarks.scale.quantities import CURVES, Growth
from shoal.benchmarks.scale.table import HEADINGS, cells
from shoal.protocol.error import InvalidRequest
from shoal.simulations.report.document import render_document, write_document
from shoal.simulations.report.drawing import open_drawing

TITLE = "Cost and detection time by cluster size"


def write_page(path: Path, growth: Growth, about: Mapping[str, str]) -> str:
    """Write the report. Return a warning if it lacks plots because matplotlib is missing, or an empty string.

    `about` describes the test environment, in display order.

    Raises:
        InvalidRequest: the file cannot be written.
    """
    curves = [curve for curve in CURVES if growth.rows(curve)]
    missing = ""
    try:
        with open_drawing():
            plots = {curve.key: draw_curve(growth, curve) for curve in curves}
    except InvalidRequest as error:
        plots, missing = {}, f"no plots: {error}"
    page = render_document(
        "benchmarks/scale/page.html",
        title=TITLE,
        about=about,
        contents={f"about-{curve.key}": curve.title for curve in curves},
        curves=curves,
        plots=plots,
        headings=HEADINGS,
        rows={curve.key: [cells(row) for row in growth.rows(curve)] for curve in curves},
    )
    write_document(path, page)
    return missing
