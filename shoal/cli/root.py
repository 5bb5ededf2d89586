"""The top-level command: the command table and error reporting."""

import errno
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NoReturn
lazy import sqlite3
lazy import ssl

import click
lazy from click.shell_completion import add_completion_class

from shoal.cli.lazy_group import LIST_WORDS, LazyGroup, Table, long_flags, print_option, split_shared_options
from shoal.cli.output import escape_unencodable_output, json_option, print_json, print_text
from shoal.node.process.shell import escape_message
from shoal.node.process.startup_gc import resume_gc
from shoal.node.process.stop_signal import EXIT_INTERRUPTED
from shoal.node.version import VERSION
from shoal.protocol.error import InvalidRequest
lazy from shoal.cli.bash_completion import WholeWordComplete
lazy from shoal.cli.hints import describe_misread_option, describe_unknown_option
lazy from shoal.node.config.secret_text import find_secrets, hide_secrets, mask_quoted_urls

EXIT_FAILED = 1
FULL_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
"""A write has hit the limit of the disk, the quota or the file size."""
_ARGUMENTS = "shoal.arguments"
"""The key of the command line in click's `Context.meta`."""

SECTIONS: dict[str, Table] = {
    "Run a cluster": {
        "up": ("shoal.cli.agent:up", "Run a local cluster with a live status table."),
        "init": ("shoal.cli.init:init", "Create the keys and settings of a secured cluster."),
        "agent": ("shoal.cli.agent:agent", "Run a node in the foreground."),
        "join-token": ("shoal.cli.join_token:join_token", "Create, list and revoke join tokens for new hosts."),
        "config": ("shoal.cli.config:config", "Validate or show the configuration, or set up monitoring."),
        "reload": ("shoal.cli.config:reload", "Reload the agent's configuration."),
    },
    "Manage members": {
        "members": ("shoal.cli.members:members", "List the members of the cluster."),
        "join": ("shoal.cli.membership:join", "Join the agent to a cluster."),
        "leave": ("shoal.cli.membership:leave", "Leave the cluster gracefully and stop the agent."),
        "force-leave": ("shoal.cli.membership:force_leave", "Mark a failed member as left."),
        "tags": ("shoal.cli.membership:tags", "Show or change the agent's tags."),
        "peers": ("shoal.cli.peers:peers", "List, invite, rename and revoke peers."),
    },
    "Find services and members": {
        "services": ("shoal.cli.services:services", "List, register and deregister services."),
        "maint": ("shoal.cli.maint:maint", "Start or end maintenance for the node or a service."),
        "expect": ("shoal.cli.expect:expect", "Say where a service must be running, or that it never pages."),
        "wait": ("shoal.cli.wait:wait", "Wait for the agent, for members or for a service."),
        "owner": ("shoal.cli.lookup:owner", "Show the member that owns a key."),
        "rtt": ("shoal.cli.lookup:rtt", "Estimate the round-trip time between two members."),
    },
    "Send and receive events": {
        "event": ("shoal.cli.messaging:event", "Fire a user event."),
        "query": ("shoal.cli.messaging:query", "Send a query and print the responses."),
        "monitor": ("shoal.cli.monitor:monitor", "Stream member, service, check and user events."),
        "handlers": ("shoal.cli.handlers:handlers", "List or test event handlers and webhooks."),
    },
    "Troubleshoot": {
        "status": ("shoal.cli.status:status", "Check the whole cluster for problems."),
        "ui": ("shoal.cli.ui:ui", "Print the dashboard's URL, or open it."),
        "explain": ("shoal.cli.explain:explain", "Explain a member's status."),
        "history": ("shoal.cli.history:history", "Show what has happened, from the agent's journal."),
        "health": ("shoal.cli.info:health", "Check whether the agent is healthy."),
        "info": ("shoal.cli.info:info", "Show the agent's identity and statistics."),
        "logs": ("shoal.cli.diagnostics:logs", "Follow the agent's log."),
        "debug": ("shoal.cli.diagnostics:debug", "Write a support bundle without secrets."),
        "version": ("shoal.cli.root:version", "Print the version."),
    },
    "Secure and back up": {
        "keys": ("shoal.cli.keys:keys", "Create, list and rotate cluster keys."),
        "token": ("shoal.cli.token:token", "Create, list and revoke API tokens."),
        "license": ("shoal.cli.license:license", "Issue, inspect and renew licenses."),
        "backup": ("shoal.cli.backup:backup", "Back up a node's state and keys."),
        "restore": ("shoal.cli.backup:restore", "Restore a node from a backup."),
    },
}
"""The summaries are repeated here so that `shoal --help` imports no command."""
COMMANDS = {name: row for section in SECTIONS.values() for name, row in section.items()}
COMMON = ("up", "init", "agent", "join-token", "members", "leave", "force-leave", "services", "status", "ui", "logs")
LISTINGS = ("members", "tags", "maint")
"""Commands that list something and take no argument, so that a `list` or `ls` after them can be ignored."""

HELP = """Shoal provides cluster membership, failure detection and service discovery without a central server.

\b
Try five nodes on this machine:
  shoal up
Or start a secured cluster on one machine, and create a token for another:
  shoal init cluster
  shoal agent --config cluster/shoal.toml
  shoal join-token create
On the other machine:
  shoal agent --join-token TOKEN
Then list the members:
  shoal members

Most commands connect to a running agent, by default the one on this machine. Use --http to choose another, and --json
for machine-readable output. On the agent's machine they read its admin token from the data directory; elsewhere, pass
--token or --token-file. These options can come before or after the command. `shoal COMMAND --help` lists each command's
options and environment variables.

The exit code is 0 on success, 1 on failure, 2 for a usage error and 130 if the command is interrupted.

\b
To enable tab completion in bash (for zsh, use zsh_source):
  eval "$(_SHOAL_COMPLETE=bash_source shoal)"
"""
_COMMON_ROWS = "".join(f"  {name:13}{COMMANDS[name][1]}\n" for name in COMMON)
SUMMARY = f"""Usage: shoal [OPTIONS] COMMAND [ARGS]...

Cluster membership and service discovery without a central server.

Common commands:
{_COMMON_ROWS}
Start with `shoal up`. Most commands connect to the agent on this machine; use
--http to choose another, and --json for machine-readable output.

`shoal --help` lists all commands, and `shoal COMMAND --help` explains one."""


class Failure(click.ClickException):
    """A failed command. Click prints the message to standard error and exits with code 1."""

    exit_code = EXIT_FAILED

    def show(self, file: Any = None) -> None:
        print_text(f"shoal: {escape_message(self.format_message())}", err=True)


@contextmanager
def _hiding_secrets(arguments: Sequence[str]) -> Iterator[None]:
    """Keep the tokens, keys and passwords of a command line out of its error message, which often ends up in a log."""
    try:
        yield
    except click.ClickException as error:
        message = error.format_message()
        hidden = mask_quoted_urls(message, arguments)
        hidden = hide_secrets(hidden, (secret for argument in arguments for secret in find_secrets(argument)))
        if hidden == message:
            raise
        if isinstance(error, click.UsageError):
            raise click.UsageError(hidden, error.ctx) from None
        vars(error)["message"] = hidden  # keeps the exit code and format of a subclass
        raise


@contextmanager
def _suggesting_options(arguments: Sequence[str]) -> Iterator[None]:
    """Name the option that was probably meant in the error about an unknown one."""
    try:
        yield
    except click.NoSuchOption as error:
        if error.ctx is None:
            raise
        raise click.UsageError(describe_unknown_option(error.ctx, error, long_flags(error.ctx)), error.ctx) from None
    except click.BadParameter as error:
        if error.ctx is None or error.param is None:
            raise
        if message := describe_misread_option(error.ctx, error.param, arguments, long_flags(error.ctx)):
            raise click.UsageError(message, error.ctx) from None
        raise


class Commands(LazyGroup):
    """The top-level group, which turns exceptions into messages and exit codes."""

    table = COMMANDS

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        width = max(map(len, COMMANDS))
        for title, section in SECTIONS.items():
            with formatter.section(title):
                formatter.write_dl([(name.ljust(width), line) for name, (_, line) in section.items()])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, args = super().resolve_command(ctx, args)
        shared, rest = split_shared_options(args)
        if name in LISTINGS and rest and rest[0] in LIST_WORDS:
            args = shared + rest[1:]
        return name, command, args

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        arguments = ctx.meta[_ARGUMENTS] = tuple(args)
        with _hiding_secrets(arguments), _suggesting_options(arguments):
            return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        arguments = ctx.meta[_ARGUMENTS]
        with _hiding_secrets(arguments), _suggesting_options(arguments):
            return self._invoke_command(ctx)

    def _invoke_command(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except InvalidRequest as error:
            raise Failure(str(error)) from None
        except KeyboardInterrupt:
            ctx.exit(EXIT_INTERRUPTED)


def list_versions() -> dict[str, str]:
    """Return the versions of Shoal, and of the software that a package or an image bundles with it."""
    return {
        "version": VERSION,
        "python": sys.version.split()[0],
        "openssl": ssl.OPENSSL_VERSION.split()[1],
        "sqlite": sqlite3.sqlite_version,
    }


def describe_versions() -> str:
    """Return the versions as one line."""
    return "shoal {version} (Python {python}, OpenSSL {openssl}, SQLite {sqlite})".format_map(list_versions())


@click.group(
    cls=Commands, help=HELP, context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110}
)
@print_option("--version", describe_versions, "Print the version and exit.")
@print_option("-h", lambda: SUMMARY, "Show the common commands and exit.")
@click.pass_context
def shoal(ctx: click.Context) -> None:
    """The help text is in `HELP`."""
    if ctx.invoked_subcommand != "agent":  # which has most of its imports still to do
        resume_gc()


@click.command()
@json_option
def version(as_json: bool) -> None:
    """Print the versions of Shoal, Python, OpenSSL and SQLite.

    \b
    Example:
      shoal version --json
    """
    if as_json:
        print_json(list_versions())
    else:
        click.echo(describe_versions())


def run(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run one command line (default: the process's own) and exit with its code."""
    escape_unencodable_output()
    if "_SHOAL_COMPLETE" in os.environ:
        add_completion_class(WholeWordComplete)
    try:
        shoal.main(args=arguments, prog_name="shoal")
    except KeyboardInterrupt:
        sys.exit(EXIT_INTERRUPTED)
    except BrokenPipeError:
        _exit_without_flushing()
    except OSError as error:
        if error.errno not in FULL_ERRORS:
            raise
        with suppress(OSError):  # standard error may be on the same disk
            Failure(f"write error: {error.strerror}").show()
        _exit_without_flushing()


def _exit_without_flushing() -> NoReturn:
    """Discard the output that could not be written. Otherwise the flush at exit would complain again."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
    sys.exit(EXIT_FAILED)
