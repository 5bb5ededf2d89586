"""The timeline's rows, tooltips and size limits."""

import re
from dataclasses import replace

from shoal.simulations.report.document import render_document
from shoal.simulations.report.time_axis import gather_times
from shoal.simulations.report.timeline import FAULTS_MAX, ROWS_MAX, TITLE_LINES_MAX, lay_out_timeline
from shoal.simulations.result import Moment, NodeTraffic, Result
from tests.simulations.report.invented import invent_long_partition, invent_result


def draw(run: Result) -> str:
    """Draw a run's timeline on its own axis."""
    return render_document("simulations/report/timeline.html", timeline=lay_out_timeline(run, gather_times(run)))


def count_marks(drawn: str, shape: str) -> int:
    """Count the marks of a shape, without the one in the legend."""
    return drawn.count(f'<use href="#mark-{shape}" x=')


def rows(drawn: str) -> list[str]:
    """Return the row labels from top to bottom."""
    return re.findall(r'<text class="row"[^>]*>([^<]*)<title>', drawn)


def test_timeline_has_a_row_per_node_in_order() -> None:
    """Nodes without events also get a row, and n2 comes before n10."""
    run = invent_result("crash", 1, 12)
    quiet = replace(run, traffic=(*run.traffic, NodeTraffic("n12", 5, 0)))
    assert rows(draw(quiet)) == [f"n{index}" for index in range(13)]


def test_timeline_marks_have_tooltips() -> None:
    """A tooltip shows the time, observer, change, member and reason."""
    run = replace(
        invent_result("crash", 1), timeline=(Moment(12.3456, "n1", "member-failed", "own timer ran out", "n7"),)
    )
    assert "<title>12.346 s at n1, member-failed n7: own timer ran out</title>" in draw(run)


def test_timeline_merges_overlapping_marks() -> None:
    """A hundred changes at one moment are one mark, which names the first and counts the others."""
    joins = tuple(Moment(1.0, "n0", "member-join", "", f"m{number}") for number in range(100))
    drawn = draw(replace(invent_result("crash", 1), timeline=joins))
    assert count_marks(drawn, "join") == 1
    assert f"and {100 - TITLE_LINES_MAX} more here" in drawn


def test_timeline_lists_faults_with_their_numbers() -> None:
    """Each fault has a flag; those of one kind at one moment share a line of the list."""
    timeline = (
        Moment(1.0, "n0", "member-join", "", "n1"),
        Moment(20.0, "n1", "fault", "crash"),
        Moment(20.0, "n2", "fault", "crash"),
        Moment(30.0, "", "fault", "cut both halves"),
    )
    drawn = draw(replace(invent_result("crash", 1), timeline=timeline))
    assert count_marks(drawn, "fault") == 3
    table = drawn[drawn.index("Faults</h3>") :]
    assert re.findall(r"<tr><td class=\"number\">([^<]*)</td>", table) == ["1\u20132", "3"]
    assert "n1, n2" in table
    assert "network" in table


def test_timeline_of_a_large_cluster_keeps_the_nodes_with_faults() -> None:
    nodes = ROWS_MAX + 20
    busy = [Moment(at / 10, f"n{at % nodes}", "member-suspect", "", "n1") for at in range(10 * nodes)]
    last = f"n{nodes + 5}"
    run = replace(
        invent_result("crash", 1), timeline=(*busy, Moment(5.0, last, "fault", "crash")), traffic=(), violations=()
    )
    drawn = draw(run)
    assert len(rows(drawn)) == ROWS_MAX
    assert last in rows(drawn)
    assert "21 further nodes with fewer changes not drawn." in drawn


def test_timeline_bounds_its_flags() -> None:
    """A link that flaps for hours has the first flags drawn, and the others counted."""
    flaps = tuple(Moment(float(at), "", "fault", f"flap {at}") for at in range(FAULTS_MAX + 30))
    drawn = draw(replace(invent_result("crash", 1), timeline=flaps))
    assert count_marks(drawn, "fault") == FAULTS_MAX
    assert "30 further faults not drawn." in drawn


def test_timeline_describes_its_collapsed_periods() -> None:
    assert "Idle time is collapsed and hatched" in draw(invent_long_partition())


def test_timeline_shows_violations() -> None:
    """A violation is marked at its node and time."""
    drawn = draw(invent_result("crash", 1, violations=2))
    assert count_marks(drawn, "violation") == 2
    assert "no healthy member is removed: n3 held n1 failed" in drawn
