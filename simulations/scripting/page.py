"""Lays out a `Timeline` for the result's page. Positions are percentages of its width."""

from collections.abc import Mapping, Sequence
from typing import Any

from shoal.simulations.report.time_axis import STEPS_S, TICKS_WANTED
from shoal.simulations.report.wording import clock, natural
from shoal.simulations.scripting.fault import Fault
from shoal.simulations.scripting.timeline import Lane, Timeline, Track

SPAN_MIN_S = 1.0
MARK_WIDTH = 4.0
"""Faults that are closer together share a label."""


def lay_out(timeline: Timeline, faults: Sequence[Fault], duration_s: float) -> dict[str, Any]:
    """Return the values from which the template draws the timeline."""
    span_s = max(duration_s, SPAN_MIN_S)

    def percent(seconds: float) -> float:
        return round(100 * seconds / span_s, 3)

    def bars(track: Track) -> list[dict[str, Any]]:
        return [
            {"left": percent(began), "width": percent(ended - began), "state": state, "began": began, "ended": ended}
            for began, ended, state in track.spans(duration_s)
        ]

    def rows(lanes: Mapping[str, Lane]) -> list[dict[str, Any]]:
        names = sorted(lanes, key=lambda name: (_is_uneventful(lanes[name]), natural(name)))
        return [{"name": name, "truth": bars(lanes[name].truth), "told": bars(lanes[name].told)} for name in names]

    marks: list[dict[str, Any]] = []
    for number, fault in enumerate(faults, 1):
        if not marks or percent(fault.at) - marks[-1]["left"] >= MARK_WIDTH:
            marks.append({"left": percent(fault.at), "numbers": [], "descriptions": []})
        marks[-1]["numbers"].append(number)
        marks[-1]["descriptions"].append(fault.description)
    step_s = next((step for step in STEPS_S if span_s / step <= TICKS_WANTED), span_s)
    tick_times = [number * step_s for number in range(int(span_s / step_s) + 1)]
    return {
        "groups": {"Services": rows(timeline.services), "Machines": rows(timeline.machines)},
        "ticks": [(percent(at), clock(at)) for at in tick_times],
        "lines": [percent(fault.at) for fault in faults],
        "marks": marks,
    }


def _is_uneventful(lane: Lane) -> bool:
    return all(state.style == "good" for _, state in lane.truth.changes)
