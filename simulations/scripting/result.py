"""What a simulation reports: a table of faults, and a page with a timeline."""

from dataclasses import dataclass, field
from os import PathLike
from pathlib import Path

from shoal.simulations.report.document import render_document, write_document
from shoal.simulations.report.wording import count, natural, shorten
from shoal.simulations.scripting.fault import LOOKUP_FIELDS, Fault
from shoal.simulations.scripting.page import lay_out
from shoal.simulations.scripting.timeline import Timeline

HEADINGS = (
    ("", "at"),
    ("", "fault"),
    ("first", "noticed"),
    ("last", "noticed"),
    ("declared", "failed"),
    ("false", "verdicts"),
    ("stale", "lookups"),
    ("failed", "lookups"),
    ("empty", "lookups"),
    ("sent per", "node"),
)
DESCRIPTION_COLUMN = 1
DESCRIPTION_LENGTH_MAX = 40
ONGOING_LEGEND = "+ and 'not yet': the script ended while this was still going on."
UNMEASURED_LEGEND = "n/a: not measured, because there was no healthy service to look up, or no node to ask."
SIGTERM_LEGENDS = {
    True: "SIGTERM was handled: {}. For a program without a handler, pass handles_sigterm=False.",
    False: "SIGTERM was not handled: {}.",
}
NAMES_SHOWN_MAX = 5


@dataclass(frozen=True, slots=True)
class Recording:
    """What the table and the page show besides the figures."""

    script_name: str = "script"
    options: dict[str, str] = field(default_factory=dict)
    duration_s: float = 0.0
    timeline: Timeline = field(default_factory=Timeline)
    assumptions: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Result[T]:
    """The outcome of `simulate`. It prints as a table."""

    seed: int
    """The seed that replays this run."""
    value: T
    """What the script returned."""
    faults: tuple[Fault, ...]
    """One for each step that acted on machines, checks or the network."""
    false_verdicts: int
    """The total, which includes those before the first fault."""
    traffic: float
    """Bytes per second that the average running node sent during the script, without packet headers."""
    outages: dict[str, float] = field(default_factory=dict)
    """For each service that has had a healthy instance, for how long some node returned an error or no instance."""
    notes: tuple[str, ...] = ()
    """What the rows do not show, such as warnings about the file. They are printed below the table."""
    _recording: Recording = field(default_factory=Recording, repr=False)

    def __post_init__(self) -> None:
        """Accept the recording as the sixth positional argument, from callers that omit `outages` and `notes`."""
        sixth: object = self.outages
        if isinstance(sixth, Recording):
            object.__setattr__(self, "_recording", sixth)
            object.__setattr__(self, "outages", {})

    def __str__(self) -> str:
        if not self.faults:
            return "\n".join([self._summary, *self._footnotes])
        rows = [*zip(*HEADINGS, strict=True), *map(_cells, self.faults)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        lines = []
        for row in rows:
            cells = list(map(str.rjust, row, widths, strict=True))
            cells[DESCRIPTION_COLUMN] = row[DESCRIPTION_COLUMN].ljust(widths[DESCRIPTION_COLUMN])
            lines.append("  ".join(cells))
        return "\n".join([self._summary, *lines, *self._footnotes])

    def save_html(self, path: str | PathLike[str]) -> None:
        """Write a self-contained page with the table and a timeline of each machine and service.

        Raises:
            InvalidRequest: if the file cannot be written.
        """
        run = self._recording
        document = render_document(
            "simulations/report/script.html",
            title=f"Simulation: {run.script_name}",
            about=run.options,
            contents={},
            summary=self._summary,
            headings=[" ".join(words).strip() for words in HEADINGS],
            rows=list(map(_cells, self.faults)),
            description_column=DESCRIPTION_COLUMN,
            notes=self._footnotes,
            **lay_out(run.timeline, self.faults, run.duration_s),
        )
        write_document(Path(path), document)

    @property
    def _summary(self) -> str:
        run = self._recording
        setup = f"{count(len(run.timeline.machines), 'machine')}, seed {self.seed}, {run.duration_s:.0f} s simulated"
        traffic = f"{_rate(self.traffic)} sent per node" if run.duration_s else "traffic not measured"
        return f"{setup}: {count(self.false_verdicts, 'false verdict')}, {traffic}"

    @property
    def _footnotes(self) -> list[str]:
        lines = []
        if any(fault.ongoing for fault in self.faults):
            lines.append(ONGOING_LEGEND)
        if any(fault.unmeasured for fault in self.faults):
            lines.append(UNMEASURED_LEGEND)
        for handles_sigterm, legend in SIGTERM_LEGENDS.items():
            if stops := [fault for fault in self.faults if fault.handles_sigterm is handles_sigterm]:
                lines.append(legend.format(_describe_endings(stops)))
        return [*lines, *self._recording.assumptions, *self.notes]


def _describe_endings(stops: list[Fault]) -> str:
    names_by_ending: dict[str, set[str]] = {}
    for stop in stops:
        for name, ending in stop.endings.items():
            names_by_ending.setdefault(ending, set()).add(name)
    return "; ".join(f"{_list_machines(names)} {ending}" for ending, names in sorted(names_by_ending.items()))


def _list_machines(names: set[str]) -> str:
    if len(names) > NAMES_SHOWN_MAX:
        return count(len(names), "machine")
    return ", ".join(sorted(names, key=natural))


def _cells(fault: Fault) -> tuple[str, ...]:
    return (
        _seconds(fault, "at"),
        shorten(fault.description, DESCRIPTION_LENGTH_MAX),
        _seconds(fault, "first_noticed"),
        _seconds(fault, "last_noticed"),
        f"{fault.declared_failed}{'+' if 'declared_failed' in fault.ongoing else ''}",
        str(fault.false_verdicts),
        *(_seconds(fault, name) for name in LOOKUP_FIELDS),
        _rate(fault.traffic),
    )


def _seconds(fault: Fault, name: str) -> str:
    value = getattr(fault, name)
    if name in fault.unmeasured:
        return "n/a"
    if name in fault.ongoing:
        return "not yet" if value is None else f"{value:.1f}+ s"
    return "-" if value is None else f"{value:.1f} s"


def _rate(bytes_per_s: float | None) -> str:
    return "-" if bytes_per_s is None else f"{bytes_per_s / 1000:.1f} kB/s"
