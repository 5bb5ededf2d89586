"""Render results as a self-contained HTML page, without scripts or external resources.

Reading order: `scenario_group` groups the runs by scenario, `quantile` summarizes distributions, and `choice` picks the
run to show in detail. `drawing` turns matplotlib figures into inline SVG for `detection_plot`, `traffic_plot` and
`view_plot`. `timeline` lays out a run on a `time_axis`. `page` assembles the report, and `document` renders the
templates: `document.html` (the base, shared with the benchmarks), `report.html` and `timeline.html`. `wording` formats
numbers and untrusted text.
"""

from shoal.simulations.report.page import write_report

__all__ = ["write_report"]
