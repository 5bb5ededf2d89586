"""Parameter types and options that several commands share."""

from pathlib import Path

import click
lazy from click.shell_completion import CompletionItem

from shoal.node.config.text import BLANKS, check_one_address, doubt_tag, read_path, split_tag, unquote
from shoal.protocol.address import split_host_port
lazy from shoal.node.config.parse import parse_duration

NEVER = "never"
"""The value of --expires that disables expiry."""


class AddressParam(click.ParamType[str]):
    """A host:port or [IPv6]:port. The port is optional if there is a default."""

    name = "host:port"

    def __init__(self, default_port: int | None = None) -> None:
        self._default_port = default_port

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> str:
        text = str(value).strip(BLANKS)
        try:
            check_one_address(text)
            _, port = split_host_port(text, self._default_port)
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if port == 0:
            self.fail(f"{text!r} has port 0: specify the port that the node listens on", param, ctx)
        return text


class TagParam(click.ParamType[tuple[str, str]]):
    """A tag as key=value. The value may be empty or contain further equals signs."""

    name = "k=v"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> tuple[str, str]:
        if isinstance(value, tuple):
            return value
        try:
            tag = split_tag(str(value))
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if (doubt := doubt_tag(*tag)) and not (ctx and ctx.resilient_parsing):
            click.echo(f"shoal: warning: {doubt}; for several, repeat the flag", err=True)
        return tag


class DurationParam(click.ParamType[float]):
    """A duration such as 30s or 1h30m, converted to seconds."""

    name = "duration"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> float:
        try:
            return parse_duration(str(value).strip())
        except ValueError as error:
            self.fail(str(error), param, ctx)


class VariableOption(click.Option):
    """An option whose environment variable is unquoted like the agent's. An empty variable counts as unset."""

    def resolve_envvar_value(self, ctx: click.Context) -> str | None:
        return unquote(super().resolve_envvar_value(ctx) or "") or None


class PathParam(click.ParamType[Path | None]):
    """A path. An empty string counts as not given, because it would otherwise mean the current directory."""

    name = "path"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Path | None:
        try:
            if text := str(value).strip(BLANKS):
                return read_path(text, holds_secret=param is not None and param.name == "token_file")
        except ValueError as error:
            self.fail(str(error), param, ctx)
        if param is not None and param.required:
            self.fail("the path must not be empty", param, ctx)
        return None

    def shell_complete(self, ctx: click.Context, param: click.Parameter, incomplete: str) -> list[CompletionItem]:
        return [CompletionItem(incomplete, type="file")]


def read_lifetime_ms(text: str) -> int | None:
    """Parse the duration given to --expires. None means never."""
    try:
        return None if text.strip().lower() == NEVER else round(parse_duration(text.strip()) * 1000)
    except ValueError as error:
        raise click.BadParameter(f"{error} (for no expiry, use {NEVER!r})", param_hint="--expires") from None


operator_option = click.option(
    "--operator-key", metavar="FILE", type=PathParam(),
    help="Sign with this operator key. Required if nodes use --revocation-operator-key.",
)  # fmt: skip
