"""Commands against agents of another version, as during a rolling upgrade."""

import json

import pytest

from shoal.client.response import Response, rejection_error
from shoal.node.version import VERSION
from tests.shoal.cli.fake_agent import ID_1, listing, member


@pytest.mark.parametrize(("command", "route"), [("status", "status"), ("history", "journal"), ("logs", "logs")])
@pytest.mark.parametrize(
    ("version", "message", "is_too_old"),
    [
        ("0.0.1", "no such path '/v1/cluster/x': the paths under /v1/cluster are keys", True),
        ("0.0.1", "no member 'no such path' is known here", False),
        (VERSION, "no such path", False),
    ],
)
def test_missing_route_means_that_an_older_agent_is_too_old(agent, run, command, route, version, message, is_too_old):
    agent.answer("GET /v1/cluster/identity", {"version": version})
    agent.answer(f"GET /v1/cluster/{route}", {"error": message, "code": "NOT_FOUND"}, 404)
    result = run(command)
    assert result.exit_code == 1
    assert ("too old for this command: upgrade it from 0.0.1" if is_too_old else message) in result.stderr


def test_fields_and_statuses_of_a_newer_agent_are_kept(agent, run):
    newer = member(ID_1, "n1", "draining", zone={"name": "a"})
    agent.answer("GET /v1/cluster/members", listing(newer))
    assert json.loads(run("members", "--json").stdout) == [newer]
    assert "draining" in run("members").stdout


def test_missing_scope_is_read_from_the_challenge_whatever_the_message():
    response = Response(403, b"reworded", 'Bearer error="insufficient_scope", scope="node:read"')
    assert str(rejection_error("URL", response, "in FILE")) == "the token in FILE does not have the node:read scope"


def test_rejected_host_is_not_mistaken_for_a_rejected_token():
    message = "the Host 'token.example' is not allowed"
    assert message in str(rejection_error("URL", Response(403, message.encode()), "in FILE"))
