"""Arguments and options that several commands share: a node's address, a tag, the operator's key."""

from pathlib import Path
from typing import TYPE_CHECKING

import click

from shoal.node.config.text import check_one_address, read_path, split_tag, unquote, unquote_path
from shoal.protocol.address import split_host_port

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

NEVER = "never"
"""What may stand in place of a time after which something expires."""


class AddressParam(click.ParamType[str]):
    """host:port or [v6]:port, the host an IP address or a DNS name; checked before any agent is asked."""

    name = "host:port"

    def __init__(self, default_port: int | None = None) -> None:
        """Accept a host alone only if there is a default port."""
        self._default_port = default_port

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Check the text, and return it without surrounding whitespace and quotes."""
        text = unquote(str(value))
        try:
            check_one_address(text)
            _, port = split_host_port(text, self._default_port)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if port == 0:
            self.fail(f"{text!r} has port 0: give the port that the node listens on", param, ctx)
        return text


class TagParam(click.ParamType[tuple[str, str]]):
    """A tag as k=v; the value may be empty and have more = in it."""

    name = "k=v"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> tuple[str, str]:
        """Split the text at the first =."""
        if isinstance(value, tuple):
            return value
        try:
            return split_tag(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)


class VariableOption(click.Option):
    """An option whose environment variable is read as the agent reads its own. An empty one counts as not set."""

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        """Return the variable without surrounding whitespace and quotes."""
        return unquote(super().resolve_envvar_value(ctx) or "") or None


class PathParam(click.ParamType[Path | None]):
    """A path. An empty one counts as not given: it would be the current directory."""

    name = "path"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Path | None:
        """Return the path, or None for an empty one."""
        try:
            if text := unquote_path(str(value)):
                return read_path(text)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if param is not None and param.required:
            self.fail("it is empty", param, ctx)
        return None

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list["CompletionItem"]:
        """Return that the shell completes names of files."""
        from click.shell_completion import CompletionItem

        return [CompletionItem(incomplete, type="file")]


def read_lifetime_ms(text: str) -> int | None:
    """Parse the duration given to --expires. None means never."""
    from shoal.node.config.parse import parse_duration

    try:
        return None if text.strip().lower() == NEVER else round(parse_duration(text.strip()) * 1000)
    except ValueError as error:
        raise click.BadParameter(f"{error}, or {NEVER}", param_hint="--expires") from None


operator_option = click.option(
    "--operator-key", metavar="FILE", type=PathParam(),
    help="Sign with this operator key. Required if nodes use --revocation-operator-key.",
)  # fmt: skip
