"""Commands for API tokens: token create, list, revoke."""

import re
from pathlib import Path

import click

from shoal.api.native.answers import TokenAnswer
from shoal.cli.completion import complete_tokens
from shoal.cli.lazy_group import CommandGroup
from shoal.cli.output import print_json, print_text
from shoal.cli.parameter import NEVER, PathParam, read_lifetime_ms
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command, suggest_command
from shoal.client.error import RefusedError
from shoal.node.process.shell import escape_message
from shoal.protocol.escape import escape

CLUSTER_LIFETIME = "90d"
_ID = re.compile(r"[0-9a-f]{1,16}")


@click.group(cls=CommandGroup)
def token() -> None:
    """Create, list and revoke tokens for the agent's HTTP API.

    A local token is valid only on the agent that created it. On its first start, each agent writes an admin token to
    admin.token in its data directory. A cluster token is signed with the operator key, and is valid on every agent
    that runs with --cluster-tokens.

    The scopes are admin (which allows everything), node:read, agent:read, agent:write, peers.read, peers.write,
    service:read, service:write, event:read and event:write. Of the write scopes, only service:write includes the
    matching read scope.
    """


@token.command(short_help="Create a token and print its secret.")
@click.option("--name", required=True, help="Descriptive name, 1 to 64 characters.")
@click.option("--scope", "scopes", metavar="SCOPE", multiple=True, required=True, help="Grant a scope. Repeatable.")
@click.option("--expires", metavar="TIME",
              help=f"Lifetime, such as 90s, 30m, 24h or 7d (default: {NEVER}, or {CLUSTER_LIFETIME} with --cluster).",
)  # fmt: skip
@click.option("--cluster", "is_cluster", is_flag=True, help="Create a token that every node accepts.")
@click.option("--operator-key", metavar="FILE", type=PathParam(),
              help="Sign the cluster token with this operator key, which is not sent to the agent.")  # fmt: skip
@agent_command
def create(
    session: Session,
    name: str,
    scopes: tuple[str, ...],
    expires: str | None,
    is_cluster: bool,
    operator_key: Path | None,
) -> None:
    """Create a token and print its secret.

    The secret is the only thing written to standard output. Copy it now, because it cannot be shown again.

    Any node that is shown a cluster token can reuse it on the others, so give monitoring read scopes only.

    \b
    Examples:
      shoal token create --name prometheus --scope node:read,service:read
      shoal token create --name ci --scope admin --json | jq -r .token
      shoal token create --cluster --operator-key operator.key --name prometheus --scope node:read,service:read
    """
    wanted = [scope for text in scopes for scope in text.replace(",", " ").split()]  # as `token list` prints them
    if is_cluster != (operator_key is not None):
        raise click.UsageError("a cluster token needs both --cluster and --operator-key FILE")
    if operator_key is not None:
        response = session.client.create_cluster_token(operator_key, name, wanted, _read_cluster_lifetime_s(expires))
    else:
        lifetime_ms = None if expires is None else read_lifetime_ms(expires)
        response = session.client.create_token(name, wanted, None if lifetime_ms is None else lifetime_ms / 1000)
    secret = response["token"]
    _warn_of_missing_reads(wanted)
    if session.as_json:
        print_json({key: response.get(key) for key in ("token", "id", "scopes")})
        return
    click.echo(escape(secret))
    until = f"; it expires at {response['expires_at']}" if response.get("expires_at") else ""
    note = (
        f"copy the secret now, because it will not be shown again{until}. Pass it in SHOAL_TOKEN or --token, "
        f"and revoke it with {suggest_command('token', 'revoke', str(response.get('id')))}"
    )
    print_text(escape_message(note), err=True)


def _warn_of_missing_reads(scopes: list[str]) -> None:
    """Point out write scopes without their read scopes, which Consul's users expect. Only service:write has it."""
    reads = dict.fromkeys(scope.replace("write", "read") for scope in scopes if scope != "service:write")
    missing = ",".join(scope for scope in reads if scope not in scopes)
    if missing and "admin" not in scopes:
        note = f"write does not include read here: if the client also reads, create its token with {missing} as well"
        print_text(escape(note), err=True)


def _read_cluster_lifetime_s(expires: str | None) -> float:
    try:
        lifetime_ms = read_lifetime_ms(CLUSTER_LIFETIME if expires is None else expires)
    except click.BadParameter:  # its message suggests "never"
        lifetime_ms = None
    if not lifetime_ms:
        raise click.BadParameter(
            "a cluster token must expire: give a lifetime such as 24h or 90d", param_hint="--expires"
        )
    return lifetime_ms / 1000


@token.command("list", short_help="List the agent's tokens.")
@agent_command
def list_tokens(session: Session) -> None:
    """List the agent's tokens and the cluster's, including expired ones.

    Secrets are not shown, because only their hashes are stored. A revoked cluster token stays listed until a new
    token needs its slot. "Last used" refers to this agent only.

    \b
    Example:
      shoal token list
    """
    headings = ("Id", "Name", "Scopes", "Created", "Expires", "Last used")
    rows = session.client.tokens()["tokens"]
    if any(row.get("cluster") or row.get("revoked") for row in rows):
        session.print_rows(rows, (*headings, "Kind"), lambda row: [*_cells(row), _kind(row)])
    else:
        session.print_rows(rows, headings, _cells)


@token.command(short_help="Revoke a token.")
@click.argument("token_id", metavar="NAME|ID", shell_complete=complete_tokens)
@agent_command
def revoke(session: Session, token_id: str) -> None:
    """Revoke a token immediately and permanently. You cannot revoke the last admin token that never expires.

    If several tokens have the name NAME, nothing is revoked, and the error lists their IDs.

    A cluster token is revoked on every node. Any agent can do that, without the operator key.

    On a full disk the token is still revoked, but the command fails, because the revocation is not saved yet.

    \b
    Examples:
      shoal token revoke prometheus
      shoal token revoke 1f2e3d4c5b6a7988
    """
    if not token_id or _ID.fullmatch(token_id):  # `segment` rejects an empty one
        try:
            session.report(session.client.revoke_token(token_id), f"token {token_id} is revoked")
        except RefusedError as error:
            if error.status != 404:  # otherwise it may be a name, such as "db"
                raise
        else:
            return
    id = _find_id(session, token_id)
    session.report(session.client.revoke_token(id), f"token {token_id} ({id}) is revoked")


def _find_id(session: Session, name: str) -> str:
    """Return the ID of the only token with a name. A revoked token counts only if there is no other."""
    named = [row for row in session.client.tokens()["tokens"] if row.get("name") == name]
    found = [row for row in named if not row.get("revoked")] or named[-1:]
    if not found:  # the name is not quoted, because it may be a secret that was passed by mistake
        raise Failure("no token has this name or ID: `shoal token list` lists them")
    if len(found) > 1:
        choices = ", ".join(f"{row.get('id')} ({_kind(row)}, created {row.get('created_at')})" for row in found)
        raise Failure(f"{len(found)} tokens are named {name!r}, so none was revoked: pass one of the IDs {choices}")
    return found[0]["id"]


def _cells(row: TokenAnswer) -> list[str]:
    expires = ("expired " if row.get("expired") else "") + (row["expires_at"] or "never")
    return [row["id"], row["name"], ",".join(row["scopes"]), row["created_at"], expires, row.get("last_used_at") or "-"]


def _kind(row: TokenAnswer) -> str:
    kind = "cluster" if row.get("cluster") else "local"
    return f"{kind}, revoked" if row.get("revoked") else kind
