"""Map times to positions on the timeline, collapsing long idle periods."""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import ceil, floor

from shoal.simulations.report.wording import DAY_S, HOUR_S, MINUTE_S, clock
from shoal.simulations.result import Result

IDLE_SHARE = 0.5
"""An idle period is collapsed if it exceeds this fraction of the displayed time. In a week-long partition, only the
minute at each end is of interest."""
CUTS_MAX = 4
CUT_WIDTH = 34.0
MARGIN_SHARE = 0.06
"""The margin on each side of a collapsed period, as a fraction of the remaining time."""
TICKS_WANTED = 9
TICK_SPACE = 58.0
"""The minimum distance between ticks: an eight-character label plus padding."""
STEPS_S = (
    *(base * scale for scale in (0.001, 0.01, 0.1, 1.0) for base in (1, 2, 5)),
    10, 20, 30, *(minutes * MINUTE_S for minutes in (1, 2, 5, 10, 20, 30)),
    *(hours * HOUR_S for hours in (1, 2, 6, 12)), *(days * DAY_S for days in (1, 2, 7, 30, 365)),
)  # fmt: skip
DRAWN_MIN_S = 1e-9
"""The shortest span drawn to scale. Dividing the page width by a tiny span could overflow a float."""


@dataclass(frozen=True, slots=True)
class Stretch:
    """A time interval and its position on the page."""

    begin: float
    end: float
    left: float
    right: float
    is_cut: bool = False


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """Intervals that are contiguous both in time and on the page."""

    stretches: tuple[Stretch, ...]

    def place(self, at: float) -> float:
        """Return the x coordinate of a time, clamped to the axis."""
        index = max(bisect_right([stretch.begin for stretch in self.stretches], at) - 1, 0)
        stretch = self.stretches[index]
        length = stretch.end - stretch.begin
        share = min(max((at - stretch.begin) / length, 0.0), 1.0) if length > 0 else 0.0
        return stretch.left + (stretch.right - stretch.left) * share

    @property
    def width(self) -> float:
        """Return the length of the axis on the page."""
        return self.stretches[-1].right - self.stretches[0].left

    @property
    def cuts(self) -> list[Stretch]:
        """Return the collapsed intervals."""
        return [stretch for stretch in self.stretches if stretch.is_cut]

    def ticks(self) -> list[tuple[float, str]]:
        """Return the x coordinate and label of each tick, spaced so that labels do not overlap."""
        drawn = [stretch for stretch in self.stretches if not stretch.is_cut]
        total = sum(stretch.end - stretch.begin for stretch in drawn)
        step = next((step for step in STEPS_S if step * TICKS_WANTED >= total), total / TICKS_WANTED)
        ticks: list[tuple[float, str]] = []
        for stretch in drawn:
            for number in range(ceil(stretch.begin / step), floor(stretch.end / step) + 1):
                x = self.place(number * step)
                if not ticks or x - ticks[-1][0] >= TICK_SPACE:
                    ticks.append((x, clock(number * step)))
        return ticks


def gather_times(run: Result) -> list[float]:
    """Return the times of a run's events and view changes."""
    times = [moment.at for moment in run.timeline] + [violation.at for violation in run.violations]
    for before, after in pairwise(run.views):
        if replace(before, at=after.at) != after:
            times.append(after.at)
    return times


def lay_out_time(times: Sequence[float], end: float, left: float, right: float) -> TimeAxis:
    """Map the time from 0 to `end` onto an x range, collapsing long intervals that contain none of `times`."""
    stops = sorted({0.0, *(min(max(at, 0.0), end) for at in times), max(end, 0.0)})
    cuts = _choose_cuts(stops)
    edges = [0.0, *(at for cut in cuts for at in cut), stops[-1]]
    # Sum the visible intervals. Subtracting the cuts from the total could round down and inflate the scale.
    total = sum(until - since for since, until in zip(edges[::2], edges[1::2], strict=True))
    scale = (right - left - CUT_WIDTH * len(cuts)) / total if total >= DRAWN_MIN_S else 0.0
    stretches: list[Stretch] = []
    begin, x = 0.0, left
    for cut_begin, cut_end in cuts:
        stretches.append(Stretch(begin, cut_begin, x, x + (cut_begin - begin) * scale))
        x = stretches[-1].right
        stretches.append(Stretch(cut_begin, cut_end, x, x + CUT_WIDTH, is_cut=True))
        begin, x = cut_end, x + CUT_WIDTH
    stretches.append(Stretch(begin, stops[-1], x, right))
    return TimeAxis(tuple(stretches))


def _choose_cuts(stops: Sequence[float]) -> list[tuple[float, float]]:
    """Choose the intervals to collapse, longest first, and return them in chronological order."""
    drawn = stops[-1]
    chosen: list[tuple[float, float]] = []
    for begin, end in sorted(pairwise(stops), key=lambda gap: gap[0] - gap[1])[:CUTS_MAX]:
        rest = drawn - (end - begin)
        if end - begin <= IDLE_SHARE * drawn or rest < DRAWN_MIN_S:
            break
        margin = MARGIN_SHARE * rest
        chosen.append((begin + margin, end - margin))
        drawn = rest + 2 * margin
    return sorted(chosen)
