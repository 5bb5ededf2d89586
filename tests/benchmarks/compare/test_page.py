"""The comparison's HTML report, with and without plots."""

import sys
from pathlib import Path

import pytest

from shoal.benchmarks.compare.comparison import Comparison
from shoal.benchmarks.compare.lifecycle import ComparisonScale
from shoal.benchmarks.compare.page import compose_page
from shoal.benchmarks.compare.plan import ComparisonOptions
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.protocol.error import InvalidRequest
from shoal.simulations.report.document import write_document


@pytest.fixture
def comparison() -> Comparison:
    """A comparison with some readings."""
    selection = ComparisonOptions((5,), ("start",), 1, 0, 0.0, 1)
    made = Comparison(
        [Shoal()], {"serf": "serf is <not> here."}, "python -m benchmarks compare", selection, ComparisonScale()
    )
    for node_count in (5, 20):
        made.summary.add("shoal", node_count, {"start": 0.123, "cpu": 1.5, "start_late": 0.0})
    return made


@pytest.mark.slow
def test_page_has_tables_and_a_plot_for_each_figure(comparison: Comparison) -> None:
    """Sizes share a plot, all-zero figures have none, text is escaped, and nothing is fetched."""
    pytest.importorskip("matplotlib")
    page = compose_page(comparison)
    assert page.count("<svg") == 2
    assert ">5 nodes</h2>" in page
    assert ">20 nodes</h2>" in page
    assert "0.123" in page
    assert "serf is &lt;not&gt; here. Skipping it." in page
    assert comparison.machine.commit in page
    assert "http" not in page.replace("HTTP", "").replace("http-equiv", "").replace("http://www.w3.org", "")


def test_page_without_matplotlib_has_tables_alone(comparison: Comparison, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    page = compose_page(comparison)
    assert "<svg" not in page
    assert "Plots need matplotlib" in page
    assert "0.123" in page


@pytest.mark.slow
def test_unwritable_page_is_reported(comparison: Comparison, tmp_path: Path) -> None:
    with pytest.raises(InvalidRequest, match="cannot write"):
        write_document(tmp_path / "no" / "page.html", compose_page(comparison))
