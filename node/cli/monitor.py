"""The command that follows the cluster: monitor."""

from typing import Any

import click

from shoal.node.cli.output import format_time, paint_status, print_json_line, print_text
from shoal.node.cli.session import Session, agent_command
from shoal.node.client.event_feed import EventFeed
from shoal.node.client.server_event import ServerEvent
from shoal.protocol.escape import escape

EVENT_WIDTH = len("member-conflict")


@click.command()
@click.option(
    "--index", type=click.IntRange(min=0), metavar="N", help="Start after event N; 0 replays all retained events."
)
@click.option("--count", type=click.IntRange(min=1), metavar="N", help="Exit after N events.")
@agent_command
def monitor(session: Session, index: int | None, count: int | None) -> None:
    """Stream membership events from the agent until you press Ctrl-C.

    If the connection drops, the command reconnects and resumes where it stopped. A `gap` event means that some events
    were lost. With --json, each event is one line and includes the member's ID and incarnation.

    \b
    Examples:
      shoal monitor
      shoal monitor --json | jq -r 'select(.event == "member-failed").name'
    """
    for seen, event in enumerate(_follow(session, index), start=1):
        if session.as_json:
            print_json_line(_as_line(event))
        else:
            _print_event(event)
        if seen == count:
            return


def _follow(session: Session, index: int | None) -> EventFeed:
    """Return the agent's events; standard error gets each connection, and why it broke off."""
    feed = EventFeed(session.client, index)
    url = session.client.url
    feed.when_open = lambda: print_text(f"shoal: connected to {url}; press Ctrl-C to stop", err=True)
    feed.when_broken = lambda reason, pause_s: print_text(
        f"shoal: {escape(reason)}; trying again in {pause_s:g} s", err=True
    )
    return feed


def _as_line(event: ServerEvent) -> dict[str, Any]:
    data = event.data if isinstance(event.data, dict) else {"data": event.data}
    return {"event": event.kind, "index": event.index} | data


def _print_event(event: ServerEvent) -> None:
    data, kind = event.data, f"{escape(event.kind):<{EVENT_WIDTH}}"
    if event.kind == "gap" or not isinstance(data, dict):
        click.echo(f"{kind}  some events were lost")
        return
    if event.kind == "end":
        print_text(f"{kind}  {escape(str(data.get('reason', '')))}")
        return
    status = data.get("status")
    print_text(
        f"{format_time(data.get('time'))}  {kind}  {escape(str(data.get('name', '?')))}"
        f"  {escape(str(data.get('address', '')))}  {paint_status(str(status or 'removed'))}"
    )
