"""Commands for a node's data directory: backup and restore."""

import time
from pathlib import Path

import click

from shoal.cli.init import CA_KEY
from shoal.cli.output import print_table, print_text
from shoal.cli.parameter import PathParam, VariableOption
from shoal.cli.root import Failure
from shoal.client.token_file import find_in_data_dir
from shoal.node.process.presence import is_missing
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.error import StoreError
from shoal.node.storage.new_files import HOST_CERTIFICATE_FILE_NAME
from shoal.node.storage.token_inventory import ListedToken
from shoal.protocol.escape import escape
from shoal.protocol.license.utc_time import format_utc
from shoal.protocol.ulid import format_ulid

_REMEDIES = {
    "admin": "delete admin.token from the data directory before you start the agent",
    "local": "shoal token revoke ID",
    "cluster": "shoal token revoke ID",
}


@click.command()
@click.argument("file", type=PathParam())
@click.option("--data-dir", metavar="DIR", envvar="SHOAL_DATA_DIR", type=PathParam(), show_envvar=True,
              cls=VariableOption, help="The agent's data directory.")  # fmt: skip
def backup(file: Path, data_dir: Path | None) -> None:
    """Back up a node's state and keys to FILE.

    Run this on the node's machine; the agent can keep running. FILE is replaced atomically and is readable only by its
    owner. Keep it secret, because anyone who has it can impersonate the node.

    \b
    Example:
      shoal backup /backup/n1.shoal
    """
    try:
        directory = find_in_data_dir(DATABASE_NAME, data_dir).parent
        identity = write_backup(directory, file)
    except StoreError as error:
        raise Failure(str(error)) from None
    print_text(
        escape(f"wrote {file}, a backup of node {format_ulid(identity.id)}; it contains keys, so keep it secret")
    )
    if not is_missing(directory / CA_KEY):
        print_text(escape(f"{directory / CA_KEY} is not in the backup: keep a copy, or a restored node cannot sign"))
    elif not is_missing(directory / HOST_CERTIFICATE_FILE_NAME):
        # Only the agent's configuration says where else the key may be.
        print_text(
            f"{CA_KEY} is not in the backup: if this host is a signer, keep a copy, or a restored node cannot sign"
        )


@click.command()
@click.argument("file", type=PathParam())
@click.option("--data-dir", metavar="DIR", envvar="SHOAL_DATA_DIR", type=PathParam(), required=True,
              show_envvar=True, cls=VariableOption,
              help="Target directory; must be empty or not exist.")  # fmt: skip
def restore(file: Path, data_dir: Path) -> None:
    """Restore a node from the backup FILE into an empty data directory.

    An agent started in that directory has the original node's identity. Stop the original first: other members reject
    the restored node while the original is running.

    A restore undoes the revocations made since the backup, so the command lists the tokens that are valid afterward.
    Join tokens are not restored.

    \b
    Example:
      shoal restore /backup/n1.shoal --data-dir /var/lib/shoal
    """
    try:
        restored = restore_backup(file, data_dir)
    except StoreError as error:
        raise Failure(str(error)) from None
    print_text(
        escape(
            f"restored node {format_ulid(restored.id)} into {data_dir}; make sure that the original node is stopped, "
            "or other members will reject this one"
        )
    )
    print_text("A backup has no configuration files: start the agent with the same --config and flags as the original.")
    print_text("Join tokens are not restored: run `shoal join-token create` for hosts that have yet to join.")
    _print_tokens(restored.tokens)
    print_text(
        "Until it syncs with a member, this node also lacks later key rotations, and later revocations of members and "
        "of any cluster token. Once it runs, check `shoal keys list`, `shoal peers revoked` and `shoal token list`."
    )


def _print_tokens(tokens: list[ListedToken]) -> None:
    valid = [token for token in tokens if token.expires_at is None or token.expires_at > time.time()]
    rows = []
    for kind, id, name, allows, expires_at in valid:
        rows.append((kind, id, name, allows, "never" if expires_at is None else format_utc(int(expires_at) * 1000)))
    print_text("These tokens are now valid, even if they were revoked after the backup:")
    print_table(("Kind", "ID", "Name", "Allows", "Expires"), rows)
    if expired := len(tokens) - len(valid):
        print_text(f"Not shown: {expired} that expired according to this machine's clock.")
    print_text("To revoke one:")
    for kind in dict.fromkeys(token.kind for token in valid):
        print_text(f"  {kind}: {_REMEDIES[kind]}")
