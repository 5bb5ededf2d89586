"""Equivalent ways to write a command: options before it, and `list` or `ls` after it."""

import click
import pytest

from shoal.cli.lazy_group import CONNECTION_FLAGS
from shoal.cli.session import connection_options
from tests.shoal.cli.fake_agent import three_members


@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("--http {url} --token list members", "members"),
        ("--http={url} --token=list members ls", "members"),
        ("--http {url} --token list -- members", "members"),
        ("--token other members list --http {url} --token list", "members"),
        ("--http {url} --token other token --token list list", "tokens"),
        ("--json --http {url} --token list keys ls", "keys"),
        ("join-token --http {url} --token list ls", "join-tokens"),
        ("--http {url} --token list services", "services"),
        ("--http {url} --token list services deregister -- -web", "registrations/-web"),
        ("--http {url} --token list maint list", "maintenance"),
    ],
)
def test_leading_options_apply_and_override_variables(agent, run, monkeypatch, closed_address, line, path):
    monkeypatch.setenv("SHOAL_HTTP_ADDR", closed_address)
    monkeypatch.setenv("SHOAL_TOKEN", "variable")
    run(*line.format(url=agent.url).split())
    assert (agent.asked[0].path, agent.asked[0].headers["Authorization"]) == (f"/v1/cluster/{path}", "Bearer list")


def test_json_may_come_first(agent, run):
    agent.answer("GET /v1/cluster/members", three_members())
    assert run("--json", "members").stdout == run("members", "--json").stdout != run("members").stdout


def test_every_connection_option_may_come_first():
    command = click.command("any")(connection_options(lambda: None))
    assert {flag for option in command.params for flag in option.opts} == set(CONNECTION_FLAGS)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("--http", "missing its value"),
        ("--http members", "missing command"),
        ("--token t peers", "missing command"),
        ("--token t membres", "members"),
        ("--token t --bad members", "--bad"),
        ("--token t version", "--token"),
        ("--token t members --token-file f", "not both"),
        ("leave list", "unexpected extra argument"),
        ("license ls", "unknown command 'ls'"),
    ],
)
def test_usage_error_sends_nothing(agent, run, line, message):
    result = run(*line.split())
    assert (result.exit_code, agent.asked) == (2, [])
    assert message in result.stderr
