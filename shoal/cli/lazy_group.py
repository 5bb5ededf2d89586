"""Click groups that find the command in a command line, suggest one after a typo, and import it lazily."""

from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any, ClassVar

import click
lazy from click.shell_completion import CompletionItem

lazy from shoal.cli.hints import describe_unknown_command

Table = Mapping[str, tuple[str, str]]
"""Maps a command's name to its location ("module:attribute") and its one-line summary."""

LIST_WORDS = ("list", "ls")
CONNECTION_FLAGS = ("--http", "--token", "--token-file", "--data-dir", "--ca-file", "--client-cert", "--client-key")
"""The options in `shoal.cli.session`, repeated here so that a group imports no HTTP client. Each takes one value."""


def print_option(
    flag: str, make_text: Callable[[], str], help: str
) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """Return an option that prints a text and exits, as --help does."""

    def show(ctx: click.Context, _parameter: click.Parameter, is_given: bool) -> None:
        if is_given and not ctx.resilient_parsing:
            click.echo(make_text())
            ctx.exit()

    return click.option(flag, is_flag=True, expose_value=False, is_eager=True, callback=show, help=help)


def split_shared_options(args: list[str]) -> tuple[list[str], list[str]]:
    """Split a command line after its leading connection options and --json."""
    end = 0
    while end < len(args) and (args[end] == "--json" or args[end].partition("=")[0] in CONNECTION_FLAGS):
        end += 2 if args[end] in CONNECTION_FLAGS else 1
    return args[:end], args[end:]


class CommandGroup(click.Group):
    """A group that passes shared options on to its command, accepts `ls` for `list`, and suggests similar commands."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        shared, rest = split_shared_options(args)
        if shared and rest and not rest[0].startswith("-"):
            rest[1:1] = shared  # before the command's own options, which therefore take precedence
        elif shared and rest[:1] == ["--"]:
            return self.parse_args(ctx, shared + rest[1:])
        elif shared and not rest and not ctx.resilient_parsing:
            ctx.fail("missing command, or an option before it is missing its value")
        return super().parse_args(ctx, rest)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args and args[0] in LIST_WORDS and "list" in self.list_commands(ctx):
            args = ["list", *args[1:]]
        if args and not args[0].startswith("-") and args[0] not in self.list_commands(ctx):
            if ctx.resilient_parsing:  # Tab after a typo: offer nothing, and print no error into the command line
                return args[0], click.Command(args[0], add_help_option=False), []
            self.refuse(ctx, args[0])
        return super().resolve_command(ctx, args)

    def refuse(self, ctx: click.Context, name: str) -> None:
        """Exit with a usage error about an unknown command."""
        ctx.fail(describe_unknown_command(ctx, name, self.list_commands(ctx)))


def long_flags(ctx: click.Context) -> list[str]:
    """Return the flags with two dashes that a command accepts."""
    names = [name for one in ctx.command.get_params(ctx) for name in (*one.opts, *one.secondary_opts)]
    if isinstance(ctx.command, CommandGroup):  # it passes these on to its commands
        names += [*CONNECTION_FLAGS, "--json"]
    return [name for name in names if name.startswith("--")]


class LazyGroup(CommandGroup):
    """A group that imports a command only when it is run or its help is shown."""

    table: ClassVar[Table] = {}

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.table)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in self.table:
            return None
        module, _, attribute = self.table[cmd_name][0].partition(":")
        command: click.Command = getattr(import_module(module), attribute)
        return command

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete a command's name without importing any."""
        named = [
            CompletionItem(name, help=line) for name, (_, line) in self.table.items() if name.startswith(incomplete)
        ]
        return [*named, *click.Command.shell_complete(self, ctx, incomplete)]

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        with formatter.section("Commands"):
            formatter.write_dl([(name, line) for name, (_, line) in self.table.items()])
