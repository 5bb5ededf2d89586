"""A command line that is written for Consul or Serf is a usage error that says what to write instead."""

import re

import click
import pytest

from shoal.cli.hints import ADVICE
from shoal.cli.root import shoal


def commands(command=shoal, path=()):
    """Yield every command with the words that select it."""
    yield path, command
    if isinstance(command, click.Group):
        ctx = click.Context(command)
        for name in command.list_commands(ctx):
            yield from commands(command.get_command(ctx, name), (*path, name))


@pytest.fixture
def error_of(agent, run):
    def read(line):
        result = run(*line.split())
        assert (result.exit_code, agent.asked) == (2, []), line
        return result.stderr.partition("Error: ")[2]

    return read


@pytest.mark.slow
@pytest.mark.parametrize("value", ["", "=x"])
def test_every_long_flag_with_one_dash_is_suggested_with_two(error_of, value):
    for path, command in commands():
        options = [one for one in command.params if isinstance(one, click.Option)]
        flags = [flag for one in options for flag in (*one.opts, *one.secondary_opts) if flag.startswith("--")]
        for flag in (*flags, "--help"):
            line = " ".join((*path, flag[1:] + value))
            assert f"'{flag}'" in error_of(line), line


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("maint -enable -reason deploy", "'--enable'"),
        ("maint -enabel", "'--enable'"),
        ("maint --reason -enable -service=web", "'--service'"),
        ("-http=127.0.0.1:1 members", "'--http'"),
        ("keys -token t list", "'--token'"),
        ("members -http-addr=127.0.0.1:1", "'--http'"),
        ("members -format=json", "'--json'"),
        ("agent -node n1", "'--name'"),
        ("agent --node n1", "'--name'"),
        ("agent -retry-join a", "'--join'"),
        ("agent -config-file a", "'--config'"),
        ("agent -hcl a", "--config"),
        ("agent -encrypt=a", "'--key-file'"),
        ("agent -bootstrap-expect 3", "no servers"),
        ("keys -install a", "`shoal keys add`"),
        ("monitor -log-level debug", "`shoal logs`"),
        ("keyring -list", "`shoal keys`"),
        ("--token t snapshot save a", "`shoal backup`"),
        ("keygen", "`shoal keys new FILE`"),
        ("catalog nodes", "`shoal members`"),
        ("acl token list", "`shoal token`"),
        ("validate a", "`shoal config check`"),
        ("watch -type=event", "`shoal monitor`"),
        ("tls ca create", "`shoal init --tls DIR`"),
        ("operator raft list-peers", "`shoal status`"),
        ("reachability", "`shoal status`"),
        ("kv get a", "no key-value store"),
    ],
)
def test_error_names_the_counterpart(error_of, line, hint):
    assert hint in error_of(line)


@pytest.mark.parametrize(
    "line",
    [
        "maint -e",
        "maint --reason -enable -e",
        "members -enable",
        "version -node",
        "leave -encrypt",
        "agent -raft-protocol 3",
        "agent -broadcast-timeout 5s",
        "members -tls-server-name a",
        "logs -nabc",
        "logs --level bad --token -no-follow",
        "keys snapshot",
        "token -list",
    ],
)
def test_no_hint_without_a_counterpart(error_of, line):
    assert not re.search("(?i)did you mean|`", error_of(line))


@pytest.mark.parametrize("word", ["-encrypt=S3cret", "-unknown=S3cret", "-tS3cret"])
def test_value_is_not_repeated(error_of, word):
    assert "S3cret" not in error_of(f"agent {word}")


@pytest.mark.parametrize("line", ["logs -n5 --no-follow", "maint --enable --reason -enable", "services -- -watch"])
def test_valid_line_with_one_dash_reaches_the_agent(agent, run, line):
    run(*line.split())
    assert agent.asked


def test_suggested_commands_exist(run):
    for line in re.findall("`shoal (.*?)`", " ".join(ADVICE.values())):
        assert run(*line.split(), "--help").exit_code == 0, line
