"""The display of `shoal up`: a live table on a terminal, and one line per change in a pipe."""

import re
import shutil
from collections.abc import Sequence

import click
lazy from rich.cells import cell_len

from shoal.cli.output import LiveTable, fold, is_terminal, print_table, print_timed
from shoal.protocol.escape import escape
from shoal.up.cluster import ClusterScreen
from shoal.up.watch import ClusterRow

HEADINGS = ("Name", "Id", "Gossip", "HTTP", "Process", "Seen as", "Awareness")
LINE_WIDTHS = (4, 26, 15, 15, 7, 11, 0)
"""Fixed column widths for a pipe, where the headings are printed before IDs and ports are known."""
WIDE = 106
"""The terminal width needed to show IDs."""
FRAME_HEIGHT = 3
"""Lines besides rows and hints: the headings, a blank line and the cursor's line."""
ROWS_MIN = 8
"""This many rows are shown even if some hints then have to go."""
HINTS_KEPT = 2
"""The first hints say how to stop the cluster and how to reach it, so they stay on a short terminal."""
SHELL_PIECE = re.compile(r"""(?P<quoted>'[^']*')|"[^"]*"|.""")
"""The parts of a command as `quote_word` writes it. Only one in single quotes is split further."""


class ClusterLines(ClusterScreen):
    """For pipes and log files: prints a line whenever a row changes, and each hint once."""

    def __init__(self) -> None:
        self._shown: dict[str, tuple[str, ...]] = {}
        self._hinted: set[str] = set()

    def show(self, rows: Sequence[ClusterRow], hints: Sequence[str]) -> None:
        if rows and not self._shown:
            click.echo(f"Time      {_pad(HEADINGS)}")
        for row in rows:
            cells = tuple(map(escape, _cells(row)))
            if self._shown.get(row.id or row.name) != cells:
                self._shown[row.id or row.name] = cells
                self.print_line(_pad((*cells[:-1], f"awareness {cells[-1]}")))
        for hint in hints:
            if hint not in self._hinted:
                self._hinted.add(hint)
                click.echo(hint)

    def print_line(self, message: str) -> None:
        print_timed(message)


class LiveCluster(LiveTable, ClusterScreen):
    """For a terminal: a table that is redrawn in place."""

    def show(self, rows: Sequence[ClusterRow], hints: Sequence[str]) -> None:
        width, height = self.console.size
        lines = fit_hints(hints, width, height - FRAME_HEIGHT - min(len(rows), ROWS_MIN))
        shown, note = choose_rows(rows, max(ROWS_MIN, height - len(lines) - FRAME_HEIGHT))
        self.draw(*table_cells(shown, width), [*note, "", *lines])


class FinalTable(ClusterScreen):
    """For `--once`: prints nothing but the table of the converged cluster."""

    def show_converged(self, rows: Sequence[ClusterRow]) -> None:
        print_table(*table_cells(rows, shutil.get_terminal_size().columns if is_terminal() else WIDE))


def open_screen(*, is_silent: bool) -> ClusterScreen:
    """Choose the screen that suits standard output."""
    if is_silent:
        return FinalTable()
    return LiveCluster() if is_terminal() else ClusterLines()


def fit_hints(hints: Sequence[str], width: int, height: int) -> list[str]:
    """Return the lines of the hints that fit on a terminal.

    Whole hints are dropped, the earlier ones first. The terminal would cut off the end, where the restart command is.
    """
    blocks = [[part for line in hint.split("\n") for part in _fit_line(line, width)] for hint in hints]
    while len(blocks) > HINTS_KEPT + 1 and sum(map(len, blocks)) > height:
        del blocks[HINTS_KEPT]
    return [line for block in blocks for line in block]


def _fit_line(line: str, width: int) -> list[str]:
    """Wrap a line of a hint. An indented line is a command, and is continued with backslashes."""
    if not line.startswith(" "):
        return fold(line, width)
    if cell_len(line) <= width:
        return [line]
    lines = [""]
    for found in SHELL_PIECE.finditer(line.removesuffix("\\")):
        quote = "'" if found["quoted"] else ""
        for index, piece in enumerate(found[0][1:-1] or [""] if quote else [found[0]]):
            # Within single quotes a backslash is literal, so each line closes its own. Nothing can be indented either.
            start = lines[-1].removesuffix(quote) if index else lines[-1] + quote
            if cell_len(start + piece + quote) < width:
                lines[-1] = start + piece + quote
            else:
                lines[-1] += "\\"
                lines.append(quote + piece + quote)
    if line.endswith("\\"):
        lines[-1] += "\\"
    return lines


def choose_rows(rows: Sequence[ClusterRow], count_max: int) -> tuple[Sequence[ClusterRow], list[str]]:
    """Return at most `count_max` rows, unhealthy nodes first, and a line that summarizes the rest."""
    if len(rows) <= count_max:
        return rows, []
    ordered = sorted(rows, key=lambda row: not row.is_troubled)
    shown = ordered[: count_max - 1]
    rest = ordered[count_max - 1 :]
    if troubled := sum(row.is_troubled for row in rest):
        state = f"{troubled} of them unhealthy"
    else:
        state = "all healthy" if all(row.is_healthy for row in rest) else "still starting"
    return shown, [f"and {len(rest)} more, {state}"]


def table_cells(rows: Sequence[ClusterRow], width: int) -> tuple[Sequence[str], Sequence[Sequence[str]]]:
    """Return the headings and the cells, without the IDs if the terminal is too narrow for them."""
    lines = [line if width >= WIDE else (line[0], *line[2:]) for line in (HEADINGS, *map(_cells, rows))]
    return lines[0], lines[1:]


def _cells(row: ClusterRow) -> tuple[str, ...]:
    awareness = "-" if row.awareness is None else f"{row.awareness}: {'degraded' if row.awareness else 'ok'}"
    http = row.http.removeprefix("http://")
    return row.name, row.id or "-", row.gossip or "-", http or "-", row.process, row.seen, awareness


def _pad(cells: Sequence[str]) -> str:
    return "  ".join(cell.ljust(width) for cell, width in zip(cells, LINE_WIDTHS, strict=True))
