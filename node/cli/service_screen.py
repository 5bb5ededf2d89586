"""Showing services: a coloured table for a person, aligned text for a pipe, and either one again at each change."""

import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Self

import click

from shoal.node.cli import output
from shoal.node.cli.output import build_table
from shoal.protocol.escape import escape

if TYPE_CHECKING:
    from rich.console import RenderableType

STYLES = {"passing": "green", "warning": "yellow", "critical": "red"}
"""Of a status, and of the count of a status."""

Headings = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ServiceRow:
    """One row: its key, its cells in a table, and its line in a log."""

    key: str
    cells: tuple[str, ...]
    line: str

    @classmethod
    def of(cls, key: str, cells: Sequence[str], words: Sequence[str]) -> Self:
        """Return a row of text from an agent, escaped so that nothing in it moves a terminal's cursor."""
        shown = tuple(map(escape, cells))
        return cls(key, shown, "  ".join(escape(word) for word in words if word))


@dataclass(frozen=True, slots=True)
class Page:
    """One answer: as received, and in rows."""

    index: int
    noun: str
    """What the rows are, in the plural, as in the agent's answer."""
    raws: list[Any]
    headings: Headings
    rows: tuple[ServiceRow, ...]
    nothing: str
    """The sentence printed if there is no row."""
    is_partial: bool = False
    """Whether the agent served its local view, because no other member has answered it."""


class ServiceScreen:
    """Shows answers as they come. This one is for programs: each answer is one line of JSON."""

    def show(self, page: Page) -> None:
        """Show the newest answer: here the rows that passed the filters, as received."""
        output.print_json_line({"index": page.index, page.noun: page.raws})

    def warn(self, sentence: str) -> None:
        """Show an error."""
        output.print_text(f"shoal: {escape(sentence)}", err=True)

    def close(self) -> None:
        """Stop, and leave the last answer on the screen."""


class ServiceLines(ServiceScreen):
    """For pipes and log files: a line for each row that is new, changed or gone."""

    def __init__(self) -> None:
        self._shown: dict[str, ServiceRow] = {}
        self._is_empty = False

    def show(self, page: Page) -> None:
        """Print what differs from before."""
        rows = {row.key: row for row in page.rows}
        for row in page.rows:
            if self._shown.get(row.key) != row:
                self._print(row.line)
        for key, row in self._shown.items():
            if key not in rows:
                self._print(f"{row.line}  gone")
        if not rows and not self._is_empty:
            self._print(page.nothing)
        self._shown, self._is_empty = rows, not rows

    def _print(self, line: str) -> None:
        click.echo(f"{time.strftime('%H:%M:%S')}  {line}")


class LiveServices(ServiceScreen):
    """For a person: one table, redrawn in place."""

    def __init__(self) -> None:
        from rich.console import Console
        from rich.live import Live

        self._console = Console(highlight=False)
        self._live = Live(console=self._console, auto_refresh=False)
        self._live.start()

    def show(self, page: Page) -> None:
        """Draw the table, and below it the time."""
        from rich.console import Group
        from rich.text import Text

        body = _lay_out(page, self._console.width) if page.rows else Text(page.nothing)
        note = Text(f"\n{time.strftime('%H:%M:%S')}  Press Ctrl-C to stop", style="dim")
        self._live.update(Group(body, note), refresh=True)

    def warn(self, sentence: str) -> None:
        """Print above the table."""
        from rich.text import Text

        self._console.print(Text(f"shoal: {escape(sentence)}"))

    def close(self) -> None:
        """Stop drawing."""
        self._live.stop()


def open_screen(*, as_json: bool) -> ServiceScreen:
    """Return the screen for standard output."""
    if as_json:
        return ServiceScreen()
    return LiveServices() if output.is_terminal() else ServiceLines()


def print_page(page: Page) -> None:
    """Print an answer once."""
    if not page.rows:
        output.print_text(f"shoal: {page.nothing}", err=True)
    elif output.is_terminal():
        from rich.console import Console

        console = Console(highlight=False)
        console.print(_lay_out(page, console.width))
    else:
        for line in output.align([page.headings, *(row.cells for row in page.rows)]):
            click.echo(line)


def _lay_out(page: Page, width: int) -> "RenderableType":
    from rich.text import Text

    rows = [
        [Text(cell, style=_style(heading, cell)) for heading, cell in zip(page.headings, row.cells, strict=True)]
        for row in page.rows
    ]
    return build_table(page.headings, rows, width)


def _style(heading: str, cell: str) -> str:
    if heading == "Status":
        return STYLES.get(cell, "")
    return STYLES.get(heading.lower(), "") if cell != "0" else ""
