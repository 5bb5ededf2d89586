"""`shoal token`: creating, listing and revoking tokens."""

import json
from typing import Any

import pytest

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent

SECRET = "shoal-abcdefghijklmnopqrstuvwxyz"
PATH = "/v1/cluster/tokens"


def _made(expires_at: str | None = None) -> dict[str, Any]:
    return {
        "token": SECRET,
        "id": "1f2e3d4c5b6a7988",
        "name": "ci",
        "scopes": ["peers.read", "peers.write"],
        "created_at": "2026-11-21T02:28:23.369Z",
        "expires_at": expires_at,
    }


def test_token_create_prints_the_secret_alone(agent: FakeAgent, run: Run) -> None:
    """The secret alone is on stdout, so that a variable can hold it; the advice is on stderr."""
    agent.answer(f"POST {PATH}", _made(), 201)

    result = run("token", "create", "--name", "ci", "--scope", "peers.read", "--scope", "peers.write")

    assert (result.exit_code, result.stdout) == (0, f"{SECRET}\n")
    assert len(result.stderr.splitlines()) == 1
    assert "shoal token revoke 1f2e3d4c5b6a7988" in result.stderr
    assert SECRET not in result.stderr
    assert agent.last().body == {"name": "ci", "scopes": ["peers.read", "peers.write"]}


def test_token_create_takes_scopes_as_the_list_prints_them(agent: FakeAgent, run: Run) -> None:
    """One --scope may have several scopes, with commas or blanks between them."""
    agent.answer(f"POST {PATH}", _made(), 201)

    run("token", "create", "--name", "ci", "--scope", "peers.read,peers.write", "--scope", "node:read, agent:read")

    assert agent.last().body["scopes"] == ["peers.read", "peers.write", "node:read", "agent:read"]


def test_token_create_json_has_three_keys(agent: FakeAgent, run: Run) -> None:
    """With --json the output has token, id and scopes."""
    agent.answer(f"POST {PATH}", _made(), 201)

    result = run("token", "create", "--name", "ci", "--scope", "peers.read", "--json")

    assert json.loads(result.stdout) == {"token": SECRET, "id": "1f2e3d4c5b6a7988", "scopes": _made()["scopes"]}
    assert result.stderr == ""


@pytest.mark.parametrize(
    ("given", "sent"), [("24h", "86400000ms"), ("7d", "604800000ms"), ("1h30m", "5400000ms"), ("90", "90000ms")]
)
def test_token_create_expires_as_settings_write_times(agent: FakeAgent, run: Run, given: str, sent: str) -> None:
    """--expires accepts durations as in the settings, days too, and the expiry is printed."""
    agent.answer(f"POST {PATH}", _made("2026-11-22T02:28:23.369Z"), 201)

    result = run("token", "create", "--name", "ci", "--scope", "node:read", "--expires", given)

    assert agent.last().body["expires_in"] == sent
    assert "2026-11-22T02:28:23.369Z" in result.stderr


@pytest.mark.parametrize("arguments", [[], ["--expires", "never"]])
def test_token_create_may_never_expire(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    """--expires never creates a token without an expiry."""
    agent.answer(f"POST {PATH}", _made(), 201)

    run("token", "create", "--name", "ci", "--scope", "node:read", *arguments)

    assert "expires_in" not in agent.last().body


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["--scope", "admin"], "--name"),
        (["--name", "ci"], "--scope"),
        (["--name", "ci", "--scope", "admin", "--expires", "soon"], "'soon' is not a time"),
    ],
)
def test_token_create_usage(agent: FakeAgent, run: Run, arguments: list[str], sentence: str) -> None:
    """A missing option or an invalid duration is a usage error, and no request is made."""
    result = run("token", "create", *arguments)

    assert result.exit_code == 2
    assert sentence in result.stderr
    assert agent.asked == []


def test_token_create_refused_prints_the_agents_reason(agent: FakeAgent, run: Run) -> None:
    """If the agent refuses a scope, its reason is printed."""
    agent.answer(f"POST {PATH}", {"error": "unknown scope 'x'", "code": "INVALID_REQUEST"}, 400)

    result = run("token", "create", "--name", "ci", "--scope", "x")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "unknown scope 'x'" in result.stderr


def test_token_list_shows_all_but_secrets(agent: FakeAgent, run: Run) -> None:
    """All tokens are listed without secrets, expired ones marked, as text and as JSON."""
    never = {"id": "aa", "name": "admin.token", "scopes": ["admin"], "created_at": "A", "expires_at": None,
             "last_used_at": "U", "expired": False}  # fmt: skip
    expired = never | {"id": "bb", "name": "ci\x1b[2J", "expires_at": "E", "last_used_at": None, "expired": True}
    agent.answer(f"GET {PATH}", {"tokens": [never, expired]})

    plain, as_json = run("token", "list").stdout.splitlines(), run("token", "list", "--json").stdout

    assert plain == [
        "Id  Name         Scopes  Created  Expires    Last used",
        "aa  admin.token  admin   A        never      U",
        r"bb  ci\x1b[2J    admin   A        expired E  -",
    ]
    assert json.loads(as_json) == [never, expired]


def test_token_revoke_deletes(agent: FakeAgent, run: Run) -> None:
    """`token revoke` is one DELETE, with its result as a sentence or as JSON."""
    agent.answer(f"DELETE {PATH}/1f", {"revoked": "1f"})

    plain, as_json = run("token", "revoke", "1f"), run("token", "revoke", "1f", "--json")

    assert plain.stdout == "token 1f is revoked\n"
    assert json.loads(as_json.stdout) == {"revoked": "1f"}


def test_token_revoke_of_the_last_admin_is_refused(agent: FakeAgent, run: Run) -> None:
    """If the agent refuses to revoke the last admin token, its reason is printed with exit code 1."""
    agent.answer(f"DELETE {PATH}/1f", {"error": "this is the last token with admin", "code": "LAST_ADMIN_TOKEN"}, 409)

    result = run("token", "revoke", "1f")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "this is the last token with admin" in result.stderr


@pytest.mark.parametrize("arguments", [["list"], ["create", "--name", "ci", "--scope", "admin"]])
def test_token_answer_of_something_else_is_a_sentence(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    """An answer that is no token is one sentence."""
    agent.answer(f"GET {PATH}", {"tokens": "x"})
    agent.answer(f"POST {PATH}", ["x"])

    result = run("token", *arguments)

    assert result.exit_code == 1
    assert "is this a Shoal agent?" in result.stderr
