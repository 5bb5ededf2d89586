"""`python -m shoal.kinship keygen` prints a key for `Config(keys=[...])`."""

from base64 import b64encode
from secrets import token_bytes

import click

from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE


@click.group()
def main() -> None:
    """Tools for programs that use the kinship interface."""


@main.command()
def keygen() -> None:
    """Print a new cluster key as base64."""
    click.echo(b64encode(token_bytes(CLUSTER_KEY_SIZE)).decode())


if __name__ == "__main__":
    main()
