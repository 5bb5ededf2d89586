"""Commands that compute something from the member list: rtt and owner."""

import click

from shoal.cli.completion import complete_members
from shoal.cli.output import format_duration
from shoal.cli.parameter import TagParam
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command

METHODS = {
    "measured": "{}, measured by probes",
    "coordinates": "about {}, estimated from network coordinates",
    "via_agent": "at most about {}, the sum of this agent's round trips to both",
}


@click.command()
@click.argument("first", metavar="A", shell_complete=complete_members)
@click.argument("second", metavar="[B]", required=False, shell_complete=complete_members)
@agent_command
def rtt(session: Session, first: str, second: str | None) -> None:
    """Estimate the round-trip time between the members A and B. B defaults to the agent itself.

    The agent's own round trips are measured by its probes. Those between two other members are estimated from network
    coordinates. Members on one network publish no coordinates, so the result is then an approximate upper bound.

    \b
    Examples:
      shoal rtt n2
      shoal rtt n2 n3 --json | jq .rtt_s
    """
    answer = session.client.rtt(first, second)
    pair = f"{answer['source']['name']} <-> {answer['target']['name']}"
    if answer["rtt_s"] is None or answer["method"] is None:
        raise Failure(f"{pair} has not been measured yet: try again after the agent has probed them")
    template = METHODS.get(answer["method"], "{}")
    session.report(answer, f"{pair}: {template.format(format_duration(answer['rtt_s']))}")


@click.command()
@click.argument("key")
@click.option(
    "--tag",
    "tags",
    metavar="K=V",
    type=TagParam(),
    multiple=True,
    help="Only members with this tag, which may be dc or region. Repeatable.",
)
@click.option("--weight-tag", metavar="K", default="", help="The tag that holds each member's weight, from 1 to 100.")
@agent_command
def owner(session: Session, key: str, tags: tuple[tuple[str, str], ...], weight_tag: str) -> None:
    """Show the live member that owns KEY.

    The result is the same as that of `shoal.ring` with the same tags. It is not a lock: while the members' lists
    differ, as they do during a partition, a key can have two owners.

    \b
    Examples:
      shoal owner user:42
      shoal owner user:42 --tag role=cache --json | jq -r .owner.name
    """
    if len(dict(tags)) < len(set(tags)):
        raise click.UsageError("--tag has two values for the same key, so no member can match")
    answer = session.client.owner(key, tags=dict(tags), weight_tag=weight_tag)
    found = answer["owner"]
    session.report(answer, f"{found['name']}  {found['address']}  {found['status']}  {found['id']}")
