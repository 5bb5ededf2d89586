"""Format the curves as text: one line per size, with the measured value, the expected value and their ratio."""

from textwrap import indent

from shoal.benchmarks.figure import format_columns
from shoal.benchmarks.scale.quantities import CURVES, Growth, QuantityRow
from shoal.simulations.report.wording import figure

HEADINGS = ("", "nodes", "measured", "spread", "formula", "ratio")


def format_growth(growth: Growth) -> str:
    """Format every curve that has measurements."""
    parts = []
    for curve in CURVES:
        if rows := growth.rows(curve):
            table = indent(format_columns([HEADINGS, *map(cells, rows)], right=(1, 2, 4, 5)), "  ")
            parts.append(f"{curve.title}, {curve.unit}\n  formula: {curve.formula_text}\n{table}")
    return "\n\n".join(parts)


def format_row(row: QuantityRow) -> str:
    """Format one point as a line of progress output."""
    point = row.point
    line = f"{point.source:<9} N = {point.nodes:<6,} {point.curve.title:<46} {figure(point.figure.median):>9}"
    return f"{line} {point.curve.unit:<5} formula {figure(row.expected):>9}, ratio {ratio_text(row)}"


def cells(row: QuantityRow) -> tuple[str, ...]:
    """Return a row's cells under HEADINGS."""
    point, one = row.point, row.point.figure
    spread = f"{figure(one.low)} to {figure(one.high)} of {one.sample_count}" if one.sample_count > 1 else one.note
    return (point.source, f"{point.nodes:,}", figure(one.median), spread, figure(row.expected), ratio_text(row))


def ratio_text(row: QuantityRow) -> str:
    """Format the ratio of the measured value to the expected value."""
    return "-" if row.ratio != row.ratio else f"{row.ratio:.2f}"
