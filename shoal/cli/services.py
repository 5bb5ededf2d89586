"""The `services` command."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from time import sleep, strftime
from typing import Any, NamedTuple

import click

from shoal.api.answers.services import InstanceAnswer, ServiceCountsAnswer, ServicesAnswer
from shoal.cli import output
from shoal.cli.completion import complete_services
from shoal.cli.datacenter import HEADING, are_several, datacenter_option, describe_unknown, is_selected, with_column
from shoal.cli.lazy_group import LIST_WORDS
from shoal.cli.registration import deregister, heartbeat, register, retire
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command
from shoal.client.error import RefusedError, UnreachableError
from shoal.client.event_feed import RETRY_PAUSE_MAX_S
from shoal.protocol.address import format_host_port
from shoal.protocol.bounded import back_off
from shoal.protocol.escape import escape, truncate

WAIT_S = 30
"""The duration of each blocking query."""
CHANGE_PAUSE_S = 0.25
"""Limits the refresh rate while the list keeps changing."""
QUIET_PAUSE_S = 1.0
"""The pause after a response without changes."""
OUTPUT_LENGTH_MAX = 160
"""Longer check output is truncated, except with --json."""
UNAVAILABLE = "CATALOG_UNAVAILABLE"
"""The error code of an agent that is starting or shutting down."""
PARTIAL = "this list may be incomplete: the agent has not synced its catalog, or is cut off from its cluster"

SERVICE_HEADINGS = ("Service", "Instances", "Passing", "Warning", "Critical", "Tags")
INSTANCE_HEADINGS = ("Node", "Address", "Id", "Tags", "Status", "Output")


class Row(NamedTuple):
    """A service or instance, as the cells of a table and as the words of a line in a pipe."""

    key: str
    cells: Sequence[str]
    words: Sequence[str]

    def in_datacenter(self, name: str) -> Row:
        """Return the row with the DC column. Its key is unchanged."""
        return Row(self.key, with_column(self.cells, name), with_column(self.words, name))


class Filters(NamedTuple):
    """The options that narrow a listing."""

    tags: Sequence[str] = ()
    passing: bool = False
    datacenter: str = ""

    def accepts(self, item: ServiceCountsAnswer) -> bool:
        """Return whether a service has the required tags and health."""
        if self.passing and not item["passing"]:
            return False
        return set(self.tags) <= set(item["tags"])


@dataclass(frozen=True, slots=True)
class Listing:
    """One response after filtering, both as JSON and as rows."""

    index: int
    noun: str
    items: Sequence[object]
    headings: Sequence[str]
    rows: list[Row]
    empty: str
    """The message to show if there are no rows."""
    is_partial: bool
    losses: Sequence[str] = ()


Fetch = Callable[[int | None], Listing]
"""Makes a request. With an index, the agent blocks until something has changed since."""


class ServicesGroup(click.Group):
    """A command with an optional argument that also has subcommands.

    A service may have the name of a subcommand. That word therefore selects the subcommand only if it comes with an
    argument or option that the listing does not accept, or with --help.
    """

    allow_extra_args = False
    allow_interspersed_args = True

    def make_context(
        self, info_name: str | None, args: list[str], parent: click.Context | None = None, **extra: Any
    ) -> click.Context:
        name, has_more = self._peek(args, parent)
        if name not in (*self.commands, *LIST_WORDS) or not has_more:
            return super().make_context(info_name, args, parent, **extra)
        position = next(index for index in range(len(args)) if self._peek(args[: index + 1], parent)[0] == name)
        args = args[:position] + args[position + 1 :]
        if name in LIST_WORDS:
            return super().make_context(info_name, args, parent, **extra)
        own = click.Context(self, parent, info_name)
        own.command = click.Command(self.name)  # keeps [NAME] out of the subcommand's usage line
        return self.commands[name].make_context(name, args, own, **extra)

    def _peek(self, args: list[str], parent: click.Context | None) -> tuple[str, bool]:
        """Return the first argument, and whether the command line has more than a listing would."""
        ctx = click.Context(self, parent, resilient_parsing=True, ignore_unknown_options=True)
        values, rest, _ = self.make_parser(ctx).parse_args(list(args))
        name = values.get("name")
        help_option = self.get_help_option(ctx)
        wants_help = help_option is not None and values.get(help_option.name or "") is True
        return name if isinstance(name, str) else "", bool(rest) or wants_help

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return click.Command.parse_args(self, ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        return click.Command.invoke(self, ctx)


@click.group(
    cls=ServicesGroup,
    commands=[register, deregister, retire, heartbeat],
    invoke_without_command=True,
    subcommand_metavar="",
)
@click.argument("name", metavar="[NAME]", required=False, shell_complete=complete_services)
@click.option("--tag", "tags", metavar="T", multiple=True, help="Filter by tag. Repeat to require several tags.")
@click.option("--passing", is_flag=True, help="Show only passing instances, or services that have one.")
@datacenter_option
@click.option("--watch", is_flag=True, help="Keep showing changes until you press Ctrl-C.")
@agent_command
def services(
    session: Session, name: str | None, tags: tuple[str, ...], passing: bool, datacenter: str, watch: bool
) -> None:
    """List the cluster's services, or the instances of the service NAME.

    An instance's status is the worst status among its own checks and its node's checks, or maintenance. The
    name of a subcommand on its own is the name of a service, so `shoal services register` lists a service's instances.
    `shoal services list` and `shoal services ls` list all services, unless a service has that name.

    If the cluster has several datacenters, a service has one row for each datacenter in which it has instances.

    On a terminal, --watch redraws the table after each change. In a pipe it prints a line for each changed row, and
    with --json it prints each new list on one line.

    \b
    Examples:
      shoal services
      shoal services --datacenter dc2
      shoal services web --tag v2 --passing
      shoal services web --watch
      shoal services web --json | jq -r '.[].address'
    """
    if name == "":
        raise click.BadParameter("the service name must not be empty", param_hint="NAME")
    if name in LIST_WORDS and not _is_registered(session, name, retries=watch):
        name = None
    filters = Filters(tags, passing, datacenter)
    fetch: Fetch = partial(_fetch_services, session, filters)
    if name is not None:
        fetch = partial(_fetch_instances, session, name, filters)
    if watch:
        _watch(fetch, as_json=session.as_json)
        return
    listing = fetch(None)
    if listing.is_partial:
        _warn(f"shoal: {PARTIAL}")
    if session.as_json:
        output.print_json(listing.items)
    if name is not None and not listing.rows and not _is_registered(session, name):
        lost = _describe_losses(session.client.services(), name)
        raise Failure(" ".join(lost) or f"no service is named {name!r}: `shoal services` lists them")
    if session.as_json:
        return
    if listing.rows:
        output.print_table(listing.headings, [row.cells for row in listing.rows])
    else:
        _warn(f"shoal: {listing.empty}")
    for summary in listing.losses:
        _warn(f"shoal: {escape(summary)}")


def _describe_losses(listed: ServicesAnswer, name: str = "") -> list[str]:
    """Return a sentence for each lost or missing service, or for those with one name. They have no instances."""
    registered = {service["name"].lower() for service in listed["services"]}
    lost = (one for one in listed["problems"] if one["lost_at"] is not None or one["name"] not in registered)
    return [one["summary"] for one in lost if name.lower() in ("", one["name"])]


def _is_registered(session: Session, name: str, *, retries: bool = False) -> bool:
    """Return whether a service has any instance. With `retries`, wait for an agent that is still starting."""
    fetch = partial(_fetch_instances, session, name, Filters())
    return bool((next(_follow(fetch, _warn)) if retries else fetch(None)).rows)


def _warn(message: str) -> None:
    output.print_text(message, err=True)


def _fetch_services(session: Session, filters: Filters, index: int | None) -> Listing:
    listed = session.client.services(index, timeout=WAIT_S)
    datacenters = listed["datacenters"]
    own_datacenter = datacenters[0]
    kept: list[tuple[str, ServiceCountsAnswer]] = []
    for service in listed["services"]:
        for part in service.get("by_datacenter") or [service]:
            datacenter = part.get("datacenter", own_datacenter)
            if is_selected(datacenter, filters.datacenter) and filters.accepts(part):
                kept.append((datacenter, part))

    has_maintenance = any(part["maintenance"] for _, part in kept)
    headings: Sequence[str] = (*SERVICE_HEADINGS, "Maintenance") if has_maintenance else SERVICE_HEADINGS
    rows = [_service_row(part, datacenter, has_maintenance) for datacenter, part in kept]
    if are_several(datacenters):
        headings = with_column(headings, HEADING)
        rows = [row.in_datacenter(datacenter) for row, (datacenter, _) in zip(rows, kept, strict=True)]

    # Unlike the table, the JSON always has one entry per service.
    items = [part for _, part in kept] if filters.datacenter else list(filter(filters.accepts, listed["services"]))
    empty = "no services match" if any(filters) else "no services are registered"
    empty = describe_unknown(filters.datacenter, datacenters) or empty
    losses = [] if any(filters) else _describe_losses(listed)
    return Listing(listed["index"], "services", items, headings, rows, empty, listed.get("partial", False), losses)


def _fetch_instances(session: Session, name: str, filters: Filters, index: int | None) -> Listing:
    listed = session.client.instances(name, tags=filters.tags, passing=filters.passing, index=index, timeout=WAIT_S)
    datacenters = listed["datacenters"]
    found = [item for item in listed["instances"] if is_selected(item["datacenter"], filters.datacenter)]

    headings: Sequence[str] = INSTANCE_HEADINGS
    rows = [_instance_row(item) for item in found]
    if are_several(datacenters):
        headings = with_column(headings, HEADING)
        rows = [row.in_datacenter(item["datacenter"]) for row, item in zip(rows, found, strict=True)]

    empty = f"no instances of {escape(name)} {'match' if any(filters) else 'are registered'}"
    return Listing(listed["index"], "instances", found, headings, rows, empty, listed.get("partial", False))


def _service_row(item: ServiceCountsAnswer, datacenter: str, has_maintenance: bool) -> Row:
    maintenance = item["maintenance"]
    counts = [str(item["instances"]), str(item["passing"]), str(item["warning"]), str(item["critical"] - maintenance)]
    nouns = ("instance" if item["instances"] == 1 else "instances", "passing", "warning", "critical")
    words = [f"{count} {noun}" for count, noun in zip(counts, nouns, strict=True)]
    tags = ",".join(item["tags"])
    cells = [item["name"], *counts, tags]
    reasons = f" ({_shorten('; '.join(item['maintenance_reasons']))})" if item["maintenance_reasons"] else ""
    if has_maintenance:
        cells.append(f"{maintenance}{reasons}")
    if maintenance:
        words.append(f"{maintenance} in maintenance{reasons}")
    return Row(f"{datacenter} {item['name']}", cells, (item["name"], *words, tags))


def _instance_row(item: InstanceAnswer) -> Row:
    address = _join_address(item["address"], item["port"])
    status, text = str(item["status"]), _worst_output(item)
    if state := item["maintenance"]:
        status, text = "maintenance", _shorten(f"{state['scope']}: {state['reason'] or output.NO_REASON}")
    cells = (item["node"], address, item["id"], ",".join(item["tags"]), status, text)
    return Row(f"{item['node_id']} {item['id']}", cells, cells)


def _join_address(host: str, port: int) -> str:
    """Format a service's address. Port 0 means that it registered no port."""
    return format_host_port(host, port) if port else host


def _worst_output(item: InstanceAnswer) -> str:
    """Return the worst check's output on one line, with the number of other failing checks."""
    failing = [check for check in item["checks"] if check["status"] != "passing"]
    if not failing:
        return ""
    worst = next((check for check in failing if check["status"] == item["status"]), failing[0])
    text = _shorten(f"{worst['id']}: {' '.join(worst['output'].split()) or worst['status']}")
    return text if len(failing) == 1 else f"{text} (and {len(failing) - 1} more)"


def _shorten(text: str) -> str:
    return truncate(text, OUTPUT_LENGTH_MAX)


def _watch(fetch: Fetch, *, as_json: bool) -> None:
    if as_json:
        for listing in _follow(fetch, _warn):
            output.print_json_line({"index": listing.index, listing.noun: listing.items})
    elif output.is_terminal():
        with closing(output.LiveTable()) as table:
            for listing in _follow(fetch, table.print_line):
                footer = ["", f"{strftime('%H:%M:%S')}  Press Ctrl-C to stop"]
                table.draw(listing.headings, [row.cells for row in listing.rows], footer, listing.empty)
    else:
        _print_changes(_follow(fetch, _warn))


def _print_changes(listings: Iterator[Listing]) -> None:
    """Print a line for each row that is new, changed or gone."""
    before: dict[str, str] = {}
    for number, listing in enumerate(listings):
        now = {row.key: escape("  ".join(filter(None, row.words))) for row in listing.rows}
        lines = [line for key, line in now.items() if before.get(key) != line]
        lines += [f"{line}  gone" for key, line in before.items() if key not in now]
        if not now and (before or number == 0):
            lines.append(listing.empty)
        for line in lines:
            output.print_timed(line)
        before = now


def _follow(fetch: Fetch, warn: Callable[[str], None]) -> Iterator[Listing]:
    """Yield each new listing. Once the agent has responded, connection errors are retried with backoff."""
    index: int | None = None
    pause_s = QUIET_PAUSE_S
    is_connected = False  # after an error the agent may have restarted, so the old index must not be waited on
    while True:
        try:
            listing = fetch(index if is_connected else None)
        except (UnreachableError, RefusedError) as error:
            may_retry = error.code == UNAVAILABLE if isinstance(error, RefusedError) else index is not None
            if not may_retry:
                raise
            warn(f"shoal: {escape(str(error))}; trying again in {pause_s:g} s")
            sleep(pause_s)
            is_connected, pause_s = False, back_off(pause_s, RETRY_PAUSE_MAX_S)
            continue
        has_changed = listing.index != index
        if has_changed:
            yield listing
            if listing.is_partial:
                warn(f"shoal: {PARTIAL}")
        is_connected = True
        index = listing.index
        pause_s = QUIET_PAUSE_S
        sleep(CHANGE_PAUSE_S if has_changed else QUIET_PAUSE_S)
