"""The `explain` command."""

import shutil

import click
import msgspec

from shoal.cli.completion import complete_members
from shoal.cli.output import fold, format_duration, format_time, paint_status, print_json, print_text
from shoal.cli.session import Session, agent_command
from shoal.client.exchange import segment
from shoal.client.response import expect
from shoal.protocol.escape import escape

STALL_SHOWN_S = 0.1
"""Timers always fire slightly late, so shorter stalls are not shown."""
SCREEN_LINES = 23
"""The summary leaves one line of a 24-line terminal for the prompt."""
SCREEN_COLUMNS = 80
PATHS_SHOWN_MAX = 6
PATH_FAULTS = {
    "small_mtu": "the path to it drops large datagrams: check the MTU of VPNs and overlays",
    "tcp_only": "it responds only over TCP: allow UDP on the gossip port in both directions",
}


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


class Namesake(msgspec.Struct, frozen=True):
    """Another member with the same name."""

    name: str
    address: str
    status: str


class MemberHistory(msgspec.Struct, frozen=True):
    """The retained events of one member, oldest first."""

    name: str
    id: str
    status: str
    entries: tuple[ExplainEntry, ...]
    forgotten: int = 0
    namesakes: tuple[Namesake, ...] = ()
    watched: bool = False
    fails_in_s: float | None = None
    path: str = "ok"
    address: str = ""


@click.command()
@click.argument("node", shell_complete=complete_members)
@click.option("--all", "shows_all", is_flag=True, help="Show every retained event with its evidence.")
@agent_command
def explain(session: Session, node: str, shows_all: bool) -> None:
    """Explain the status of NODE, as seen by this agent. NODE is a name, name.region or ID.

    The output fits on one screen: the verdict and its reason, the probes behind it, and the latest events. --all shows
    the evidence for every event, and --json always does. If the agent itself was struggling at the time, the evidence
    includes its awareness score (0 is healthy) and how long it stalled.

    \b
    Examples:
      shoal explain n3
      shoal explain n3 --all
    """
    response = session.client.get(f"/v1/cluster/explain/{segment(node)}")
    if session.as_json:
        print_json(response)
        return
    history = expect(response, MemberHistory, "a member's history")
    width = min(shutil.get_terminal_size().columns, SCREEN_COLUMNS)
    for line in format_history(history) if shows_all else format_summary(history, width):
        print_text(line)


def format_summary(history: MemberHistory, width: int) -> list[str]:
    """Return the verdict, its evidence and as many recent events as fit on the screen."""
    lines, entries = _format_heading(history), history.entries
    if not entries:
        return [*lines, "no events are recorded for this member"]
    start = len(entries) - 1
    while start and entries[start - 1].status == history.status and entries[start].change != "member-join":
        start -= 1
    cause = entries[start]
    if history.status == "failed":  # the agent's own verdict may have come long after the failure
        cause = next(
            (one for one in entries if (one.change, one.incarnation) == ("reported", cause.incarnation)), cause
        )
    if start or not history.forgotten or cause.change.startswith("member-"):
        lines.insert(1, f"  {format_time(cause.time)}  it {escape(cause.text or cause.change)}")
    if (probed := _latest_probe(history)) is not None:
        shown = msgspec.structs.replace(probed, paths=_shorten(probed.paths), text="")
        lines += ["", f"last failed probe, at {format_time(probed.time)}", *_format_details(shown)]

    def height(text: list[str]) -> int:
        return sum(len(fold(line, width)) for line in text)

    for count in range(min(len(entries), SCREEN_LINES), -1, -1):
        events = ["", "latest events", *(_format_event(one, history.name) for one in entries[-count:])] if count else []
        footer = f"showing {count} of {len(entries)} events; --all shows each with its evidence"
        if height([*lines, *events, footer]) <= SCREEN_LINES:
            break
    while len(lines) > 1 and height([*lines, *events, footer]) > SCREEN_LINES:
        lines.pop()
    return [*lines, *events, footer]


def _latest_probe(history: MemberHistory) -> ExplainEntry | None:
    """Return the latest event with probe results since the member was last alive."""
    for entry in reversed(history.entries):
        if entry.paths and history.status != "alive":
            return entry
        if entry.status == "alive":
            break
    return None


def _shorten(paths: tuple[str, ...]) -> tuple[str, ...]:
    """Drop relays from the middle. The direct ping comes first, and the stream last."""
    if len(paths) <= PATHS_SHOWN_MAX:
        return paths
    return (*paths[: PATHS_SHOWN_MAX - 2], f"({len(paths) - PATHS_SHOWN_MAX + 1} more)", paths[-1])


def _format_event(entry: ExplainEntry, name: str) -> str:
    notes = [f"by {escape(', '.join(entry.by))}"] if entry.by not in ((), (name,)) else []
    if entry.stall_s >= STALL_SHOWN_S:
        notes.append(f"this agent had stalled for {format_duration(entry.stall_s)}")
    return f"  {format_time(entry.time)}  {escape(entry.change):<15}  {'; '.join(notes)}".rstrip()


def _format_heading(history: MemberHistory) -> list[str]:
    verdict = f"{'has' if history.status in ('failed', 'left') else 'is'} {paint_status(history.status)}"
    lines = [f"{escape(history.name)} ({escape(history.id)}) {verdict}, as seen by this agent"]
    if history.address:
        role = "its gossip address was" if history.status == "left" else "probes go to"
        lines.append(f"  {role} {escape(history.address)}")
    if history.namesakes:
        others = ", ".join(f"{one.name} at {one.address} ({one.status})" for one in history.namesakes[:2])
        lines.append(f"  not to be confused with {escape(others)}{' and others' if history.namesakes[2:] else ''}")
    if history.fails_in_s is not None and history.status == "alive":
        lines.append(f"  it is restarting, and has {format_duration(history.fails_in_s)} left to return")
    elif history.fails_in_s is not None:
        lines.append(f"  it will be declared failed in {format_duration(history.fails_in_s)} unless it responds")
    if history.path in PATH_FAULTS:
        lines.append(f"  {PATH_FAULTS[history.path]}")
    if history.watched:
        lines.append("  this agent has a watch connection to it, which closes if the process exits")
    return lines


def format_history(history: MemberHistory) -> list[str]:
    """Return a heading, then each event followed by its details."""
    lines = _format_heading(history)
    if history.forgotten:
        lines.append(f"{history.forgotten} older events were discarded")
    if not history.entries:
        lines.append("no events are recorded for this member")
    for entry in history.entries:
        lines += _format_entry(entry)
    return lines


def _format_entry(entry: ExplainEntry) -> list[str]:
    what = f"{escape(entry.change)}, {paint_status(entry.status)} at incarnation {entry.incarnation}"
    return ["", f"{format_time(entry.time)}  {what}", *_format_details(entry)]


def _format_details(entry: ExplainEntry) -> list[str]:
    lines = []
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
