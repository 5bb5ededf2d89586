"""Commands for a node's data directory: backup and restore."""

from pathlib import Path

import click

from shoal.cli.output import print_text
from shoal.cli.parameter import PathParam
from shoal.cli.root import Failure
from shoal.client.token_file import find_in_data_dir
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.error import StoreError
from shoal.protocol.escape import escape
from shoal.protocol.ulid import format_ulid


@click.command()
@click.argument("file", type=PathParam())
@click.option("--data-dir", metavar="DIR", envvar="SHOAL_DATA_DIR", type=PathParam(), show_envvar=True,
              help="The agent's data directory.")  # fmt: skip
def backup(file: Path, data_dir: Path | None) -> None:
    """Back up a node's state and keys to FILE.

    Run this on the node's machine; the agent can keep running. FILE is replaced atomically and is readable only by its
    owner. Keep it secret, because anyone who has it can impersonate the node.

    \b
    Example:
      shoal backup /backup/n1.shoal
    """
    try:
        identity = write_backup(find_in_data_dir(DATABASE_NAME, data_dir).parent, file)
    except StoreError as error:
        raise Failure(str(error)) from None
    print_text(
        escape(f"wrote {file}, a backup of node {format_ulid(identity.id)}; it contains keys, so keep it secret")
    )


@click.command()
@click.argument("file", type=PathParam())
@click.option("--data-dir", metavar="DIR", envvar="SHOAL_DATA_DIR", type=PathParam(), required=True,
              show_envvar=True, help="Target directory; must be empty or not exist.")  # fmt: skip
def restore(file: Path, data_dir: Path) -> None:
    """Restore a node from the backup FILE into an empty data directory.

    An agent started in that directory has the original node's identity. Stop the original first: other members reject
    the restored node while the original is running.

    \b
    Example:
      shoal restore /backup/n1.shoal --data-dir /var/lib/shoal
    """
    try:
        identity = restore_backup(file, data_dir)
    except StoreError as error:
        raise Failure(str(error)) from None
    print_text(
        escape(
            f"restored node {format_ulid(identity.id)} into {data_dir}; make sure that the original node is stopped, "
            "or other members will reject this one"
        )
    )
