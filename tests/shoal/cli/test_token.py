"""`shoal token`: creating, listing and revoking tokens."""

import json
import re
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


def test_token_create_prints_only_the_secret_on_stdout(agent: FakeAgent, run: Run) -> None:
    """Advice goes to stderr, so that a script can capture the secret."""
    agent.answer(f"POST {PATH}", _made(), 201)

    result = run("token", "create", "--name", "ci", "--scope", "peers.read", "--scope", "peers.write")

    assert (result.exit_code, result.stdout) == (0, f"{SECRET}\n")
    assert len(result.stderr.splitlines()) == 1
    assert "shoal token revoke 1f2e3d4c5b6a7988" in result.stderr
    assert SECRET not in result.stderr
    assert agent.last().body == {"name": "ci", "scopes": ["peers.read", "peers.write"]}


@pytest.mark.parametrize("options", [(), ("--json",)])
@pytest.mark.parametrize(
    ("scopes", "missing"),
    [
        ("service:write,node:read", []),
        ("agent:write,event:write,peers.write", ["agent:read", "event:read", "peers.read"]),
        ("event:write,event:read", []),
        ("agent:write,admin", []),
    ],
)
def test_token_create_names_the_read_scopes_that_write_does_not_include(agent, run, options, scopes, missing):
    agent.answer(f"POST {PATH}", _made(), 201)

    result = run("token", "create", "--name", "ci", "--scope", scopes, *options)

    assert re.findall(r"\w+[:.]read", result.stderr) == missing
    assert agent.last().body["scopes"] == scopes.split(",")


def test_token_create_accepts_comma_or_space_separated_scopes(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PATH}", _made(), 201)

    run("token", "create", "--name", "ci", "--scope", "peers.read,peers.write", "--scope", "node:read, agent:read")

    assert agent.last().body["scopes"] == ["peers.read", "peers.write", "node:read", "agent:read"]


def test_token_create_json_has_token_id_and_scopes(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PATH}", _made(), 201)

    result = run("token", "create", "--name", "ci", "--scope", "peers.read", "--json")

    assert json.loads(result.stdout) == {"token": SECRET, "id": "1f2e3d4c5b6a7988", "scopes": _made()["scopes"]}
    assert result.stderr == ""


@pytest.mark.parametrize(
    ("given", "sent"), [("24h", "86400000ms"), ("7d", "604800000ms"), ("1h30m", "5400000ms"), ("90", "90000ms")]
)
def test_token_create_accepts_a_duration_and_prints_the_expiry(
    agent: FakeAgent, run: Run, given: str, sent: str
) -> None:
    agent.answer(f"POST {PATH}", _made("2026-11-22T02:28:23.369Z"), 201)

    result = run("token", "create", "--name", "ci", "--scope", "node:read", "--expires", given)

    assert agent.last().body["expires_in"] == sent
    assert "2026-11-22T02:28:23.369Z" in result.stderr


@pytest.mark.parametrize("arguments", [[], ["--expires", "never"]])
def test_token_create_may_never_expire(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    agent.answer(f"POST {PATH}", _made(), 201)

    run("token", "create", "--name", "ci", "--scope", "node:read", *arguments)

    assert "expires_in" not in agent.last().body


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["--scope", "admin"], "--name"),
        (["--name", "ci"], "--scope"),
        (["--name", "ci", "--scope", "admin", "--expires", "soon"], "'soon' is not a duration"),
    ],
)
def test_token_create_usage_errors_make_no_request(
    agent: FakeAgent, run: Run, arguments: list[str], sentence: str
) -> None:
    result = run("token", "create", *arguments)

    assert result.exit_code == 2
    assert sentence in result.stderr
    assert agent.asked == []


def test_token_create_prints_the_rejection_reason(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"POST {PATH}", {"error": "unknown scope 'x'", "code": "INVALID_REQUEST"}, 400)

    result = run("token", "create", "--name", "ci", "--scope", "x")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "unknown scope 'x'" in result.stderr


def test_token_list_omits_secrets_and_marks_expired_tokens(agent: FakeAgent, run: Run) -> None:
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
    agent.answer(f"DELETE {PATH}/1f", {"revoked": "1f"})

    plain, as_json = run("token", "revoke", "1f"), run("token", "revoke", "1f", "--json")

    assert plain.stdout == "token 1f is revoked\n"
    assert json.loads(as_json.stdout) == {"revoked": "1f"}


@pytest.mark.parametrize("name", ["ci", "db", "a/b c", ".."])
@pytest.mark.parametrize("is_cluster", [False, True])
def test_token_is_revoked_by_name(agent: FakeAgent, run: Run, name: str, is_cluster: bool) -> None:
    others = [{"id": "2e", "name": name, "cluster": True, "revoked": True}, {"id": "3d", "name": "other"}]
    agent.answer(f"GET {PATH}", {"tokens": [{"id": "1f", "name": name, "cluster": is_cluster}, *others]})
    agent.answer(f"DELETE {PATH}/1f", {"revoked": "1f"})

    assert run("token", "revoke", name).stdout == f"token {name} (1f) is revoked\n"


def test_ambiguous_name_revokes_nothing(agent: FakeAgent, run: Run) -> None:
    tokens = [{"id": "1f", "name": "ci", "expired": True}, {"id": "2e", "name": "ci", "cluster": True}]
    agent.answer(f"GET {PATH}", {"tokens": tokens})

    result = run("token", "revoke", "ci")

    assert result.exit_code == 1
    assert all(choice in result.stderr for choice in ("1f (local", "2e (cluster"))
    assert [asked.method for asked in agent.asked] == ["GET"]


def test_secret_in_place_of_a_name_is_neither_sent_nor_shown(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"GET {PATH}", {"tokens": []})

    result = run("token", "revoke", SECRET)

    assert result.exit_code == 1
    assert SECRET not in result.output
    assert [asked.path for asked in agent.asked] == [PATH]


def test_token_revoke_of_the_last_admin_is_rejected(agent: FakeAgent, run: Run) -> None:
    agent.answer(f"DELETE {PATH}/1f", {"error": "this is the last token with admin", "code": "LAST_ADMIN_TOKEN"}, 409)

    result = run("token", "revoke", "1f")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "this is the last token with admin" in result.stderr


@pytest.mark.parametrize("arguments", [["list"], ["create", "--name", "ci", "--scope", "admin"]])
def test_malformed_token_response_is_rejected(agent: FakeAgent, run: Run, arguments: list[str]) -> None:
    agent.answer(f"GET {PATH}", {"tokens": "x"})
    agent.answer(f"POST {PATH}", ["x"])

    result = run("token", *arguments)

    assert result.exit_code == 1
    assert "is this a Shoal agent?" in result.stderr
