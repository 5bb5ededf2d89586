"""The command that shows the services of the cluster: services."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from time import sleep
from typing import Any, TypeVar

import click
import msgspec

from shoal.node.cli import output
from shoal.node.cli.completion import complete_services
from shoal.node.cli.root import Failure
from shoal.node.cli.service_screen import Headings, Page, ServiceRow, open_screen, print_page
from shoal.node.cli.session import Session, agent_command
from shoal.node.client.error import ClientError, RefusedError, UnreachableError
from shoal.node.client.event_feed import RETRY_PAUSE_MAX_S
from shoal.node.client.exchange import segment
from shoal.protocol.address import format_host_port
from shoal.protocol.escape import escape

SERVICES_PATH = "/v1/cluster/services"
WAIT_S = 30
"""How long an agent delays its answer while nothing changes."""
WATCH_TIMEOUT_S = 45.0
"""A delayed answer may come a sixteenth of the wait later, and may be long."""
CHANGE_PAUSE_S = 0.25
"""Between two requests while the answer keeps changing: a person reads no faster."""
QUIET_PAUSE_S = 1.0
"""After an answer without a change."""
OUTPUT_LENGTH_MAX = 160
"""Characters of a check's output on the line of its instance; --json prints all of it."""
UNAVAILABLE = "CATALOG_UNAVAILABLE"
"""The error code of an agent that is starting or shutting down."""
PARTIAL = "this list may be incomplete: the agent has not synced its catalog with another member"

SERVICE_HEADINGS: Headings = ("Service", "Instances", "Passing", "Warning", "Critical", "Tags")
INSTANCE_HEADINGS: Headings = ("Node", "Address", "Id", "Tags", "Status", "Output")

Answer = TypeVar("Answer", bound=msgspec.Struct)


class ServiceItem(msgspec.Struct, frozen=True):
    """One service in the agent's answer."""

    name: str
    tags: list[str]
    instances: int
    passing: int
    warning: int
    critical: int


class CheckItem(msgspec.Struct, frozen=True):
    """One check of an instance; fields that are not shown are not read."""

    id: str
    status: str
    output: str = ""


class InstanceItem(msgspec.Struct, frozen=True):
    """One instance in the agent's answer."""

    node: str
    node_id: str
    address: str
    port: int
    id: str
    tags: list[str]
    status: str
    checks: list[CheckItem]


class ServiceList(msgspec.Struct, frozen=True):
    """The answer of /v1/cluster/services."""

    index: int
    services: list[ServiceItem]
    partial: bool = False


class InstanceList(msgspec.Struct, frozen=True):
    """The answer of /v1/cluster/services/NAME."""

    index: int
    instances: list[InstanceItem]
    partial: bool = False


@dataclass(frozen=True, slots=True)
class ServiceRequest:
    """A request to the agent, and the function that reads its answer."""

    path: str
    params: tuple[tuple[str, str], ...]
    read: Callable[[Any], Page]


@click.command()
@click.argument("name", metavar="[NAME]", required=False, shell_complete=complete_services)
@click.option("--tag", "tags", metavar="T", multiple=True, help="Filter by tag. Repeat to require several tags.")
@click.option("--passing", is_flag=True, help="Show only passing instances, or services that have one.")
@click.option("--watch", is_flag=True, help="Keep showing changes until you press Ctrl-C.")
@agent_command
def services(session: Session, name: str | None, tags: tuple[str, ...], passing: bool, watch: bool) -> None:
    """List the cluster's services, or the instances of the service NAME.

    An instance's status is the worst status among its own checks and its node's checks.

    On a terminal, --watch redraws the table after each change. In a pipe it prints a line for each changed row, and
    with --json it prints each new list on one line.

    \b
    Examples:
      shoal services
      shoal services web --tag v2 --passing
      shoal services web --watch
      shoal services web --json | jq -r '.[].address'
    """
    if name == "":
        raise click.BadParameter("the service name must not be empty", param_hint="NAME")
    query = _query_services(tags, passing) if name is None else _query_instances(name, tags, passing)
    if watch:
        _watch(session, query)
        return
    page = query.read(session.client.get(query.path, query.params))
    if page.is_partial:
        output.print_text(f"shoal: {PARTIAL}", err=True)
    if session.as_json:
        output.print_json(page.raws)
    if name is not None and not page.rows and not _exists(session, name):
        raise Failure(f"no service is called {name!r}: `shoal services` lists them")
    if not session.as_json:
        print_page(page)


def _exists(session: Session, name: str) -> bool:
    """Return whether a service has any instance, without the filters."""
    query = _query_instances(name, (), passing=False)
    return bool(query.read(session.client.get(query.path, query.params)).rows)


def _query_services(tags: Sequence[str], passing: bool) -> ServiceRequest:
    def read(answer: Any) -> Page:
        listed = _convert(answer, ServiceList)
        kept = [
            (raw, item)
            for raw, item in zip(answer["services"], listed.services, strict=True)
            if set(tags) <= set(item.tags) and (item.passing or not passing)
        ]
        rows = tuple(_service_row(item) for _, item in kept)
        nothing = "no such service is known here" if tags or passing else "no service is known here"
        return Page(listed.index, "services", [raw for raw, _ in kept], SERVICE_HEADINGS, rows, nothing, listed.partial)

    return ServiceRequest(SERVICES_PATH, (), read)


def _query_instances(name: str, tags: Sequence[str], passing: bool) -> ServiceRequest:
    def read(answer: Any) -> Page:
        listed = _convert(answer, InstanceList)
        rows = tuple(_instance_row(item) for item in listed.instances)
        nothing = f"no {'such ' if tags or passing else ''}instance of {escape(name)} is known here"
        return Page(listed.index, "instances", answer["instances"], INSTANCE_HEADINGS, rows, nothing, listed.partial)

    wanted = tuple(("tag", tag) for tag in tags) + ((("passing", "true"),) if passing else ())
    return ServiceRequest(f"{SERVICES_PATH}/{segment(name)}", wanted, read)


def _convert(answer: Any, kind: type[Answer]) -> Answer:
    try:
        return msgspec.convert(answer, kind)
    except msgspec.ValidationError as error:
        raise ClientError(f"the answer is not a list of services ({error}): is it an agent?") from None


def _service_row(item: ServiceItem) -> ServiceRow:
    counts = [str(item.instances), str(item.passing), str(item.warning), str(item.critical)]
    nouns = ("instance" if item.instances == 1 else "instances", "passing", "warning", "critical")
    words = [f"{count} {noun}" for count, noun in zip(counts, nouns, strict=True)]
    tags = ",".join(item.tags)
    return ServiceRow.of(item.name, (item.name, *counts, tags), (item.name, *words, tags))


def _instance_row(item: InstanceItem) -> ServiceRow:
    cells = (
        item.node,
        _join_address(item.address, item.port),
        item.id,
        ",".join(item.tags),
        item.status,
        _worst_output(item),
    )
    return ServiceRow.of(f"{item.node_id} {item.id}", cells, cells)


def _join_address(host: str, port: int) -> str:
    """Return where a service listens; port 0 means that it registered none."""
    return format_host_port(host, port) if port else host


def _worst_output(item: InstanceItem) -> str:
    """Return on one line the output of the worst check, and how many others do not pass."""
    failing = [check for check in item.checks if check.status != "passing"]
    if not failing:
        return ""
    worst = next((check for check in failing if check.status == item.status), failing[0])
    text = f"{worst.id}: {' '.join(worst.output.split()) or worst.status}"
    if len(text) > OUTPUT_LENGTH_MAX:
        text = f"{text[:OUTPUT_LENGTH_MAX]}..."
    return text if len(failing) == 1 else f"{text} (and {len(failing) - 1} more)"


def _watch(session: Session, query: ServiceRequest) -> None:
    """Show each new answer until interrupted, and reconnect for ever after a first answer.

    Raises:
        ClientError: no first answer, or one that no agent gives.
    """
    shown_index: int | None = None
    pause_s = QUIET_PAUSE_S
    screen = open_screen(as_json=session.as_json)
    is_held = False  # the first answer, and the first of an agent that may have been started again, comes at once
    try:
        while True:
            try:
                page = _fetch(session, query, shown_index if is_held else None)
            except (UnreachableError, RefusedError) as error:
                may_retry = error.code == UNAVAILABLE if isinstance(error, RefusedError) else shown_index is not None
                if not may_retry:
                    raise
                screen.warn(f"{error}; trying again in {pause_s:g} s")
                sleep(pause_s)
                is_held, pause_s = False, min(2 * pause_s, RETRY_PAUSE_MAX_S)
                continue
            is_news = page.index != shown_index
            if is_news:
                screen.show(page)
                if page.is_partial:
                    screen.warn(PARTIAL)
            is_held, shown_index, pause_s = True, page.index, QUIET_PAUSE_S
            sleep(CHANGE_PAUSE_S if is_news else QUIET_PAUSE_S)
    finally:
        screen.close()


def _fetch(session: Session, query: ServiceRequest, index: int | None) -> Page:
    """Make one request; with an index the agent delays its answer until there is a change after it."""
    if index is None:
        return query.read(session.client.get(query.path, query.params))
    params = (*query.params, ("index", str(index)), ("wait", f"{WAIT_S}s"))
    return query.read(session.client.call("GET", query.path, params, timeout_s=WATCH_TIMEOUT_S).json())
