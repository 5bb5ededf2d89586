"""The `--datacenter` filter and the DC column of listings. Datacenter names are case-insensitive, as in DNS."""

from collections.abc import Collection, Iterable, Sequence

import click

from shoal.protocol.datacenter_names import distinct_datacenters
from shoal.protocol.escape import escape

HEADING = "DC"

datacenter_option = click.option("--datacenter", metavar="NAME", default="", help="Show only this datacenter.")


def is_selected(datacenter: str, wanted: str) -> bool:
    """Return whether a datacenter passes the filter, which is empty if the option was not given."""
    return not wanted or datacenter.lower() == wanted.lower()


def are_several(datacenters: Iterable[str]) -> bool:
    """Return whether a listing needs the DC column."""
    return len(set(map(str.lower, datacenters))) > 1


def with_column(cells: Sequence[str], cell: str) -> list[str]:
    """Return a row with a cell in the position of the DC column."""
    return [cells[0], cell, *cells[1:]]


def describe_unknown(wanted: str, known: Collection[str]) -> str:
    """Return a message if the filter names none of the known datacenters, and otherwise an empty string."""
    if not known or any(is_selected(datacenter, wanted) for datacenter in known):
        return ""
    return escape(f"no datacenter is named {wanted!r}: the agent knows {', '.join(distinct_datacenters(known))}")
