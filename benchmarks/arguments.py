"""Command-line options and parameter types shared by several benchmarks."""

from math import nan
from typing import Any

import click

DAY_S = 86_400.0

json_option = click.option("--json", "as_json", is_flag=True, help="Print the results as JSON.")
tiny_option = click.option(
    "--tiny", "is_tiny", is_flag=True, help="Run a quick smoke test; the figures are meaningless."
)


class Seconds(click.ParamType[float]):
    """A positive duration in seconds."""

    name = "seconds"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        try:
            seconds = float(value)
        except ValueError:
            seconds = nan
        if not 0 < seconds <= DAY_S:
            self.fail(f"{value!r} is not a number of seconds above 0 and at most {DAY_S:,.0f}", param, ctx)
        return seconds


class NodeCounts(click.ParamType[tuple[int, ...]]):
    """Cluster sizes such as 5,20, sorted and deduplicated."""

    name = "counts"

    def __init__(self, least: int, most: int) -> None:
        self._least, self._most = least, most

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> tuple[int, ...]:
        parts = value.split(",")
        if not all(part.isdecimal() and part.isascii() for part in parts):
            self.fail(f"{value!r} is not a list of numbers such as 5,20", param, ctx)
        counts = sorted({int(part) for part in parts})
        if counts[0] < self._least or counts[-1] > self._most:
            self.fail(f"{value!r}: a cluster must have {self._least} to {self._most:,} nodes", param, ctx)
        return tuple(counts)
