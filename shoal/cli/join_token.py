"""Commands for join tokens: join-token create, list, revoke."""

import click

from shoal.cli.lazy_group import CommandGroup
from shoal.cli.output import print_json, print_text
from shoal.cli.parameter import AddressParam, DurationParam
from shoal.cli.session import JsonObject, Session, agent_command
from shoal.client.exchange import segment
from shoal.client.typed import convert
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.protocol.address import is_loopback
from shoal.protocol.error import MalformedMessage
from shoal.protocol.escape import escape
lazy from shoal.protocol.security.join_token import PREFIX, parse_join_token

JOIN_TOKENS_PATH = "/v1/cluster/join-tokens"
CREATE_TIMEOUT_S = 30.0
"""The agent stores the token and then its journal entry. A caller that gives up on a slow disk never sees the token."""
SHORT_LIFE_S = 3600.0
"""A token that lasts longer is probably going to be stored somewhere."""
DEPENDS_ON_ISSUER = (
    "shoal: warning: this token works only while this agent is running, and is lost if its host is replaced. "
    "For a launch template, use the cluster's key file instead."
)


@click.group("join-token", cls=CommandGroup)
def join_token() -> None:
    """Create, list and revoke the tokens with which new hosts join.

    A new host presents the token to the agent that issued it, and receives the cluster keys, the license and the
    settings that should match. Each agent knows only the tokens that it issued. These commands need the admin scope.
    """


@join_token.command(short_help="Create a join token and print it.")
@click.option("--uses", metavar="N", type=click.IntRange(1), default=1, show_default=True,
              help="Number of hosts that may use the token.")  # fmt: skip
@click.option("--expires", metavar="TIME", type=DurationParam(), default="1h", show_default=True,
              help="Lifetime, such as 10m, 24h or 7d.")  # fmt: skip
@click.option("--address", metavar="ADDR", type=AddressParam(DEFAULT_GOSSIP_PORT),
              help="Where new hosts reach this agent's gossip port. [default: its advertised address]")  # fmt: skip
@agent_command
def create(session: Session, uses: int, expires: float, address: str | None) -> None:
    """Create a join token and print it.

    The token is the only thing written to standard output. Anyone who has it can join the cluster, so keep it secret.

    \b
    Examples:
      shoal join-token create
      shoal join-token create --uses 10 --expires 24h
    """
    body = {"uses": uses, "expires_in": f"{round(expires * 1000)}ms", "address": address or ""}
    response = session.client.request("POST", JOIN_TOKENS_PATH, body=body, answer=JsonObject, timeout=CREATE_TIMEOUT_S)
    token = convert(response.get("token"), str, "token")
    if expires > SHORT_LIFE_S:
        print_text(DEPENDS_ON_ISSUER, err=True)
    if session.as_json:
        print_json(response)
        return
    click.echo(escape(token))
    hosts = "one host" if uses == 1 else f"{uses} hosts"
    address = str(response.get("address"))
    note = (
        f"join token {response.get('id')} admits {hosts} until {response.get('expires_at')}. On a new host that can "
        f"reach {address}, run `shoal agent --join-token TOKEN`"
    )
    print_text(escape(note), err=True)
    if is_loopback(address.rpartition(":")[0].strip("[]")):
        print_text("shoal: warning: other hosts cannot reach this agent's loopback address: see --bind", err=True)


@join_token.command("list", short_help="List the agent's join tokens.")
@agent_command
def list_tokens(session: Session) -> None:
    """List the join tokens that the agent has issued, and the hosts that used them.

    \b
    Example:
      shoal join-token list
    """
    headings = ("Id", "Status", "Uses", "Created", "Expires", "Used by")
    listed = session.client.request("GET", JOIN_TOKENS_PATH, answer=JsonObject)
    session.print_rows(convert(listed.get("join_tokens"), list[JsonObject], "join_tokens"), headings, _cells)


@join_token.command(short_help="Revoke a join token.")
@click.argument("token_id", metavar="ID")
@agent_command
def revoke(session: Session, token_id: str) -> None:
    """Revoke a join token, given its ID or the token itself.

    Hosts that have used it stay members. To expel one, see `shoal peers`.

    \b
    Example:
      shoal join-token revoke 1f2e3d4c
    """
    if token_id.strip().startswith(PREFIX):  # a secret does not belong in a URL
        try:
            token_id = parse_join_token(token_id).id
        except MalformedMessage as error:
            raise click.BadParameter(str(error), param_hint="ID") from None
    response = session.client.request("DELETE", f"{JOIN_TOKENS_PATH}/{segment(token_id)}", answer=object)
    session.report(response, f"join token {token_id} is revoked")


def _cells(row: JsonObject) -> list[str]:
    names = row.get("used_by")
    used_by = list(map(str, names)) if isinstance(names, list) else []
    return [
        str(row.get("id")),
        str(row.get("status")),
        f"{len(used_by)}/{row.get('uses')}",
        str(row.get("created_at")),
        str(row.get("expires_at")),
        ",".join(used_by) or "-",
    ]
