"""Commands for the cluster's keys: keys new, operator, ca, list, rotate, add, use, retire."""

from collections.abc import Sequence
from pathlib import Path

import click

from shoal.api.answers.rotation_summary import JOIN_TOKENS_KEPT, summarize_rotation
from shoal.api.native.answers import KeyAnswer, KeyChangeAnswer, RotationAnswer
from shoal.cli.completion import complete_keys
from shoal.cli.lazy_group import CommandGroup
from shoal.cli.output import print_json, print_text
from shoal.cli.parameter import PathParam, operator_option
from shoal.cli.root import Failure
from shoal.cli.session import Session, agent_command, suggest_command
from shoal.client.http import KEY_CHANGE_TIMEOUT_S, ROTATE_TIMEOUT_S
from shoal.node.process.shell import quote_path
from shoal.protocol.escape import escape
lazy from shoal.cli.operator_signature import OperatorSignature, parse_key_id
lazy from shoal.node.storage.key_file import write_key_file, write_signing_key
lazy from shoal.protocol.license.signing_key import format_public_key
lazy from shoal.protocol.wire.key_change import KeyStep

KEYS_PATH = "/v1/cluster/keys"
KEY_STATES = {"primary": "in use", "held": "installed"}
"""Labels for the key states that the API reports."""

key_argument = click.argument("key_id", metavar="ID", shell_complete=complete_keys)


@click.group(cls=CommandGroup)
def keys() -> None:
    """Create, list and rotate cluster keys.

    The cluster key admits nodes and protects their traffic. Nodes that share a key file belong to the same cluster.

    \b
    Create a key file, and start every node with it:
      shoal keys new cluster.key
      shoal agent --key-file cluster.key ...
    Rotate the key of a running cluster:
      shoal keys rotate
    Or do the same step by step:
      shoal keys add
      shoal keys list          (repeat until every member has the new key)
      shoal keys use ID
      shoal keys retire OLD_ID

    On a cluster from `shoal init`, add --operator-key operator.key to each change.
    """


@keys.command(short_help="Create a key file for a new cluster.")
@click.argument("file", type=PathParam())
def new(file: Path) -> None:
    """Create a key file for a new cluster.

    FILE contains a random cluster ID and key, and is readable only by its owner. An existing file is never overwritten.
    This command does not need a running agent.

    \b
    Example:
      shoal keys new cluster.key
    """
    write_key_file(file)
    print_text(f"wrote {file}; keep it secret, and start each node with `shoal agent --key-file {quote_path(file)}`")


@keys.command(short_help="Create an operator key.")
@click.argument("file", type=PathParam())
def operator(file: Path) -> None:
    """Create an operator key, and print its public key.

    Start every node with the public key as --revocation-operator-key. Revocations, reinstatements and cluster key
    changes must then be signed with FILE, so a compromised member cannot make them. FILE is readable only by its owner;
    store it away from the nodes.

    \b
    Example:
      shoal keys operator operator.key
    """
    key = write_signing_key(file)
    print_text(f"wrote {file}; start each node with --revocation-operator-key {format_public_key(key.public_key)}")


@keys.command(short_help="Print the certificate of the cluster's CA.")
@agent_command
def ca(session: Session) -> None:
    """Print the certificate of the cluster's CA, with which clients can verify every host.

    \b
    Example:
      shoal keys ca > ca.pem
    """
    certificate = session.client.keys().get("ca_certificate")
    if certificate is None:
        raise Failure("this agent has no CA: create the cluster with `shoal init --tls`, or set http_tls_ca")
    if session.as_json:
        print_json({"ca_certificate": certificate})
        return
    for line in certificate.splitlines():
        print_text(escape(line))


@keys.command("list", short_help="List the cluster keys.")
@agent_command
def list_keys(session: Session) -> None:
    """List the IDs of the agent's cluster keys, and how many members have confirmed that they have each key.

    \b
    Example:
      shoal keys list
    """
    session.print_rows(
        session.client.keys()["keys"],
        ("Key", "State", "Confirmed by"),
        lambda key: (
            key["id"],
            KEY_STATES.get(key["state"], key["state"]),
            f"{key['shown_count']} of {key['member_count']}",
        ),
    )


@keys.command(short_help="Replace the cluster key in one step.")
@operator_option
@agent_command
def rotate(session: Session, operator_key: Path | None) -> None:
    """Create a key, distribute it, switch the cluster to it, and retire all other keys.

    This takes up to a minute if a member is slow to respond. Members that are down receive the key when they return,
    and revoked nodes never do. Join tokens that were created before a node was revoked stop working.

    \b
    Example:
      shoal keys rotate
    """
    done = rotate_key(session, operator_key)
    if session.as_json:
        print_json(done)
    else:
        print_rotation(done)


def rotate_key(session: Session, operator_key: Path | None, just_revoked: Sequence[str] = ()) -> RotationAnswer:
    """Replace the cluster key, signing the changes if an operator key is given."""
    body = None
    if operator_key is not None:
        body = {"statements": OperatorSignature(session.client, operator_key).rotation(just_revoked)}
    path = f"{KEYS_PATH}/rotate"
    return session.client.request("POST", path, body=body, answer=RotationAnswer, timeout=ROTATE_TIMEOUT_S)


def print_rotation(done: RotationAnswer, about_join_tokens: str = JOIN_TOKENS_KEPT) -> None:
    """Print the new key's ID, and the members that do not have it yet."""
    for line in summarize_rotation(done, about_join_tokens):
        print_text(escape(line))


@keys.command(short_help="Create a key and distribute it to all members.")
@operator_option
@agent_command
def add(session: Session, operator_key: Path | None) -> None:
    """Create a key and distribute it to all members. To start using it, run `shoal keys use`.

    \b
    Example:
      shoal keys add
    """
    body = {} if operator_key is None else {"statement": OperatorSignature(session.client, operator_key).new_key()}
    response = session.client.request("POST", KEYS_PATH, body=body, answer=KeyAnswer)
    key_id = response["id"]
    session.report(
        response,
        f"added key {key_id}; once {suggest_command('keys', 'list')} shows that every member has it, "
        f"run {suggest_command('keys', 'use', key_id)}",
    )


@keys.command(short_help="Switch the cluster to another key.")
@key_argument
@click.option(
    "--force",
    is_flag=True,
    help="Switch even if a live member has not confirmed the key. Retiring the old key can then cut it off.",
)
@operator_option
@agent_command
def use(session: Session, key_id: str, force: bool, operator_key: Path | None) -> None:
    """Switch the whole cluster to the key ID.

    This fails until every live member has confirmed that it has the key.

    \b
    Example:
      shoal keys use 1f2e3d4c
    """
    session.report(_change_key(session, "use", key_id, operator_key, force), f"key {key_id} is in use")


@keys.command(short_help="Remove a key from the whole cluster.")
@key_argument
@click.option("--force", is_flag=True, help="Retire the key even if that cuts off a member that lacks the active key.")
@operator_option
@agent_command
def retire(session: Session, key_id: str, operator_key: Path | None, force: bool) -> None:
    """Remove the key ID from the whole cluster.

    You cannot retire the active key, and the command fails until every live member has confirmed that it has the active
    key.

    A member that is down receives the new keys when it returns. If all other members have restarted in the meantime,
    start it with a copy of `cluster.key` from a member's data directory.

    \b
    Example:
      shoal keys retire 9a8b7c6d
    """
    session.report(_change_key(session, "retire", key_id, operator_key, force), f"key {key_id} is retired")


def _change_key(session: Session, step: str, key_id: str, operator_key: Path | None, force: bool) -> object:
    """Use or retire a key, signing the request if an operator key is given."""
    if operator_key is None:
        return (session.client.use_key if step == "use" else session.client.retire_key)(key_id, force=force)
    if all(key["id"] != key_id for key in session.client.keys()["keys"]):
        raise Failure(f"unknown key {escape(key_id)}; see `shoal keys list`")
    statement = OperatorSignature(session.client, operator_key).key_change(KeyStep[step.upper()], parse_key_id(key_id))
    params = {"force": "true"} if force else {}
    body = {"statement": statement}
    return session.client.request("POST", KEYS_PATH, params, body, answer=KeyChangeAnswer, timeout=KEY_CHANGE_TIMEOUT_S)
