"""`shoal monitor`: prints an agent's event stream."""

import base64
from typing import Any

import click

from shoal.cli.output import format_payload, format_time, paint_status, print_json_line, print_text
from shoal.cli.session import Session, agent_command
from shoal.client.error import RefusedError
from shoal.client.event_feed import EventFeed
from shoal.client.server_event import ServerEvent
from shoal.protocol.escape import escape

MEMBER_WIDTH = len("member-conflict")
CATALOG_WIDTH = len("service-deregister")
NAMES_MAX = 65_536
"""Names that are remembered in order to notice when one passes to another member."""
PAYLOAD_SHOWN_MAX = 200
"""Characters of a payload in the text form. --json has all of it."""


@click.command()
@click.option(
    "--index", type=click.IntRange(min=0), metavar="N", help="Start after event N; 0 replays all retained events."
)
@click.option(
    "--kind",
    "kinds",
    multiple=True,
    metavar="KINDS",
    help="Events to show: member, user, service or check. Separate several with commas.",
)
@click.option("--count", type=click.IntRange(min=1), metavar="N", help="Exit after N events.")
@agent_command
def monitor(session: Session, index: int | None, kinds: tuple[str, ...], count: int | None) -> None:
    """Stream cluster events from the agent until you press Ctrl-C.

    By default it shows member events, and also user events if the token may read them. With --json the default is
    member events alone, and payloads are in base64.

    If the connection drops, the command reconnects and resumes where it stopped. A `gap` event means that some events
    were lost. With --json, each event is one line and has more fields, such as a member's ID and incarnation.

    \b
    Examples:
      shoal monitor
      shoal monitor --kind service,check
      shoal monitor --json | jq -r 'select(.event == "member-failed").name'
    """
    width = MEMBER_WIDTH if kinds in ((), ("member",)) else CATALOG_WIDTH
    feed = _follow(session, index, kinds) if kinds else _follow_default(session, index)
    holders: dict[str, str] = {}
    for seen, event in enumerate(feed, start=1):
        if session.as_json:
            print_json_line(_as_line(event))
        else:
            _print_event(event, width, _identify(event, holders))
        if seen == count:
            return


def _follow_default(session: Session, index: int | None) -> EventFeed:
    if not session.as_json:
        try:
            return _follow(session, index, ("member", "user")).open()
        except RefusedError as error:
            if error.status != 403:  # a token without event:read may still follow the members
                raise
    return _follow(session, index, ("member",))


def _follow(session: Session, index: int | None, kinds: tuple[str, ...]) -> EventFeed:
    """Return the agent's events, reporting connects and disconnects on standard error."""
    feed = EventFeed(session.client, index, kinds)
    client = session.client  # its URL may change to https when it connects
    feed.when_open = lambda: print_text(f"shoal: connected to {client.url}; press Ctrl-C to stop", err=True)
    feed.when_broken = lambda reason, pause_s: print_text(
        f"shoal: {escape(reason)}; trying again in {pause_s:g} s", err=True
    )
    return feed


def _as_line(event: ServerEvent) -> dict[str, Any]:
    data = event.data if isinstance(event.data, dict) else {"data": event.data}
    return {"event": event.kind, "index": event.index} | data


def _identify(event: ServerEvent, holders: dict[str, str]) -> str:
    """Return a member's ID if an earlier event used its name for another member, and otherwise an empty string.

    `holders` maps each name to its only ID so far, or to an empty string once there have been two.
    """
    if not (event.kind.startswith("member-") and isinstance(event.data, dict)):
        return ""
    name = str(event.data.get("name")).partition("~")[0]
    id = str(event.data.get("id"))
    if len(holders) >= NAMES_MAX:
        del holders[next(iter(holders))]
    if holders.setdefault(name, id) == id:
        return ""
    holders[name] = ""
    return f"id={escape(id)}"


def _print_event(event: ServerEvent, width: int, note: str) -> None:
    data = event.data
    kind = f"{escape(event.kind):<{width}}"
    if event.kind == "gap" or not isinstance(data, dict):
        click.echo(f"{kind}  some events were lost")
    elif event.kind == "end":
        print_text(f"{kind}  {escape(str(data.get('reason', '')))}")
    else:
        print_text("  ".join(filter(None, (format_time(data.get("time")), kind, *_columns(event.kind, data), note))))


def _columns(kind: str, data: dict[str, Any]) -> tuple[str, ...]:
    if kind == "user-event":
        return _text(data, "name"), f"from {_text(data, 'sender')}", _show_payload(data.get("payload"))
    if kind == "user-lost":
        return (f"{_text(data, 'count')} from {_text(data, 'sender')}",)
    if kind.startswith("service-"):
        return _service_columns(data)
    if kind.startswith("check-"):
        return _check_columns(data)
    name = _text(data, "name") or "?"
    return name, _text(data, "address"), _show_status(data)


def _service_columns(data: dict[str, Any]) -> tuple[str, ...]:
    service = _text(data, "service")
    service_id = _text(data, "service_id")
    instance = "" if service_id == service else f"id={service_id}"
    details = [f"{key}={_text(data, key)}" for key in ("address", "port") if _text(data, key)]
    tags = data.get("tags")
    shown_tags = ""
    if tags and isinstance(tags, list):
        shown_tags = "tags=" + escape(",".join(map(str, tags)))
    return _text(data, "node"), service, instance, *details, shown_tags


def _check_columns(data: dict[str, Any]) -> tuple[str, ...]:
    node = _text(data, "node")
    service = _text(data, "service") or _text(data, "service_id")  # the name is unknown once the service is gone
    maintenance = data.get("maintenance")
    if isinstance(maintenance, dict):
        change = "enabled" if data.get("status") else "disabled"  # a removed check has no status
        return node, service, f"maintenance {change}", _text(maintenance, "reason")
    previous = _text(data, "previous") or "new"
    return node, service, _text(data, "check_id"), f"{previous} -> {_show_status(data)}"


def _text(data: dict[str, Any], key: str) -> str:
    """Return a field escaped for the terminal, or an empty string if it is missing."""
    return escape(str(data.get(key) or ""))


def _show_status(data: dict[str, Any]) -> str:
    return paint_status(str(data.get("status") or "removed"))


def _show_payload(encoded: object) -> str:
    try:
        payload = base64.b64decode(str(encoded or ""))
    except ValueError:
        return "?"
    shown = format_payload(payload)
    return shown if len(shown) <= PAYLOAD_SHOWN_MAX else f"{shown[:PAYLOAD_SHOWN_MAX]}... ({len(payload):,} bytes)"
