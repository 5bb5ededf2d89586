"""The `history` command."""

import datetime as dt
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import itemgetter

import click

from shoal.api.answers.journal_summary import summarize_entry
from shoal.api.native.answers import JournalAnswer, JournalEntryAnswer
from shoal.cli.completion import complete_members
from shoal.cli.output import STATUS_STYLES, UNKNOWN, format_duration, print_json, print_text, read_time
from shoal.cli.session import Session, agent_command
from shoal.node.journal.entry import clip
from shoal.protocol.escape import escape

PAGE_MAX = 1_000
"""The most that an agent returns at once."""
TEXT_COLUMN = len("00:00:00  service  ")
STYLES = STATUS_STYLES | {"down": "red", "degraded": "yellow", "unstable": "yellow", "in-maintenance": "blue"}


@click.command()
@click.argument("name", default="", shell_complete=complete_members)
@click.option("--since", default="", metavar="TIME", help="Show only entries from this time on.")
@click.option("--until", default="", metavar="TIME", help="Show only entries up to this time.")
@click.option(
    "--kind", "kinds", multiple=True, metavar="KIND", help="member, service, check, admin or agent (repeatable)."
)
@click.option(
    "--limit",
    type=click.IntRange(min=0),
    metavar="COUNT",
    help="Show only the newest entries; 0 shows all. The default is 100, or all with --since.",
)
@agent_command
def history(session: Session, name: str, since: str, until: str, kinds: tuple[str, ...], limit: int | None) -> None:
    """Show what this agent has recorded, oldest first. The history survives restarts.

    It has changes to members, services and checks, when each service was down, administrative actions on this agent,
    and the periods when the agent was not running. NAME selects a member, service, check or token, by name or ID.

    TIME is an age such as 12h or 2d, a local time such as 03:00 or "2026-11-21 03:00", or an RFC 3339 timestamp.
    """
    if limit is None:
        limit = 0 if since else 100
    search = partial(
        session.client.search_journal,
        name,
        since=_as_timestamp(since),
        until=_as_timestamp(until),
        kinds=kinds,
        states=bool(name and since) and not session.as_json,
    )
    answer = _read_pages(search, limit)
    if session.as_json:
        print_json(answer)
        return
    oldest_first = answer["entries"][::-1]
    opening = list(_opening_states(answer, name, _as_timestamp(until)))
    if opening:  # if states have been recorded only since an upgrade, other entries come before them
        oldest_first = sorted([*opening, *oldest_first], key=itemgetter("time"))
    _print_entries(oldest_first, shows_all_evidence=bool(name))
    for note in _notes(answer, name, since, kinds):
        print_text(escape(note), err=True)


def _read_pages(search: Callable[..., JournalAnswer], limit: int) -> JournalAnswer:
    """Return the last page that was needed, with the entries of all pages. A `limit` of 0 means all."""
    entries: list[JournalEntryAnswer] = []
    cursor = None
    while True:
        count = min(PAGE_MAX, limit - len(entries)) if limit else PAGE_MAX
        page = search(limit=count, cursor=cursor)
        entries += page["entries"]
        cursor = page["next"]
        is_last_page = cursor is None or not page["entries"]
        has_enough = 0 < limit <= len(entries)
        if is_last_page or has_enough:
            return {**page, "entries": entries}


def _opening_states(answer: JournalAnswer, name: str, until: str) -> Iterator[JournalEntryAnswer]:
    """Yield a line for each state that a service had when the range began. An outage may have no entry within it."""
    if "states" not in answer or answer["next"] is not None:
        return
    at = answer["states_at"]
    if _is_after(at, until):  # states have been recorded only since then
        return
    blind = {state["datacenter"] for state in answer["states"] if not state["name"]}
    for state in answer["states"]:
        if state["name"] != clip(name.lower()):
            continue
        datacenter = state["datacenter"]
        status = "unknown" if blind & {"*", datacenter} else state["status"]
        wording = {"unknown": "unknown to this node", "in-maintenance": "in maintenance"}.get(status, status)
        text = f"was {wording} {f'in {datacenter}' if datacenter else 'across the cluster'} at this time"
        yield JournalEntryAnswer(
            time=at, kind="service", event="service-state", name=state["name"], text=text, summary="", status=status
        )


def _is_after(moment: str, limit: str) -> bool:
    """Compare two timestamps. The result is false if the limit is empty, or an age."""
    try:
        return dt.datetime.fromisoformat(moment) > dt.datetime.fromisoformat(limit)
    except ValueError, TypeError:
        return False


def _notes(answer: JournalAnswer, name: str, since: str, kinds: tuple[str, ...]) -> Iterator[str]:
    """Yield the reasons why the output may be incomplete."""
    matches = answer["entries"]
    if name:  # the periods without records are returned for every name
        matches = [entry for entry in matches if "until" not in entry and entry["event"] != "service-view"]
    if not matches:
        yield f"No matching entries. The journal goes back to {_local(answer['whole_since'], '%Y-%m-%d %H:%M')}."
    elif answer["next"] is not None:
        yield "There are older entries: use --limit 0 to show all."
    elif since:
        yield f"The journal is complete from {_local(answer['whole_since'], '%Y-%m-%d %H:%M')} on."

    # Without --kind, the agent silently leaves out the kinds that the token may not read.
    if not kinds:
        hidden = [kind for kind in ("service", "check", "admin") if kind not in answer["kinds"]]
        if hidden:
            yield f"Not shown without a token that may read them: {', '.join(hidden)} entries."
    if answer["failure"]:
        yield f"Recent entries are missing: {answer['failure']}"


def _as_timestamp(text: str) -> str:
    """Add this host's zone to a local time. A time of day means its latest occurrence. The agent checks the rest."""
    try:
        if ":" in text[1:3]:
            now = dt.datetime.now().astimezone()
            moment = dt.datetime.combine(now, dt.time.fromisoformat(text if text[2:3] == ":" else f"0{text}"))
            moment -= dt.timedelta(days=moment.timestamp() > now.timestamp())
        else:
            moment = dt.datetime.fromisoformat(text)
        return moment.astimezone().isoformat()
    except ValueError, OverflowError:
        return text


def _print_entries(entries: Sequence[JournalEntryAnswer], *, shows_all_evidence: bool) -> None:
    """Print entries under their dates. Evidence is shown for failures, and optionally for suspicions too."""
    day = ""
    shown: dict[str, set[str]] = {}
    for entry in entries:
        if day != (day := _local(entry["time"], "%a %Y-%m-%d %Z")):
            click.secho(day, bold=True)
        text = _describe(entry)
        color = STYLES.get(entry.get("status", ""))
        text = click.style(text, fg=color) if color else text
        print_text(f"{_local(entry['time'], '%H:%M:%S')}  {escape(entry['kind']):<7}  {text}", TEXT_COLUMN)
        if shows_all_evidence or entry["event"] == "member-failed":
            id = entry.get("id", "")
            evidence = entry.get("evidence", ())
            for line in evidence:
                if line not in shown.get(id, ()):  # a failure repeats the evidence of its suspicion
                    print_text(f"{'':{TEXT_COLUMN}}  {escape(line)}")
            shown[id] = set(evidence if entry["event"] == "member-suspect" else ())


def _describe(entry: JournalEntryAnswer) -> str:
    text = summarize_entry(entry)
    start, end = read_time(entry["time"]), read_time(entry.get("until"))
    if start is not None and end is not None and end - start >= 0.01:
        is_same_day = time.localtime(start)[:3] == time.localtime(end)[:3]
        until = _local(entry["until"], "%H:%M:%S" if is_same_day else "%Y-%m-%d %H:%M:%S")
        text += f" [{format_duration(end - start)}, until {until}]"
    return text


def _local(moment: str, layout: str) -> str:
    at = read_time(moment)
    return UNKNOWN if at is None else time.strftime(layout, time.localtime(at))
