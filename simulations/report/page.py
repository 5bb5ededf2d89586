"""Assemble the report's plots and tables, within size limits."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from pathlib import Path

from shoal.protocol.error import InvalidRequest
from shoal.simulations.report.choice import Choice, choose_run, find_run
from shoal.simulations.report.counter import explain_counts
from shoal.simulations.report.detection_plot import PLOTS_MAX, draw_detections
from shoal.simulations.report.document import render_document, write_document
from shoal.simulations.report.drawing import open_drawing
from shoal.simulations.report.scenario_group import (
    ScenarioGroup,
    gather_detections,
    gather_send_rates,
    group_results,
    is_duration,
)
from shoal.simulations.report.time_axis import gather_times
from shoal.simulations.report.timeline import lay_out_timeline
from shoal.simulations.report.traffic_plot import ROWS_MAX, draw_traffic
from shoal.simulations.report.view_plot import draw_views
from shoal.simulations.result import Result

SCENARIOS_MAX = 200
"""Rows of the table of scenarios."""
COUNTS_MAX = 18
"""Counters shown per scenario, largest first. With fault and dial counters there can be thirty."""
RUNS_MAX = 100
"""Runs whose violations are shown. For the rest, only the replay command is listed."""
PER_RUN_MAX = 5
"""Most violations repeat at every node, so the first few are enough."""
TEXT_CHARS_MAX = 500
"""The maximum length of a violation's message."""
COMMANDS_CHARS_MAX = 500_000
"""The total length of the listed commands: a quarter of the page's size budget."""


def write_report(
    path: Path,
    results: Sequence[Result],
    *,
    title: str,
    about: Mapping[str, str],
    shown: tuple[str, int] | None = None,
) -> None:
    """Write a self-contained HTML page. The same arguments produce the same bytes.

    `about` lists the machine, Python version, commit and command, in display order. `shown` is the scenario and seed of
    the run to show in detail, which is otherwise chosen automatically.

    Raises:
        InvalidRequest: `results` is empty or lacks `shown`, matplotlib is missing, or the file cannot be written.
    """
    if not results:
        raise InvalidRequest("no results to report: at least one run is required")
    choice = choose_run(results) if shown is None else find_run(results, *shown)
    write_document(path, _render_report(results, title, about, choice))


def _render_report(results: Sequence[Result], title: str, about: Mapping[str, str], choice: Choice) -> str:
    run, times = choice.run, gather_times(choice.run)
    groups, everything = group_results(results), ScenarioGroup("all", tuple(results))
    detections = [times for group in groups for times in gather_detections(group)]
    rates = [sent for group in groups if (sent := gather_send_rates(group)) is not None]
    broken = [run for run in results if run.violations]
    command_ends = accumulate(len(run.command) + 1 for run in broken)
    contents = {
        "detection": "Detection times",
        "traffic": "Messages per node",
        "run": f"One run: {run.scenario}, seed {run.seed}",
        "summary": "Scenarios",
    }
    violations = {"violations": "Violations"}
    with open_drawing():
        return render_document(
            "simulations/report/report.html",
            title=title,
            about=about,
            contents=violations | contents if broken else contents | violations,
            all=everything,
            groups=groups,
            scenarios_max=SCENARIOS_MAX,
            counts_max=COUNTS_MAX,
            is_duration=is_duration,
            meanings=explain_counts(name for name, number in everything.counts.items() if number),
            broken=broken,
            affordable=sum(end <= COMMANDS_CHARS_MAX for end in command_ends),
            runs_max=RUNS_MAX,
            per_run_max=PER_RUN_MAX,
            text_chars_max=TEXT_CHARS_MAX,
            detections=detections,
            detection_plot=draw_detections(detections) if detections else None,
            plots_max=PLOTS_MAX,
            rates=rates,
            traffic_plot=draw_traffic(rates) if rates else None,
            rows_max=ROWS_MAX,
            run=run,
            reason=choice.reason,
            view_plot=draw_views(run.views, times) if run.views else None,
            timeline=lay_out_timeline(run, times) if run.timeline else None,
        )
