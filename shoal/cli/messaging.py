"""`shoal event` and `shoal query`."""

import os
import sys
from collections.abc import Callable, Sequence
from typing import BinaryIO

import click

from shoal.api.native.answers import QueryDoneAnswer
from shoal.cli.output import format_payload, print_json_line, print_text
from shoal.cli.parameter import DurationParam, TagParam
from shoal.cli.root import EXIT_FAILED, Failure
from shoal.cli.session import Session, agent_command
from shoal.protocol.escape import escape

FILE_SIZE_MAX = 64 * 1024
"""No payload is larger. The agent checks the exact limit; this one stops an endless file from being read."""

Tags = tuple[tuple[str, str], ...]


def _addressed(command: Callable[..., None]) -> Callable[..., None]:
    """Add the arguments and options that the two commands share."""
    options = (
        click.argument("name"),
        click.argument("payload", required=False),
        click.option("--file", "source", type=click.File("rb"), metavar="FILE",
                     help="Read the payload from FILE, or from standard input if FILE is -."),
        click.option("--node", "nodes", multiple=True, metavar="NAME",
                     help="Only the member with this exact name. Repeat to add more."),
        click.option("--tag", "tags", multiple=True, type=TagParam(), metavar="KEY=REGEX",
                     help="Only members whose entire tag value matches REGEX. Repeat to require several tags."),
    )  # fmt: skip
    for option in reversed(options):
        command = option(command)
    return command


@click.command()
@_addressed
@click.option("--service", metavar="REGEX", help="Only members with a service whose entire name or ID matches REGEX.")
@click.option("--coalesce", is_flag=True, help="Let members skip this event if a newer one with its name follows soon.")
@agent_command
def event(
    *,
    session: Session,
    name: str,
    payload: str | None,
    source: BinaryIO | None,
    nodes: tuple[str, ...],
    tags: Tags,
    service: str | None,
    coalesce: bool,
) -> None:
    """Fire a user event, which every member delivers unless a filter excludes it.

    The payload can be any bytes, up to 8 KiB. Pass - as PAYLOAD to read it from standard input. The command returns
    once the agent has accepted the event; `shoal monitor` shows it arriving.

    \b
    Examples:
      shoal event deploy v1.4.2
      shoal event reload --tag role=web --tag 'env=prod|staging'
      shoal event config --file settings.json
    """
    content = _read_payload(payload, source)
    fired = session.client.fire(name, content, nodes=nodes, tags=_tag_filter(tags), service=service, coalesce=coalesce)
    session.report(fired, f"fired {fired['name']} with ID {fired['id']}")


@click.command()
@_addressed
@click.option("--timeout", type=DurationParam(), help="Wait at most this long for responses, such as 500ms or 30s.")
@agent_command
def query(
    *,
    session: Session,
    name: str,
    payload: str | None,
    source: BinaryIO | None,
    nodes: tuple[str, ...],
    tags: Tags,
    timeout: float | None,
) -> None:
    """Send a query to the members, and print their responses as they arrive.

    Responses come from event handlers, such as --event-handler 'query:load=uptime' on an agent, and from programs that
    have registered as responders. The command ends as soon as every member has finished, and names those that did not
    respond. Pass - as PAYLOAD to read it from standard input. With --json, each acknowledgment, each response and the
    summary is one line, and payloads are in base64.

    The exit code is 1 if nobody responded, or if a member timed out or does not support queries.

    \b
    Examples:
      shoal query load
      shoal query version --tag role=web --timeout 2s
      shoal query load --json | jq -r '.payload // empty | @base64d'
    """
    content = _read_payload(payload, source)
    with session.client.query(name, content, nodes=nodes, tags=_tag_filter(tags), timeout=timeout) as progress:
        acknowledged = set()
        for item in progress:
            if session.as_json:
                print_json_line(item)
            elif item["event"] == "ack":
                acknowledged.add(item["member"])
            elif item["event"] == "response":
                _print_response(item["member"], item["payload"])
            else:
                _print_summary(item, acknowledged)
            if item["event"] == "done" and (item["unfinished"] or item["unsupported"] or not item["responded"]):
                raise click.exceptions.Exit(EXIT_FAILED)


def _read_payload(argument: str | None, source: BinaryIO | None) -> bytes:
    if source is not None and argument is not None:
        raise click.UsageError("pass either PAYLOAD or --file, not both")
    if argument == "-":
        source = sys.stdin.buffer
    if source is None:
        return os.fsencode(argument or "")
    content = source.read(FILE_SIZE_MAX + 1)
    if len(content) > FILE_SIZE_MAX:
        raise Failure(f"the payload is too large (the limit is {FILE_SIZE_MAX >> 10} KiB)")
    return content


def _tag_filter(tags: Tags) -> dict[str, str]:
    if len(dict(tags)) < len(tags):
        raise click.BadParameter("duplicate key: use KEY='a|b' to accept several values", param_hint="--tag")
    return dict(tags)


def _print_response(member: str, payload: bytes) -> None:
    """Put the member's name before every line, so that no response can pose as another member's."""
    for line in payload.removesuffix(b"\n").split(b"\n"):
        click.echo(f"{escape(member)}: {format_payload(line)}")


def _print_summary(done: QueryDoneAnswer, acknowledged: set[str]) -> None:
    missing: dict[str, Sequence[str]] = {
        "no responder, or declined": done["declined"],
        "received the query but timed out": [name for name in done["unfinished"] if name in acknowledged],
        "did not acknowledge the query": [name for name in done["unfinished"] if name not in acknowledged],
        "no support for queries": done["unsupported"],
    }
    total = len(done["responded"]) + sum(map(len, missing.values()))
    counted = f"{len(done['responded'])} of {total} {'member' if total == 1 else 'members'} responded"
    print_text(counted if total else "no live member matches the filters", err=True)
    for reason, names in missing.items():
        if names:
            print_text(f"  {reason}: {escape(', '.join(names))}", err=True)
