"""The `explain` command."""

import shutil
from collections.abc import Sequence

import click

from shoal.api.native.answers import EvidenceAnswer, ExplanationAnswer
from shoal.cli.completion import complete_members
from shoal.cli.output import fold, format_duration, format_time, paint_status, print_json, print_text
from shoal.cli.session import Session, agent_command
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
    history = session.client.explain(node)
    if session.as_json:
        print_json(history)
        return
    width = min(shutil.get_terminal_size().columns, SCREEN_COLUMNS)
    for line in format_history(history) if shows_all else format_summary(history, width):
        print_text(line)


def format_summary(history: ExplanationAnswer, width: int) -> list[str]:
    """Return the verdict, its evidence and as many recent events as fit on the screen."""
    lines = _format_heading(history)
    entries = history["entries"]
    if not entries:
        return [*lines, "no events are recorded for this member"]
    cause = _format_cause(history)
    if cause is not None:
        lines.insert(1, cause)
    probed = _latest_probe(history)
    if probed is not None:
        lines += [
            "",
            f"last failed probe, at {format_time(probed['time'])}",
            *_format_evidence(probed, _shorten(probed["paths"])),
        ]

    def fits(text: list[str]) -> bool:
        return sum(len(fold(line, width)) for line in text) <= SCREEN_LINES

    # Drop the oldest events first, and then the last lines of the evidence. The verdict always stays.
    count = min(len(entries), SCREEN_LINES)
    events = _format_latest_events(history, count)
    while count > 0 and not fits(lines + events):
        count -= 1
        events = _format_latest_events(history, count)
    while len(lines) > 1 and not fits(lines + events):
        lines.pop()
    return lines + events


def _format_cause(history: ExplanationAnswer) -> str | None:
    """Return the line for the event that led to the current status, or None if that event may have been forgotten."""
    entries = history["entries"]
    start = len(entries) - 1
    while start > 0:
        is_join = entries[start]["change"] == "member-join"
        had_other_status = entries[start - 1]["status"] != history["status"]
        if is_join or had_other_status:
            break
        start -= 1
    cause = entries[start]

    if history["status"] == "failed":
        # The agent's own verdict may have come long after the failure, so prefer the first report.
        for entry in entries:
            if entry["change"] == "reported" and entry["incarnation"] == cause["incarnation"]:
                cause = entry
                break

    may_have_begun_earlier = start == 0 and history["forgotten"]
    is_status_change = cause["change"].startswith("member-")
    if may_have_begun_earlier and not is_status_change:
        return None
    text = cause["text"] or cause["change"]
    return f"  {format_time(cause['time'])}  it {escape(text)}"


def _format_latest_events(history: ExplanationAnswer, count: int) -> list[str]:
    """Return the last `count` events, and a footer."""
    entries = history["entries"]
    footer = f"showing {count} of {len(entries)} events; --all shows each with its evidence"
    if count == 0:
        return [footer]
    events = [_format_event(entry, history["name"]) for entry in entries[-count:]]
    return ["", "latest events", *events, footer]


def _latest_probe(history: ExplanationAnswer) -> EvidenceAnswer | None:
    """Return the latest event with probe results since the member was last alive."""
    for entry in reversed(history["entries"]):
        if entry["paths"] and history["status"] != "alive":
            return entry
        if entry["status"] == "alive":
            break
    return None


def _shorten(paths: Sequence[str]) -> Sequence[str]:
    """Drop relays from the middle. The direct ping comes first, and the stream last."""
    if len(paths) <= PATHS_SHOWN_MAX:
        return paths
    return (*paths[: PATHS_SHOWN_MAX - 2], f"({len(paths) - PATHS_SHOWN_MAX + 1} more)", paths[-1])


def _format_event(entry: EvidenceAnswer, name: str) -> str:
    notes = [f"by {escape(', '.join(entry['by']))}"] if entry["by"] not in ([], [name]) else []
    if entry["stall_s"] >= STALL_SHOWN_S:
        notes.append(f"this agent had stalled for {format_duration(entry['stall_s'])}")
    return f"  {format_time(entry['time'])}  {escape(entry['change']):<15}  {'; '.join(notes)}".rstrip()


def _format_heading(history: ExplanationAnswer) -> list[str]:
    verdict = f"{'has' if history['status'] in ('failed', 'left') else 'is'} {paint_status(history['status'])}"
    lines = [f"{escape(history['name'])} ({escape(history['id'])}) {verdict}, as seen by this agent"]
    lines += _format_route(history)
    if namesakes := history.get("namesakes"):
        others = ", ".join(f"{one['name']} at {one['address']} ({one['status']})" for one in namesakes[:2])
        lines.append(f"  not to be confused with {escape(others)}{' and others' if namesakes[2:] else ''}")
    if (fails_in_s := history["fails_in_s"]) is not None and history["status"] == "alive":
        lines.append(f"  it is restarting, and has {format_duration(fails_in_s)} left to return")
    elif fails_in_s is not None:
        lines.append(f"  it will be declared failed in {format_duration(fails_in_s)} unless it responds")
    if fault := PATH_FAULTS.get(history["path"]):
        lines.append(f"  {fault}")
    if history["watched"]:
        lines.append("  this agent has a watch connection to it, which closes if the process exits")
    return lines


def _format_route(history: ExplanationAnswer) -> list[str]:
    """Say where this agent sends the member's probes."""
    address = escape(history["address"])
    has_left = history["status"] == "left"
    if not history.get("is_dial_only"):
        return [f"  {'its gossip address was' if has_left else 'probes go to'} {address}"]
    if has_left:
        return [f"  it was dial-only, at {address} on its own network"]
    gateways = escape(" and ".join(history.get("gateways", ())))
    route = f"probes go through its gateways: {gateways}" if gateways else "it has announced no gateway"
    return [f"  it is dial-only, at {address} on its own network", f"  {route}"]


def format_history(history: ExplanationAnswer) -> list[str]:
    """Return a heading, then each event followed by its details."""
    lines = _format_heading(history)
    if history["forgotten"]:
        lines.append(f"{history['forgotten']} older events were discarded")
    if not history["entries"]:
        lines.append("no events are recorded for this member")
    for entry in history["entries"]:
        lines += _format_entry(entry)
    return lines


def _format_entry(entry: EvidenceAnswer) -> list[str]:
    what = f"{escape(entry['change'])}, {paint_status(entry['status'])} at incarnation {entry['incarnation']}"
    text = [f"  {escape(entry['text'])}"] if entry["text"] else []
    return ["", f"{format_time(entry['time'])}  {what}", *text, *_format_evidence(entry, entry["paths"])]


def _format_evidence(entry: EvidenceAnswer, paths: Sequence[str]) -> list[str]:
    lines = []
    if entry["by"]:
        lines.append(f"  by: {escape(', '.join(entry['by']))}")
    if paths:
        lines.append("  tried:")
        lines += [f"    {escape(path)}" for path in paths]
    if entry["rtt_s"] is not None:
        lines.append(f"  last round-trip time: {format_duration(entry['rtt_s'])}")
    if entry["awareness"]:
        lines.append(f"  this agent's awareness: {entry['awareness']} (0 is healthy)")
    if entry["stall_s"] >= STALL_SHOWN_S:
        lines.append(f"  this agent had stalled for {format_duration(entry['stall_s'])}")
    return lines
