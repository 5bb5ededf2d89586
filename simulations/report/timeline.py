"""Lay out one run for timeline.html: rows, flags and marks, with their positions and tooltips."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from typing import ClassVar, NamedTuple

from shoal.simulations.report.time_axis import TimeAxis, lay_out_time
from shoal.simulations.report.wording import count, moment, natural, shorten
from shoal.simulations.result import Moment, Result, Violation

ROWS_MAX = 60
"""In a larger cluster, nodes with faults get a row first, then those with the most changes."""
FAULTS_MAX = 150
"""The limit on fault flags. A flapping link can produce one every few seconds for hours."""
VIOLATIONS_MAX = 50
SPOT_WIDTH = 3.0
"""Marks with the same shape and row that are closer than this merge into one, whose tooltip lists them."""
SPOTS_MAX = 1_500
"""The limit on marks, about a megabyte with tooltips. The merge distance grows until the marks fit."""
TITLE_LINES_MAX = 8
TITLE_CHARS_MAX = 600
"""Limits on the events in one tooltip, and on its length. Further events are only counted."""
TEXT_CHARS_MAX = 200
NAME_CHARS_MAX = 18
ROW_HEIGHT = 26
TOP = 46
"""Leaves space for the times, which are repeated here because the bottom of a large cluster is off the screen."""
NETWORK_Y = TOP - 14
"""The row of the flags that concern the whole network."""
RIGHT = 968
CHAR_WIDTH = 7.2
FLAG_SPACE = 20.0
"""The minimum distance to the next flag that leaves space for a number."""


class Look(NamedTuple):
    """The style of one kind of event."""

    shape: str
    """A `mark-...` of timeline.html."""
    shown: str
    level: float = 0
    """The offset from the row's center. Recoveries go above and failures below, so that they do not overlap."""


OTHER = Look("other", "other change")
LOOKS = {
    "member-join": Look("join", "join", -6.5),
    "member-alive": Look("alive", "alive again", -6.5),
    "member-restart": Look("restart", "restart", -6.5),
    "": OTHER,
    "member-suspect": Look("suspect", "suspect"),
    "member-leave": Look("left", "left", 6.5),
    "member-failed": Look("failed", "failed", 6.5),
}
"""Styles by kind of change, in drawing order, with the most important on top."""


class Mark(NamedTuple):
    """A shape with its position, tooltip and label."""

    shape: str
    x: float
    y: float
    text: str
    label: str = ""


class Fault(NamedTuple):
    """An entry in the fault list: all simultaneous faults of one kind."""

    numbers: str
    at: float
    nodes: list[str]
    """None if the fault affects the whole network."""
    text: str


@dataclass(frozen=True, slots=True)
class Timeline:
    """The layout of one run."""

    label: str
    """For screen readers."""
    axis: TimeAxis
    rows: dict[str, int]
    """The middle of each node's row."""
    left: int
    bottom: int
    flags: list[Mark]
    marks: list[Mark]
    legend: list[tuple[Look, int]]
    """How often each style is used."""
    faults: list[Fault]
    nodes_left: int
    faults_left: int
    top: ClassVar = TOP
    right: ClassVar = RIGHT
    name_chars_max: ClassVar = NAME_CHARS_MAX


def lay_out_timeline(run: Result, times: Sequence[float]) -> Timeline:
    """Lay out a run's non-empty timeline. The axis is not collapsed around `times`."""
    names = _gather_names(run)
    rows = _choose_rows(run, names)
    shown = [each for each in run.timeline if each.node in rows or (not each.node and each.kind == "fault")]
    faults = sorted((each for each in shown if each.kind == "fault"), key=lambda fault: fault.at)[:FAULTS_MAX]
    changes = [each for each in shown if each.kind != "fault"]
    violations = run.violations[:VIOLATIONS_MAX]
    seen = Counter(_find_look(change.kind) for change in changes)
    name_length = max(len(shorten(name, NAME_CHARS_MAX)) for name in (*rows, "network"))
    left = round(name_length * CHAR_WIDTH + 18)
    axis = lay_out_time(times, max(run.virtual_s, *times), left, RIGHT)
    return Timeline(
        label=f"Timeline of {run.scenario}, seed {run.seed}: {count(len(rows), 'node')}, "
        f"{count(len(faults), 'fault')}, {count(len(changes), 'change')}. The faults are listed below it.",
        axis=axis,
        rows=rows,
        left=left,
        bottom=TOP + len(rows) * ROW_HEIGHT,
        flags=list(_mark_faults(faults, rows, axis)),
        marks=[*_mark_changes(changes, rows, axis), *_mark_violations(violations, rows, axis)],
        legend=[
            *((look, seen[look]) for look in LOOKS.values()),
            (Look("fault", "fault"), len(faults)),
            (Look("violation", "violation"), len(violations)),
        ],
        faults=list(_list_faults(faults)),
        nodes_left=len(names) - len(rows),
        faults_left=sum(each.kind == "fault" for each in run.timeline) - len(faults),
    )


def _gather_names(run: Result) -> list[str]:
    seen = {each.node for part in (run.timeline, run.traffic, run.violations) for each in part}
    return sorted(seen - {""}, key=natural)


def _choose_rows(run: Result, names: Sequence[str]) -> dict[str, int]:
    """Return the middle of the row of each node that is drawn."""
    faults = {each.node for each in run.timeline if each.kind == "fault"}
    changes = Counter(each.node for each in run.timeline if each.kind != "fault")
    busiest = sorted(names, key=lambda name: (name not in faults, -changes[name]))[:ROWS_MAX]
    return {name: TOP + row * ROW_HEIGHT + ROW_HEIGHT // 2 for row, name in enumerate(sorted(busiest, key=natural))}


def _find_look(kind: str) -> Look:
    return LOOKS.get(kind, OTHER)


# --- faults -------------------------------------------------------------------------------------


def _mark_faults(faults: Sequence[Moment], rows: dict[str, int], axis: TimeAxis) -> Iterator[Mark]:
    numbers = _number_flags(faults, axis)
    for number, fault in enumerate(faults, 1):
        place = f"at {fault.node}" if fault.node else "in the network"
        text = f"fault {number}, {moment(fault.at)} {place}: {shorten(fault.text, TEXT_CHARS_MAX)}"
        x, y = round(axis.place(fault.at), 1), rows.get(fault.node, NETWORK_Y)
        yield Mark("fault", x, y, text, numbers.get(number, ""))


def _number_flags(faults: Sequence[Moment], axis: TimeAxis) -> dict[int, str]:
    """Return each flag's label. If flags are too close together, the last one carries all their numbers."""
    texts: dict[int, str] = {}
    last: dict[str, tuple[int, int, float]] = {}
    for number, fault in enumerate(faults, 1):
        x = axis.place(fault.at)
        first, before, before_x = last.get(fault.node, (number, number, x))
        if x - before_x < FLAG_SPACE:
            texts.pop(before, None)
        else:
            first = number
        texts[number] = _span(first, number)
        last[fault.node] = (first, number, x)
    return texts


def _list_faults(faults: Sequence[Moment]) -> Iterator[Fault]:
    for (at, text), group in groupby(enumerate(faults, 1), key=lambda pair: (pair[1].at, pair[1].text)):
        alike = list(group)
        nodes = [shorten(fault.node, NAME_CHARS_MAX) for _, fault in alike if fault.node]
        yield Fault(_span(alike[0][0], alike[-1][0]), at, nodes, text)


def _span(first: int, last: int) -> str:
    return f"{first}" if first == last else f"{first}\u2013{last}"


# --- changes and violations ---------------------------------------------------------------------


def _mark_changes(changes: Sequence[Moment], rows: dict[str, int], axis: TimeAxis) -> Iterator[Mark]:
    """Mark changes with at most SPOTS_MAX marks, in the order they are to be drawn."""
    width = SPOT_WIDTH
    while len(spots := _gather_spots(changes, axis, width)) > SPOTS_MAX and width < axis.width:
        width *= 2
    order = list(LOOKS.values())
    for (look, node, _), moments in sorted(spots.items(), key=lambda spot: order.index(spot[0][0]))[:SPOTS_MAX]:
        text = shorten("\n".join(_describe(each) for each in moments[:TITLE_LINES_MAX]), TITLE_CHARS_MAX)
        more = len(moments) - TITLE_LINES_MAX
        rest = f"\nand {more:,} more here" if more > 0 else ""
        yield Mark(look.shape, round(axis.place(moments[0].at), 1), rows[node] + look.level, text + rest)


def _gather_spots(changes: Sequence[Moment], axis: TimeAxis, width: float) -> dict[tuple[Look, str, int], list[Moment]]:
    """Group the changes that share a style and a position in a node's row."""
    spots: dict[tuple[Look, str, int], list[Moment]] = {}
    for change in changes:
        spots.setdefault((_find_look(change.kind), change.node, int(axis.place(change.at) // width)), []).append(change)
    return spots


def _describe(change: Moment) -> str:
    about = f" {change.subject}" if change.subject else ""
    text = f": {shorten(change.text, TEXT_CHARS_MAX)}" if change.text else ""
    return f"{moment(change.at)} at {change.node}, {change.kind}{about}{text}"


def _mark_violations(violations: Sequence[Violation], rows: dict[str, int], axis: TimeAxis) -> Iterator[Mark]:
    for wrong in violations:
        text = f"violation, {moment(wrong.at)}, {wrong.checker}: {shorten(wrong.text, TEXT_CHARS_MAX)}"
        yield Mark("violation", round(axis.place(wrong.at), 1), rows.get(wrong.node, NETWORK_Y), text)
