"""The options, credentials and output helpers shared by all commands that talk to an agent."""

import functools
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from shoal.cli.output import json_option, print_json, print_table, print_text
from shoal.cli.parameter import PathParam, VariableOption
from shoal.cli.root import Failure
from shoal.client.error import ClientError, RefusedError
from shoal.client.exchange import DEFAULT_URL
from shoal.client.http import Client
from shoal.client.local_agent import find_certificate, find_local_agent
from shoal.client.response import Cause, Response, find_cause
from shoal.client.token_file import find_owning_directory, find_token
from shoal.client.tolerant import read_tolerantly
from shoal.node.config.text import BLANKS
from shoal.node.process.shell import escape_message, quote_path, quote_word
from shoal.node.version import VERSION

JsonObject = dict[str, Any]
"""A response that has no type in `answers`."""

COMMANDS_BY_ROUTE = {
    "GET /v1/peers": "`shoal peers list`",
    "GET /v1/cluster/members": "`shoal members`",
    "GET /v1/agent/members": "`shoal members`",
    "GET /v1/cluster/keys": "`shoal keys list`",
    "GET /v1/cluster/tokens": "`shoal token list`",
    "GET /v1/cluster/services": "`shoal services`",
    "DELETE /v1/peers/self": "`shoal peers remove-self`",
}
"""The agent's error messages suggest routes. On the command line, the equivalent command is shown instead."""

_ROUTE = re.compile(r"(?:GET|POST|PUT|DELETE) /v1/[\w/-]+")


class _TolerantClient(Client):
    """A client whose responses stay whole, and may come from an agent of another version."""

    def _decode[T](self, response: Response, answer: type[T]) -> T:
        return read_tolerantly(response.json(), answer)


@dataclass(frozen=True, slots=True)
class Session:
    """A command's client for the agent, and its output format."""

    client: Client
    as_json: bool

    def print_rows[T](
        self, rows: Sequence[T], headings: Sequence[str], cells: Callable[[T], Sequence[str]], nothing: str = ""
    ) -> None:
        """Print a list as JSON or as a table. For an empty table, print the message `nothing` if one is given."""
        if self.as_json:
            print_json(rows)
        elif not rows and nothing:
            print_text(nothing)
        else:
            print_table(headings, [cells(row) for row in rows])

    def report(self, response: Any, message: str) -> None:
        """Print the result of a change: the response with --json, and otherwise the message."""
        if self.as_json:
            print_json(response)
        else:
            print_text(escape_message(message))


def agent_command(function: Callable[..., None]) -> Callable[..., None]:
    """Add the connection options and --json to a command, which receives them as `session`."""

    @json_option
    @functools.wraps(function)
    def command(as_json: bool, **options: Any) -> None:
        try:
            session = Session(connect(click.get_current_context()), as_json)
            function(session=session, **{name: value for name, value in options.items() if name not in AGENT_OPTIONS})
        except RefusedError as error:
            raise Failure(_explain_too_old(session.client, error) or name_commands(str(error))) from None
        except ClientError as error:
            raise Failure(name_commands(str(error))) from None

    return connection_options(command)


def _explain_too_old(client: Client, error: RefusedError) -> str:
    """Return the message for a route that the agent lacks until it is upgraded, or else an empty string."""
    if error.code and find_cause(error.status, error.sentence)[0] is Cause.UNKNOWN_ROUTE:
        with suppress(ClientError):
            version = client.identity()["version"]
            theirs, ours = ([int(number) for number in re.findall(r"\d{1,9}", one)] for one in (version, VERSION))
            if theirs < ours:
                return f"the agent at {client.url} is too old for this command: upgrade it from {version} to {VERSION}"
    return ""


def connection_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options that `connect` reads to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def connect(ctx: click.Context) -> Client:
    """Create the client from a command's options. Raises a usage error, or ClientError for an unusable token file."""
    given = ctx.params
    url = given["url"].strip(BLANKS)
    data_dir = given["data_dir"]
    if ctx.get_parameter_source("url") is ParameterSource.DEFAULT:
        url, data_dir = find_local_agent(data_dir or find_owning_directory(given["token_file"]))
    try:
        client = _TolerantClient(
            url,
            ca_file=given["ca_file"],
            client_cert=given["client_cert"],
            client_key=given["client_key"],
        )
    except ClientError as error:
        raise click.BadParameter(str(error), param_hint="--http") from None
    client.find_certificate = functools.partial(find_certificate, client.url, data_dir)
    client.token, client.token_origin = _choose_token(ctx, client.url, data_dir)
    return client


def _choose_token(ctx: click.Context, url: str, data_dir: Path | None) -> tuple[str, str]:
    """Return the token and its origin. Flags override variables, and a token overrides a token file."""
    token = (ctx.params["token"] or "").strip(BLANKS)
    file = ctx.params["token_file"]
    typed = {
        name
        for name in ("token", "token_file", "data_dir")
        if ctx.params[name] and ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE
    }
    if typed >= {"token", "token_file"}:
        raise click.UsageError("pass either --token or --token-file, not both")
    if token and ("token" in typed or not typed):
        return token, "given with --token" if typed else "in SHOAL_TOKEN"
    has_address = ctx.get_parameter_source("url") is not ParameterSource.DEFAULT
    return find_token(url, file, data_dir, is_directory_typed="data_dir" in typed, has_address=has_address)


_OPTIONS = (
    click.option("--http", "url", metavar="URL", envvar="SHOAL_HTTP_ADDR", default=DEFAULT_URL, show_default=True,
                 show_envvar=True, cls=VariableOption, help="HTTP address of the agent, if it is not the local one."),
    click.option("--token", metavar="TOKEN", envvar="SHOAL_TOKEN", default="", show_envvar=True, cls=VariableOption,
                 help="API token. Defaults to the admin token of the agent on this machine."),
    click.option("--token-file", metavar="FILE", envvar="SHOAL_TOKEN_FILE", type=PathParam(), show_envvar=True,
                 cls=VariableOption, help="Read the token from FILE, which must not be readable by other users."),
    click.option("--data-dir", metavar="DIR", envvar="SHOAL_DATA_DIR", type=PathParam(), show_envvar=True,
                 cls=VariableOption, help="The agent's data directory, which contains admin.token."),
    click.option("--ca-file", metavar="FILE", envvar="SHOAL_CA_FILE", type=PathParam(), show_envvar=True,
                 cls=VariableOption,
                 help="CA certificate (PEM) for verifying an https:// agent. The local agent needs none."),
    click.option("--client-cert", metavar="FILE", envvar="SHOAL_CLIENT_CERT", type=PathParam(), show_envvar=True,
                 cls=VariableOption, help="Client certificate (PEM), if the agent requires one."),
    click.option("--client-key", metavar="FILE", envvar="SHOAL_CLIENT_KEY", type=PathParam(), show_envvar=True,
                 cls=VariableOption, help="Private key (PEM) for --client-cert, if it is in a separate file."),
)  # fmt: skip
AGENT_OPTIONS = frozenset({"url", "token", "token_file", "data_dir", "ca_file", "client_cert", "client_key"})
"""The parameter names of these options."""


def repeat_connection_options(ctx: click.Context) -> str:
    """Return the connection options of this command line for use in another, except for a token."""
    repeatable = AGENT_OPTIONS - {"token"}
    words = []
    for option in ctx.command.params:
        name = option.name or ""
        is_typed = ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE
        if name in repeatable and is_typed and ctx.params[name]:
            words += [option.opts[0], quote_path(ctx.params[name])]
    return " ".join(words)


def suggest_command(*words: str) -> str:
    """Return a `shoal` command for a message, in backticks. It reaches the same agent as the running command."""
    connection = repeat_connection_options(click.get_current_context())
    return "`{}`".format(" ".join(filter(None, ("shoal", connection, *map(quote_word, words)))))


def name_commands(message: str) -> str:
    """Replace the routes in an error message with the equivalent commands."""
    return _ROUTE.sub(lambda found: COMMANDS_BY_ROUTE.get(found[0], found[0]), message)
