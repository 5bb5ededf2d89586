"""The `members` command."""

import re
import time
from typing import Any

import click

from shoal.cli.completion import complete_members
from shoal.cli.output import NO_REASON, UNKNOWN, format_duration, print_json, print_table, print_text, read_time
from shoal.cli.parameter import TagParam
from shoal.cli.session import Session, agent_command
from shoal.client.members import MEMBERS_PATH, MemberProtocol, MemberRow, read_members
from shoal.client.response import expect
from shoal.protocol.escape import escape
from shoal.protocol.status import Status


@click.command()
@click.option("--status", "statuses", type=click.Choice([status.value for status in Status]), multiple=True,
              help="Show only members with this status. Repeatable.")  # fmt: skip
@click.option("--name", "pattern", metavar="REGEX", shell_complete=complete_members,
              help="Show only members whose entire name matches REGEX.")  # fmt: skip
@click.option(
    "--tag",
    "tags",
    metavar="K=V",
    type=TagParam(),
    multiple=True,
    help="Show only members with this tag. Repeat to require several tags.",
)
@click.option("--detailed", is_flag=True, help="Also show ID, incarnation, versions, region and datacenter.")
@agent_command
def members(
    session: Session, statuses: tuple[str, ...], pattern: str | None, tags: tuple[tuple[str, str], ...], detailed: bool
) -> None:
    """List the cluster's members, as seen by this agent. An asterisk marks the agent itself.

    \b
    Examples:
      shoal members
      shoal members --status failed --status left
      shoal members --name 'web-.*' --tag role=web --detailed
      shoal members --json | jq -r '.[].address'
    """
    name = _compile(pattern)
    wanted = dict(tags)
    response = session.client.get(MEMBERS_PATH)
    is_object = isinstance(response, dict)
    received = expect(response, list[dict[str, Any]], "a list of members", "members" if is_object else "")
    if is_object and response.get("partial"):
        _warn_partial(response)
    found = [
        (raw, row)
        for raw, row in zip(received, read_members(received), strict=True)
        if (not statuses or row.status in statuses)
        and (name is None or name.fullmatch(row.name))
        and wanted.items() <= row.tags.items()
    ]
    if session.as_json:
        print_json([raw for raw, _ in found])
        return
    rows = sorted((row for _, row in found), key=_natural_order)
    now = time.time()
    if detailed:
        _print_detailed(rows, now)
    else:
        headings = ("Name", "Address", "Status", "Since", "RTT", "Tags")
        _print_members(headings, [_cells(row, now) for row in rows], rows)


def _warn_partial(response: dict[str, Any]) -> None:
    state = "is isolated from" if response.get("isolated") else "is not in sync with"
    print_text(f"shoal: the agent {state} its cluster: members that are failed or missing may be running", err=True)
    if missing := expect(response, dict[str, str], "the missing members", "missing"):
        print_text(f"shoal: missing: {escape(', '.join(sorted(missing.values())))}", err=True)


def _print_members(headings: tuple[str, ...], cells: list[list[str]], rows: list[MemberRow]) -> None:
    """Print the table, with extra columns if any member is in maintenance or restarting."""
    if any(row.maintenance for row in rows):
        headings = (*headings, "Maintenance")
        for line, row in zip(cells, rows, strict=True):
            line.append((row.maintenance.reason or NO_REASON) if row.maintenance else "")
    if any(row.restarting_until for row in rows):
        headings = (*headings, "Note")
        for line, row in zip(cells, rows, strict=True):
            until = read_time(row.restarting_until or "")
            line.append("" if until is None else f"restarting, {format_duration(max(0.0, until - time.time()))} left")
    print_table(headings, cells)


def _natural_order(row: MemberRow) -> tuple[list[tuple[int, str]], str]:
    """Return a sort key that puts n2 before n10."""
    words = (word.lstrip("0") if word.isdecimal() else word for word in re.split(r"(\d+)", row.name))
    return [(len(word) if word.isdecimal() else -1, word) for word in words], row.id


def _cells(row: MemberRow, now: float) -> list[str]:
    return [
        f"{row.name} *" if row.is_local else row.name,
        row.address,
        row.status,
        _age(row.changed_at, now),
        UNKNOWN if row.rtt_s is None else format_duration(row.rtt_s),
        ",".join(f"{key}={value}" for key, value in sorted(row.tags.items())),
    ]


def _print_detailed(rows: list[MemberRow], now: float) -> None:
    versions = ("Incarnation", "Version", "Protocol")
    headings = ("Name", "Id", "Address", "Status", "Since", "RTT", *versions, "Region", "DC", "Tags")
    cells = []
    for row in rows:
        name, *shown, tags = _cells(row, now)
        more = (str(row.incarnation), row.version, _show_protocol(row.protocol), row.region, row.datacenter)
        cells.append([name, row.id, *shown, *more, tags])
    _print_members(headings, cells, rows)


def _show_protocol(protocol: MemberProtocol | None) -> str:
    """Return the version in use, followed by the highest supported one if that differs."""
    if protocol is None:
        return "-"
    return str(protocol.current) + (f" (up to {protocol.max})" if protocol.max != protocol.current else "")


def _age(changed_at: str, now: float) -> str:
    at = read_time(changed_at)
    return UNKNOWN if at is None else format_duration(max(0.0, now - at))


def _compile(pattern: str | None) -> re.Pattern[str] | None:
    try:
        return re.compile(pattern) if pattern else None
    except (re.error, OverflowError, ValueError) as error:
        raise click.BadParameter(
            f"{pattern!r} is not a valid regular expression: {error}", param_hint="--name"
        ) from None
