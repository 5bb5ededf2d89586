"""Command output: colored tables on a terminal, aligned text in a pipe, and JSON."""

import codecs
import io
import os
import re
import sys
import time
from collections.abc import Iterable, Sequence
from typing import Any
lazy from shutil import get_terminal_size  # shutil loads three compression libraries

import click
lazy import msgspec
lazy from rich.console import Console, Group, RenderableType
lazy from rich.live import Live
lazy from rich.table import Table
lazy from rich.text import Text

from shoal.node.clock import HOUR_S, MINUTE_S
from shoal.node.process.shell import COMMAND
from shoal.protocol.escape import escape, escape_json, escape_json_to_ascii
from shoal.protocol.license.utc_time import DAY_S, SECOND_MS, parse_utc

STATUS_STYLES = {
    "alive": "green",
    "suspect": "yellow",
    "failed": "red",
    "left": "bright_black",
    "reaped": "bright_black",
    "passing": "green",
    "warning": "yellow",
    "critical": "red",
    "maintenance": "blue",
}

SECONDS_MAX = 253_402_300_800
"""The year 10000. Larger times and durations are shown as unknown."""
UNKNOWN = "-"
NO_REASON = "no reason given"
PIECE = re.compile(rf"[^ `]*{COMMAND.pattern}[^ ]*|[^ ]+")
"""Text that is never wrapped: a word, or a command in backticks with its adjacent punctuation."""
HANGING = 2
"""The indent of continuation lines."""
GAP = 2
"""The space between table columns."""
WRAPPED_WIDTH_MIN = 12
"""A narrower column would wrap into too many lines."""

json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")


def escape_unencodable_output() -> None:
    r"""Print a character that the locale's encoding lacks as an escape, such as `\u2713`, instead of failing."""
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.errors == "strict":
        sys.stdout.reconfigure(errors="backslashreplace")


def _output_encoding() -> str:
    return codecs.lookup(getattr(sys.stdout, "encoding", None) or "utf-8").name


def _as_printed(text: str) -> str:
    """Return a text with those escapes, which a table has to count in the width of a column."""
    if text.isascii():
        return text
    encoding = _output_encoding()
    return text.encode(encoding, "backslashreplace").decode(encoding)


def is_terminal() -> bool:
    """Return whether standard output is a terminal that supports color."""
    return sys.stdout.isatty() and os.environ.get("TERM") != "dumb"


def print_text(text: str, hanging: int = HANGING, *, err: bool = False) -> None:
    """Print a line that is already escaped, wrapping it on a terminal."""
    stream = sys.stderr if err else sys.stdout
    lines = [text]
    if stream.isatty():
        lines = fold(text, get_terminal_size().columns, hanging)
    for line in lines:
        click.echo(line, err=err)


def fold(text: str, width: int, hanging: int = HANGING) -> list[str]:
    """Wrap a line at spaces, ignoring color codes. A word wider than `width` stays whole, so that it can be copied."""
    if len(click.unstyle(text)) <= width:
        return [text]
    indent = len(text) - len(text.lstrip(" "))
    lines = []
    line = " " * indent
    at = indent
    for found in PIECE.finditer(text, indent):
        gap = text[at : found.start()]
        piece = found.group()
        at = found.end()
        if line.strip() and len(click.unstyle(line + gap + piece)) > width:
            lines.append(line)
            line = " " * (indent + hanging)
            gap = ""
        line += gap + piece
    return [*lines, line]


def print_json(value: Any) -> None:
    """Print a value as indented JSON."""
    _print_json_document(msgspec.json.format(msgspec.json.encode(value), indent=2))


def print_json_line(value: Any) -> None:
    """Print a value as one line of JSON, and flush it."""
    _print_json_document(msgspec.json.encode(value))
    sys.stdout.flush()


def _print_json_document(document: bytes) -> None:
    text = escape_json(document.decode())
    if _output_encoding() != "utf-8":  # ASCII suits both a reader that follows the locale and one that expects UTF-8
        text = escape_json_to_ascii(text)
    click.echo(text)


def print_table(headings: Sequence[str], rows: Sequence[Sequence[str]]) -> None:
    """Print a table, escaping its cells."""
    if is_terminal():
        console = Console(highlight=False)
        console.print(build_table(headings, rows, console.width))
    else:
        for line in align([headings, *([escape(cell) for cell in row] for row in rows)]):
            click.echo(line)


def print_timed(line: str) -> None:
    """Print a line, already escaped, after the current time."""
    click.echo(f"{time.strftime('%H:%M:%S')}  {line}")


def print_pairs(pairs: Iterable[tuple[str, str]], indent: str = "") -> None:
    """Print names and values in two columns."""
    rows = [(f"{indent}{escape(name)}", escape(value)) for name, value in pairs]
    value_at = max((len(name) for name, _ in rows), default=0) + 2
    for line in align(rows):
        print_text(line, value_at - len(indent))


def align(rows: Sequence[Sequence[str]]) -> list[str]:
    """Pad each column to its widest cell."""
    rows = [[_as_printed(cell) for cell in row] for row in rows]
    widths = [max((len(row[column]) for row in rows), default=0) for column in range(len(rows[0]) if rows else 0)]
    return ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows]


def paint_status(status: str) -> str:
    """Escape and color a status. Click strips the color if standard output is not a terminal."""
    style = STATUS_STYLES.get(status.split(" ", maxsplit=1)[0])
    shown = escape(status)
    return click.style(shown, fg=style) if style else shown


def format_payload(payload: bytes) -> str:
    r"""Show any bytes on one line: as escaped text if they are UTF-8, and otherwise with `\xNN` for all but ASCII."""
    try:
        return escape(payload.decode())
    except UnicodeDecodeError:
        return payload.decode("latin-1").encode("unicode_escape").decode()


def format_duration(seconds: float) -> str:
    """Format a duration in a single unit, such as 350 us, 3.2 s or 2 h. Invalid values become "-"."""
    if not 0 <= seconds < SECONDS_MAX:  # NaN too
        return UNKNOWN
    if seconds < 0.001:
        return f"{seconds * 1e6:.0f} us"
    if seconds < 1:
        return f"{seconds * 1e3:.3g} ms"
    if seconds < MINUTE_S:
        return f"{seconds:.3g} s"
    if seconds < HOUR_S:
        return f"{seconds / MINUTE_S:.0f} min"
    return f"{seconds / HOUR_S:.0f} h" if seconds < DAY_S else f"{seconds / DAY_S:.0f} d"


def read_time(value: object) -> float | None:
    """Parse a timestamp in a response as Unix seconds, or return None if it is invalid."""
    try:
        return parse_utc(value) / SECOND_MS if isinstance(value, str) else None
    except ValueError:
        return None


def format_time(value: object) -> str:
    """Format a timestamp in local time, omitting today's date. Invalid values become "-"."""
    at = read_time(value)
    if at is None:
        return UNKNOWN
    moment = time.localtime(at)
    clock = f"{time.strftime('%H:%M:%S', moment)}.{round(at % 1 * SECOND_MS):03d}"
    today = time.localtime()
    is_today = (moment.tm_year, moment.tm_yday) == (today.tm_year, today.tm_yday)
    return clock if is_today else f"{time.strftime('%Y-%m-%d', moment)} {clock}"


# --- tables on a terminal -------------------------------------------------------------------------


class LiveTable:
    """A table on a terminal that is redrawn in place."""

    def __init__(self) -> None:
        self.console = Console(highlight=False)
        self._live = Live(console=self.console, auto_refresh=False)
        self._live.start()

    def draw(
        self, headings: Sequence[str], rows: Sequence[Sequence[str]], footer: Iterable[str], empty: str = ""
    ) -> None:
        """Replace the table and the lines below it. `empty` is shown in place of a table without rows."""
        body = Text(empty) if empty and not rows else build_table(headings, rows, self.console.width)
        self._live.update(Group(body, *(Text(line, style="dim", overflow="fold") for line in footer)), refresh=True)

    def print_line(self, message: str) -> None:
        """Print a message above the table."""
        self.console.print(message, markup=False, emoji=False)

    def close(self) -> None:
        """Stop redrawing, and leave the table on the screen."""
        self._live.stop()


def build_table(headings: Sequence[str], cells: Sequence[Sequence[str]], width: int) -> RenderableType:
    """Escape, color and lay out a table for a terminal of `width` columns.

    Prose and lists wrap, but names, IDs and addresses never do, so that they can be copied. If the columns do not fit
    side by side, each row becomes a block with one "heading  value" line per cell.
    """
    rows = [
        [Text(_as_printed(escape(cell)), _style(name, cell)) for name, cell in zip(headings, row, strict=True)]
        for row in cells
    ]
    table = Table(box=None, header_style="bold", pad_edge=False, padding=(0, GAP, 0, 0))
    width_needed = GAP * (len(headings) - 1)
    for index, heading in enumerate(headings):
        column = [row[index] for row in rows]
        longest = max((len(heading), *(cell.cell_len for cell in column)))
        wraps = any(_can_wrap(cell.plain) for cell in column)
        width_min = min(longest, WRAPPED_WIDTH_MIN) if wraps else longest
        table.add_column(heading, overflow="fold", no_wrap=not wraps, min_width=width_min)
        width_needed += width_min
    if width_needed > width:
        return _build_blocks(headings, rows)
    for row in rows:
        table.add_row(*row)
    return table


def _build_blocks(headings: Sequence[str], rows: Sequence[Sequence[Text]]) -> RenderableType:
    """Lay out each row as "heading  value" lines, with an empty line between rows."""
    label_width = max(map(len, headings), default=0) + GAP
    lines: list[Text] = []
    for row in rows:
        if lines:
            lines.append(Text())
        for heading, cell in zip(headings, row, strict=True):
            label = (heading.ljust(label_width), "bold")
            lines.append(Text.assemble(label, cell, overflow="fold"))
    return Group(*lines)


def _style(heading: str, cell: str) -> str:
    """Return the color of a status that is not disputed, or of a nonzero count under a heading such as "Critical"."""
    if heading in ("Status", "Seen as"):
        return "" if ", " in cell else STATUS_STYLES.get(cell.partition(" ")[0], "")
    return "" if cell == "0" else STATUS_STYLES.get(heading.lower(), "")


def _can_wrap(text: str) -> bool:
    """Return whether a cell is prose or a list, and not a single word."""
    return "," in text or " " in text.removesuffix(" *")  # the asterisk marks the local member
