"""Commands for troubleshooting: logs and debug."""

import time
from pathlib import Path

import click
import msgspec

from shoal.api.native.answers import LogAnswer
from shoal.cli.output import format_time, print_json, print_json_line
from shoal.cli.parameter import PathParam
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command
from shoal.node.storage.file import write_new_file
from shoal.protocol.escape import escape, quote

LINES_MAX = 512
"""The records that an agent retains."""
LEVEL_COLORS = {"debug": "bright_black", "warn": "yellow", "error": "red"}


@click.command()
@click.option("--level", type=click.Choice(["debug", "info", "warn", "error"]), default="debug",
              help="Hide records below this level.")  # fmt: skip
@click.option("--lines", "-n", type=click.IntRange(0, LINES_MAX), default=20, show_default=True, metavar="N",
              help="Begin with the last N records.")  # fmt: skip
@click.option("--no-follow", is_flag=True, help="Exit after those records.")
@agent_command
def logs(session: Session, level: str, lines: int, no_follow: bool) -> None:
    """Print the end of the agent's log, and follow it until you press Ctrl-C or the agent stops.

    Records below the agent's own --log-level are not available. With --json, each record is one line.

    \b
    Examples:
      shoal logs
      shoal logs --level warn --lines 100 --no-follow
    """
    with session.client.logs(level=level, lines=lines, follow=not no_follow) as records:
        for record in records:
            if session.as_json:
                print_json_line(record)
            else:
                click.echo(_format_record(record))
    if not no_follow:
        raise Failure(f"{session.client.url} closed the log stream: the agent stopped, or the token is no longer valid")


def _format_record(record: LogAnswer) -> str:
    level = click.style(f"{escape(record['level']):<5}", fg=LEVEL_COLORS.get(record["level"]))
    fields = "".join(f" {escape(key)}={quote(str(value))}" for key, value in record["fields"].items())
    return f"{format_time(record['time'])}  {level}  {escape(record['message'])}{fields}"


@click.command()
@click.argument("file", type=PathParam(), required=False)
@agent_command
def debug(session: Session, file: Path | None) -> None:
    """Write a support bundle to FILE, by default shoal-debug-TIME.json. With --json and no FILE, print it instead.

    The bundle is one JSON document with the agent's settings, health, statistics, metrics, check states, member list,
    member history and recent log, and the evidence about suspect and failed members.

    It contains no keys, tokens, handler commands or URLs, check output or event payloads. It does contain names,
    addresses, tags and file paths, so read it before you publish it. An existing file is never overwritten.

    \b
    Examples:
      shoal debug
      shoal debug --json | jq .health
    """
    bundle = session.client.debug()
    if session.as_json and file is None:
        print_json(bundle)
        return
    file = file or Path(time.strftime("shoal-debug-%Y%m%d-%H%M%S.json"))
    write_new_file(file, msgspec.json.format(msgspec.json.encode(bundle), indent=2).decode() + "\n", 0o600)
    message = f"wrote {file}; it contains no keys or tokens, but does list names, addresses and tags"
    session.report({"file": str(file)}, message)
