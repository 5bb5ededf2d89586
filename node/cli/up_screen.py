"""The screen of `shoal up`: a live table on a terminal, a line for each change elsewhere."""

import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from shoal.node.cli.output import STATUS_STYLES, align, build_table, is_terminal
from shoal.node.up.cluster import ClusterScreen
from shoal.node.up.watch import ClusterRow
from shoal.protocol.escape import escape

if TYPE_CHECKING:
    from rich.console import RenderableType

HEADINGS = ("Name", "Id", "Gossip", "HTTP", "Process", "Seen as", "Awareness")
SEEN_COLUMN = HEADINGS.index("Seen as")
ID_COLUMN = HEADINGS.index("Id")
LINE_WIDTHS = (4, 26, 15, 15, 7, 11, 0)
"""Of the columns in a pipe, whose headings come before ids and ports are known: an id, loopback with a port, a pid."""
WIDE = 106
"""Columns of a terminal on which the ids fit without folding."""
FRAME_HEIGHT = 3
"""Lines around rows and hints: the headings, a blank one, and the cursor's."""
ROWS_MIN = 8
"""Rows shown on a low terminal, whatever hints there are."""


class ClusterLines(ClusterScreen):
    """For pipes and log files: a line for each node that changed, each hint once."""

    def __init__(self) -> None:
        self._shown: dict[str, tuple[str, ...]] = {}
        self._hinted: set[str] = set()

    def show(self, rows: Sequence[ClusterRow], hints: Sequence[str]) -> None:
        """Print what differs from before; before the first row, the headings."""
        if rows and not self._shown:
            click.echo(f"Time      {_pad(HEADINGS)}")
        for row in rows:
            cells = _cells(row)
            if self._shown.get(row.id or row.name) != cells:
                self._shown[row.id or row.name] = cells
                self.print_line(_pad((*cells[:-1], f"awareness {cells[-1]}")))
        for hint in hints:
            if hint not in self._hinted:
                self._hinted.add(hint)
                click.echo(hint)

    def print_line(self, message: str) -> None:
        """Print a line with the time."""
        click.echo(f"{time.strftime('%H:%M:%S')}  {message}")


class LiveCluster(ClusterScreen):
    """For a person: one table, redrawn in place."""

    def __init__(self) -> None:
        from rich.console import Console
        from rich.live import Live

        self._console = Console(highlight=False)
        self._live = Live(console=self._console, auto_refresh=False)
        self._live.start()

    def show(self, rows: Sequence[ClusterRow], hints: Sequence[str]) -> None:
        """Draw the table and the hints below it."""
        from rich.console import Group
        from rich.text import Text

        width, height = self._console.size
        hints = [line for hint in hints for line in hint.split("\n")]
        shown, note = choose_rows(rows, max(ROWS_MIN, height - len(hints) - FRAME_HEIGHT))
        lines = [Text(line, style="dim", overflow="fold") for line in (*note, "", *hints)]
        self._live.update(Group(build_cluster_table(shown, width), *lines), refresh=True)

    def print_line(self, message: str) -> None:
        """Print a line above the table."""
        from rich.text import Text

        self._console.print(Text(message))

    def close(self) -> None:
        """Stop drawing."""
        self._live.stop()


class FinalTable(ClusterScreen):
    """For `--once`: prints nothing but the table of the converged cluster."""

    def show_converged(self, rows: Sequence[ClusterRow]) -> None:
        print_once(rows)


def open_screen(*, is_silent: bool) -> ClusterScreen:
    """Return the screen for standard output."""
    if is_silent:
        return FinalTable()
    return LiveCluster() if is_terminal() else ClusterLines()


def choose_rows(rows: Sequence[ClusterRow], count_max: int) -> tuple[Sequence[ClusterRow], list[str]]:
    """Return the rows that fit a terminal, those with trouble first, and a line about the others."""
    if len(rows) <= count_max:
        return rows, []
    ordered = sorted(rows, key=lambda row: row.is_well)
    shown, rest = ordered[: count_max - 1], ordered[count_max - 1 :]
    troubled = sum(1 for row in rest if not row.is_well)
    return shown, [f"and {len(rest)} more, " + (f"{troubled} of them unhealthy" if troubled else "all healthy")]


def print_once(rows: Sequence[ClusterRow]) -> None:
    """Print the table once."""
    if is_terminal():
        from rich.console import Console

        console = Console(highlight=False)
        console.print(build_cluster_table(rows, console.width))
        return
    for line in align([HEADINGS, *map(_cells, rows)]):
        click.echo(line)


def _cells(row: ClusterRow) -> tuple[str, ...]:
    cells = (
        row.name,
        row.id or "-",
        row.gossip or "-",
        row.http.removeprefix("http://") or "-",
        row.process,
        row.seen,
        _explain_awareness(row.awareness),
    )
    return tuple(map(escape, cells))


def _pad(cells: Sequence[str]) -> str:
    return "  ".join(cell.ljust(width) for cell, width in zip(cells, LINE_WIDTHS, strict=True))


def _explain_awareness(awareness: int | None) -> str:
    if awareness is None:
        return "-"
    return f"{awareness}: degraded" if awareness else "0: ok"


def build_cluster_table(rows: Sequence[ClusterRow], width: int) -> "RenderableType":
    """Lay out the nodes' rows on a terminal of `width` columns, without their ids where these do not fit."""
    from rich.text import Text

    columns = [column for column in range(len(HEADINGS)) if column != ID_COLUMN or width >= WIDE]
    laid_out = []
    for row in rows:
        styles = [""] * len(HEADINGS)
        styles[SEEN_COLUMN] = "" if ", " in row.seen else STATUS_STYLES.get(row.seen.split(" ", maxsplit=1)[0], "")
        cells = _cells(row)
        laid_out.append([Text(cells[column], style=styles[column]) for column in columns])
    return build_table([HEADINGS[column] for column in columns], laid_out, width)
