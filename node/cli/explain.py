"""The `explain` command."""

import click
import msgspec

from shoal.node.cli.completion import complete_members
from shoal.node.cli.output import format_duration, format_time, paint_status, print_json, print_text
from shoal.node.cli.session import Session, agent_command
from shoal.node.client.exchange import segment
from shoal.node.client.response import expect
from shoal.protocol.escape import escape

STALL_SHOWN_S = 0.1
"""Timers always fire slightly late, so shorter stalls are not shown."""


class ExplainEntry(msgspec.Struct, frozen=True):
    """One event in the response of /v1/cluster/explain."""

    time: str
    change: str
    status: str
    incarnation: int
    by: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    rtt_s: float | None = None
    awareness: int = 0
    stall_s: float = 0.0
    text: str = ""


class MemberHistory(msgspec.Struct, frozen=True):
    """The retained events of one member, oldest first."""

    name: str
    id: str
    status: str
    entries: tuple[ExplainEntry, ...]
    forgotten: int = 0


@click.command()
@click.argument("node", shell_complete=complete_members)
@agent_command
def explain(session: Session, node: str) -> None:
    """Explain the status of NODE, as seen by this agent. NODE is a name, name.region or ID.

    For each recent event, the output shows when it happened, who reported it, and the result of each probe. If the
    agent itself was struggling at the time, it also shows the agent's awareness score (0 is healthy) and how long it
    stalled.

    \b
    Example:
      shoal explain n3
    """
    response = session.client.get(f"/v1/cluster/explain/{segment(node)}")
    if session.as_json:
        print_json(response)
        return
    for line in format_history(expect(response, MemberHistory, "a member's history")):
        print_text(line)


def format_history(history: MemberHistory) -> list[str]:
    """Return a heading, then each event followed by its details."""
    lines = [f"{escape(history.name)} ({escape(history.id)}) is {paint_status(history.status)}, as seen by this agent"]
    if history.forgotten:
        lines.append(f"{history.forgotten} older events were discarded")
    if not history.entries:
        lines.append("no events are recorded for this member")
    for entry in history.entries:
        lines += _format_entry(entry)
    return lines


def _format_entry(entry: ExplainEntry) -> list[str]:
    what = f"{escape(entry.change)}, {paint_status(entry.status)} at incarnation {entry.incarnation}"
    lines = ["", f"{format_time(entry.time)}  {what}"]
    if entry.text:
        lines.append(f"  {escape(entry.text)}")
    if entry.by:
        lines.append(f"  by: {escape(', '.join(entry.by))}")
    if entry.paths:
        lines.append("  tried:")
        lines += [f"    {escape(path)}" for path in entry.paths]
    if entry.rtt_s is not None:
        lines.append(f"  last round-trip time: {format_duration(entry.rtt_s)}")
    if entry.awareness:
        lines.append(f"  this agent's awareness: {entry.awareness} (0 is healthy)")
    if entry.stall_s >= STALL_SHOWN_S:
        lines.append(f"  this agent had stalled for {format_duration(entry.stall_s)}")
    return lines
