"""What a simulation reports: a table of faults, and a page with a timeline."""

from dataclasses import dataclass, field
from os import PathLike
from pathlib import Path
from typing import Generic, TypeVar

from shoal.simulations.report.document import render_document, write_document
from shoal.simulations.report.time_axis import gather_times
from shoal.simulations.report.timeline import lay_out_timeline
from shoal.simulations.report.wording import count, shorten
from shoal.simulations.result import Result as Recording

T = TypeVar("T")

HEADINGS = (
    ("", "at"),
    ("", "fault"),
    ("first", "noticed"),
    ("last", "noticed"),
    ("declared", "failed"),
    ("false", "verdicts"),
    ("stale", "lookups"),
    ("failed", "lookups"),
    ("sent per", "node"),
)
DESCRIPTION_COLUMN = 1
DESCRIPTION_LENGTH_MAX = 40


@dataclass(frozen=True, slots=True)
class Fault:
    """The effects of one step of a script, such as a crash or a heal. Times are in simulated seconds.

    A machine is *reachable* from another if it runs, is not paused, and can exchange packets with it, directly or
    through a third. Packet loss leaves it reachable.
    """

    at: float
    """When it happened, counted from the start of the script."""
    description: str
    """What happened, such as "crash a1"."""
    first_noticed: float | None
    """How long until some node listed an affected machine as failed, left or alive again. None if none did."""
    last_noticed: float | None
    """How long until every node had, for every affected machine. None if the fault or the script ended first."""
    declared_failed: int
    """How many machines were declared failed, by any node."""
    false_verdicts: int
    """How often a node declared a machine failed that had been reachable since the node began to suspect it."""
    stale_lookups: float
    """For how long some node's lookups listed an unreachable instance, or omitted a healthy one that it could reach."""
    failed_lookups: float
    """For how long some node's lookups of a registered service returned an error, or waited for its first sync."""
    traffic: float | None
    """Bytes per second that the average running node sent until the next step. None if that came very soon."""


@dataclass(frozen=True, slots=True)
class Result(Generic[T]):
    """The outcome of `simulate`. It prints as a table."""

    seed: int
    """The seed that replays this run."""
    value: T
    """What the script returned."""
    faults: tuple[Fault, ...]
    """One for each step that acted on machines or the network."""
    false_verdicts: int
    """The total, which includes those before the first fault."""
    traffic: float
    """Bytes per second that the average running node sent during the script, without packet headers."""
    _recording: Recording = field(repr=False)

    def __str__(self) -> str:
        if not self.faults:
            return self._summary
        rows = [*zip(*HEADINGS, strict=True), *map(_cells, self.faults)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        lines = []
        for row in rows:
            cells = list(map(str.rjust, row, widths))
            cells[DESCRIPTION_COLUMN] = row[DESCRIPTION_COLUMN].ljust(widths[DESCRIPTION_COLUMN])
            lines.append("  ".join(cells))
        return "\n".join([self._summary, *lines])

    def save_html(self, path: str | PathLike[str]) -> None:
        """Write a self-contained page with the table and a timeline of what each node saw.

        Raises:
            InvalidRequest: if the file cannot be written.
        """
        run = self._recording
        document = render_document(
            "simulations/report/script.html",
            title=f"Simulation: {run.scenario}",
            about=run.options,
            contents={},
            summary=self._summary,
            headings=[" ".join(words).strip() for words in HEADINGS],
            rows=list(map(_cells, self.faults)),
            description_column=DESCRIPTION_COLUMN,
            timeline=lay_out_timeline(run, gather_times(run)) if run.timeline else None,
            changes_left=run.events - len(run.timeline),
        )
        write_document(Path(path), document)

    @property
    def _summary(self) -> str:
        run = self._recording
        setup = f"{count(run.nodes, 'machine')}, seed {self.seed}, {run.virtual_s:.0f} s simulated"
        return f"{setup}: {count(self.false_verdicts, 'false verdict')}, {_rate(self.traffic)} sent per node"


def _cells(fault: Fault) -> tuple[str, ...]:
    return (
        _seconds(fault.at),
        shorten(fault.description, DESCRIPTION_LENGTH_MAX),
        _seconds(fault.first_noticed),
        _seconds(fault.last_noticed),
        str(fault.declared_failed),
        str(fault.false_verdicts),
        _seconds(fault.stale_lookups),
        _seconds(fault.failed_lookups),
        _rate(fault.traffic),
    )


def _seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.1f} s"


def _rate(bytes_per_s: float | None) -> str:
    return "-" if bytes_per_s is None else f"{bytes_per_s / 1000:.1f} kB/s"
