"""`shoal status`: the cluster's health on one screen."""

from collections.abc import Mapping

import click

from shoal.api.native.answers import NoteKind, StatusAnswer
from shoal.cli.output import paint_status, print_json, print_pairs, print_text
from shoal.cli.root import EXIT_FAILED
from shoal.cli.session import Session, agent_command
from shoal.protocol.escape import escape

VERDICT_COLORS = {"healthy": "green", "degraded": "yellow", "critical": "red"}
INDENT = len("critical  ")


@click.command()
@agent_command
def status(session: Session) -> None:
    """Check the whole cluster, and show each problem and what to do about it.

    The exit code is 0 if every live member was asked and there is no problem, and 1 otherwise. To check only the
    agent, use `shoal health`.

    \b
    Examples:
      shoal status
      shoal status --json | jq -r '.findings[].summary'
    """
    answer = session.client.status()
    if session.as_json:
        print_json(answer)
    else:
        _print_status(answer)
    if answer["findings"] or answer["not_asked"]:
        click.get_current_context().exit(EXIT_FAILED)


def _print_status(answer: StatusAnswer) -> None:
    count = len(answer["findings"])
    verdict = answer["verdict"]
    problems = f"{count or 'no'} problem{'' if count == 1 else 's'}"
    if _has_packet_loss(answer):
        problems = f"{problems} and packet loss" if count else "packet loss and no other problems"
    painted = click.style(escape(verdict), fg=VERDICT_COLORS.get(verdict), bold=True)
    node = escape(answer["node"])
    if answer["not_asked"] and not count:
        incomplete = click.style("incomplete", fg="yellow", bold=True)
        print_text(f"The check is {incomplete}: {node} found {problems}, but had no time to ask every member.")
    else:
        print_text(f"The cluster is {painted}: {node} found {problems}.")
    missing = {
        "did not respond": len(answer["unresponsive"]),
        "cannot report": len(answer["outdated"]),
        "not asked": answer["not_asked"],
    }
    rows = (
        ("Members", _counts(answer["members"])),
        ("Services", _counts(answer["services"]).replace("maintenance", "in maintenance")),
        ("Reports", _counts({"received": answer["responded"], **missing})),
        *(("Note", note) for note in answer["notes"]),
    )
    print_pairs(rows)
    if count:
        click.echo()
    for finding in answer["findings"]:
        print_text(paint_status(finding["severity"].ljust(INDENT)) + escape(finding["summary"]), INDENT)
        print_text(" " * INDENT + escape(finding["advice"]), 0)


def _has_packet_loss(answer: StatusAnswer) -> bool:
    return NoteKind.PACKET_LOSS in answer.get("note_kinds", ())


def _counts(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{count:,} {name}" for name, count in counts.items() if count) or "none"
