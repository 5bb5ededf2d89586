"""The files that show the results. A generated block lies between `<!-- measured: NAME -->` and `<!-- end -->`."""

import re
from pathlib import Path

from shoal.benchmarks.report.chart import draw_chart
from shoal.benchmarks.report.parts import PUBLISHED
from shoal.benchmarks.report.results import Results
from shoal.benchmarks.report.summary import (
    SUMMARIES,
    SUMMARIZED_PARTS,
    render_environment,
    render_headlines,
    render_summary,
)
from shoal.benchmarks.report.tables import build_tables

PAGES = ("docs/performance.md", "README.md", "benchmarks/README.md")
CHART_FILE = "docs/pictures/performance.svg"
BLOCK = re.compile(r"(<!-- measured: (\w+) -->\n).*?(?=<!-- end -->)", re.DOTALL)
NOT_MEASURED = "Run `python -m benchmarks report --only {}` to measure this table.\n"


def render_blocks(results: Results) -> dict[str, str]:
    """Return the text of every generated block, by the name in its marker."""
    tables = build_tables(results)
    shown = [name for name in PUBLISHED if name not in SUMMARIZED_PARTS]
    blocks = {name: tables[name].render(name) if name in tables else NOT_MEASURED.format(name) for name in shown}
    summaries = {other: render_summary(results, other) for other in SUMMARIES}
    return blocks | summaries | {"headlines": render_headlines(results), "environment": render_environment(results)}


def render_page(page: str, results: Results) -> str:
    """Return the text of a page with its generated blocks replaced."""
    blocks = render_blocks(results)
    return BLOCK.sub(lambda found: f"{found[1]}\n{blocks[found[2]]}\n", page)


def write_pages(root: Path, results: Results) -> None:
    """Update the pages and the chart of the checkout at `root`.

    Raises:
        InvalidRequest: matplotlib is not installed. Nothing has been changed.
    """
    files = {name: render_page((root / name).read_text("utf-8"), results) for name in PAGES}
    files[CHART_FILE] = draw_chart(results)
    for name, text in files.items():
        (root / name).write_text(text, "utf-8")
