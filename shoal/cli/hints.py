"""Error messages for unknown commands and options, which are often those of Consul or Serf.

This module is imported only after a mistake, and never makes a command line valid.
"""

import re
from collections.abc import Sequence

import click

from shoal.node.runtime.suggestion import find_near, find_typo, suggest

_NO_LOGIN = "Shoal has no auth methods, so use `shoal token`"
_NO_MESH = "Shoal has no service mesh"
_NO_SERVERS = "Shoal has no servers, so leave it out"

ADVICE = {
    "shoal acl": "use `shoal token`",
    "shoal catalog": "use `shoal services` or `shoal members`",
    "shoal connect": _NO_MESH,
    "shoal exec": "Shoal has no remote execution, but `shoal query` runs the handlers that members have configured",
    "shoal intention": _NO_MESH,
    "shoal keygen": "use `shoal keys new FILE`",
    "shoal keyring": "use `shoal keys`",
    "shoal kv": "Shoal has no key-value store",
    "shoal lock": "Shoal has no locks",
    "shoal login": _NO_LOGIN,
    "shoal logout": _NO_LOGIN,
    "shoal operator": "Shoal has no Raft peers, so use `shoal status` to check the cluster",
    "shoal peering": "Shoal has no cluster peering, because all datacenters join one cluster",
    "shoal reachability": "use `shoal status` or `shoal explain NODE`",
    "shoal snapshot": "use `shoal backup` or `shoal restore`",
    "shoal tls": "use `shoal init --tls DIR` to create a CA, or `shoal keys ca` to print its certificate",
    "shoal validate": "use `shoal config check`",
    "shoal watch": "use `shoal monitor` or `shoal services NAME --watch`",
    "shoal agent --bootstrap": _NO_SERVERS,
    "shoal agent --bootstrap-expect": _NO_SERVERS,
    "shoal agent --dev": "use `shoal up`",
    "shoal agent --hcl": "use --config with a file",
    "shoal agent --rpc-addr": "use --rpc",
    "shoal agent --server": _NO_SERVERS,
    "shoal event --name": "use `shoal event NAME`",
    "shoal keys --install": "use `shoal keys add`",
    "shoal keys --list": "use `shoal keys list`",
    "shoal keys --remove": "use `shoal keys retire`",
    "shoal keys --use": "use `shoal keys use`",
    "shoal monitor --log-level": "use `shoal logs`",
    "shoal services register --name": "use `shoal services register NAME`",
    "shoal services deregister --id": "use `shoal services deregister ID`",
}
"""What to do in place of a command or option of Consul or Serf."""

RENAMED_FLAGS = {
    "--client": "--consul-http",
    "--config-file": "--config",
    "--dns-port": "--dns",
    "--domain": "--dns-domain",
    "--encrypt": "--key-file",
    "--format": "--json",
    "--http-addr": "--http",
    "--http-port": "--consul-http",
    "--iface": "--bind",
    "--keyring-file": "--key-file",
    "--node": "--name",
    "--node-meta": "--tag",
    "--recursor": "--dns-recursor",
    "--rejoin": "--rejoin-after-leave",
    "--retry-join": "--join",
    "--rpc-addr": "--http",
    "--snapshot": "--data-dir",
}
"""Shoal's name for a flag of Consul or Serf. It is suggested only by the commands that have it."""

_LONG_FLAG = re.compile(r"-[a-z][a-z-]+")
"""A long flag with one dash. Any other word may be a short flag with a value, which must not be repeated."""


def describe_unknown_command(ctx: click.Context, name: str, known: Sequence[str]) -> str:
    """Return the error message for a command that a group does not have."""
    advice = ADVICE.get(f"{ctx.command_path} {name}")
    hint = f"; {advice}" if advice else suggest(name, known)
    return f"unknown command {name!r}{hint}"


def describe_unknown_option(ctx: click.Context, error: click.NoSuchOption, flags: Sequence[str]) -> str:
    """Return the error message for an option that a command does not have. `flags` are its long flags."""
    # Click fails to find `-enable`, and while it handles that error, reads the word as `-e -n -a ...`.
    whole_word = error.__context__
    if isinstance(whole_word, click.NoSuchOption) and _LONG_FLAG.fullmatch(whole_word.option_name):
        word = whole_word.option_name
        # A flag that only shares a word with one of Shoal's, as `-raft-protocol` does, usually means something else.
        meant = find_typo(word, flags)
        return _describe_option(ctx, word, flags, [meant] if meant else [])
    near = find_near(error.option_name, error.possibilities or ())  # click's own suggestions are too loose
    return _describe_option(ctx, error.option_name, flags, near)


def describe_misread_option(
    ctx: click.Context, parameter: click.Parameter, arguments: Sequence[str], flags: Sequence[str]
) -> str | None:
    """Return the error message for a long flag that click has read as a short one with a value.

    `-no-follow` is `-n o-follow` to click. The result is None if the parameter's value is wrong for another reason.
    """
    for argument in arguments:
        word = argument.partition("=")[0]
        if word[:2] in parameter.opts and f"-{word}" in flags:
            return _describe_option(ctx, word, flags, ())
    return None


def _describe_option(ctx: click.Context, word: str, flags: Sequence[str], similar: Sequence[str]) -> str:
    """Return the message with the advice for a word, or else its counterpart, or else the similar flags."""
    message = f"No such option {word!r}."
    flag = f"--{word.lstrip('-')}"
    if advice := ADVICE.get(f"{ctx.command_path} {flag}"):
        return f"{message} {advice[0].upper()}{advice[1:]}."
    exact = [one for one in (flag, RENAMED_FLAGS.get(flag)) if one in flags and one != word]
    near = exact[:1] or similar
    return f"{message} Did you mean {' or '.join(map(repr, near))}?" if near else message
