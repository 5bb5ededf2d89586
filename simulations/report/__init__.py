"""One HTML page from results: it needs no network, no script, and no other file.

Reading order: `scenario_group` groups the runs of a campaign by scenario, with `quantile` for their distributions;
`choice` picks the one run that is shown in full. Plots: `drawing` (matplotlib to SVG inside the page), then
`detection_plot`, `traffic_plot`, `view_plot`; `timeline` lays the run out on its `time_axis`. `page` joins them, and
`document` renders the templates: `document.html` (the frame, which benchmarks use too), `report.html` and
`timeline.html`. `wording` formats numbers and foreign text.
"""

from shoal.simulations.report.page import write_report

__all__ = ["write_report"]
