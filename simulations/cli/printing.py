"""Print results as text or as JSON."""

from collections.abc import Iterable
from statistics import median

import click
import msgspec

from shoal.cli.output import align, format_duration, print_text
from shoal.protocol.escape import escape
from shoal.simulations.replay import local_command
from shoal.simulations.result import Result, Violation

VIOLATIONS_SHOWN = 20
"""The limit per run. The first violation usually explains the rest, and `--json` lists them all."""
COUNTS_PER_LINE = 5
COUNTS_WIDTH = 71
"""The width of a line of counters, so that it fits in 80 columns with its heading."""


def violation_line(violation: Violation) -> str:
    """Format a violation in a line: "no-resurrection at 12.3 s at n3: n4 was failed ..."."""
    where = f" at {violation.node}" if violation.node else ""
    return escape(f"{violation.checker} at {violation.at:.3f} s{where}: {violation.text}")


def print_result(result: Result) -> None:
    """Print one run, and the command that replays it."""
    speed = f", {result.virtual_s / result.wall_s:,.0f} times real time" if result.wall_s else ""
    sealed = ", sealed" if result.encode else ""
    rows = [
        ("run", f"{result.scenario}, {result.nodes} nodes, seed {result.seed}, profile {result.profile}{sealed}"),
        ("detected", _describe_detections(result)),
        ("digest", result.digest),
        ("virtual", f"{result.virtual_s:,.1f} s in {format_duration(result.wall_s)}{speed}"),
        ("events", f"{result.events:,}"),
    ]
    heading = "counts"
    for line in _count_lines(result.counts):
        rows.append((heading, line))
        heading = ""
    for line in align(rows):
        click.echo(line)
    print_violations(result)
    click.echo(f"replay: {local_command(result.command)}")


def _describe_detections(result: Result) -> str:
    """Return how long the nodes took to declare dead members failed."""
    times = [detection.after_s for detection in result.detections]
    if not times:
        return "no death of a member"
    members = len({detection.subject for detection in result.detections})
    spread = f"first after {min(times):.1f} s, median {median(times):.1f} s, last {max(times):.1f} s"
    return f"{members} dead member{'' if members == 1 else 's'}: {spread}"


def print_violations(result: Result) -> None:
    """Print the violations, or say that there were none."""
    if not result.violations:
        click.secho("no violations", fg="green")
        return
    count = len(result.violations)
    click.secho(f"{count} violation{'' if count == 1 else 's'}:", fg="red")
    for violation in result.violations[:VIOLATIONS_SHOWN]:
        print_text(f"  {violation_line(violation)}")
    if count > VIOLATIONS_SHOWN:
        click.echo(f"  and {count - VIOLATIONS_SHOWN} more")


def _count_lines(counts: dict[str, int]) -> Iterable[str]:
    line: list[str] = []
    for name, count in counts.items():
        if not count:
            continue
        shown = f"{name} {count:,}"
        if len(line) == COUNTS_PER_LINE or len(", ".join([*line, shown])) > COUNTS_WIDTH:
            yield ", ".join(line)
            line = []
        line.append(shown)
    if line:
        yield ", ".join(line)


def print_object(value: object) -> None:
    """Print one object as one line of JSON."""
    click.echo(msgspec.json.encode(value))
