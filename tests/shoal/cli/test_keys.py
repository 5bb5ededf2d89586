"""`shoal keys`: key files, and changes of the cluster's keys."""

import json
from pathlib import Path
from typing import Any

import pytest

from shoal.protocol.swim.keys.key_file import parse_key_file
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent

KEYS = {
    "keys": [
        {"id": "9a8b7c6d", "state": "primary", "shown_count": 5, "member_count": 5},
        {"id": "1f2e3d4c", "state": "held", "shown_count": 3, "member_count": 5},
    ]
}


def test_keys_new_writes_a_private_key_file(run: Run, agent: FakeAgent, tmp_path: Path) -> None:
    file = tmp_path / "cluster.key"

    result = run("keys", "new", str(file))

    assert result.exit_code == 0
    assert file.stat().st_mode & 0o777 == 0o600
    assert len(parse_key_file(file.read_text()).listing()) == 1
    assert agent.asked == []


def test_keys_new_creates_a_different_cluster_each_time(run: Run, tmp_path: Path) -> None:
    first, second = tmp_path / "a", tmp_path / "b"
    run("keys", "new", str(first))
    run("keys", "new", str(second))

    assert parse_key_file(first.read_text()).cluster_id != parse_key_file(second.read_text()).cluster_id
    assert parse_key_file(first.read_text()).primary != parse_key_file(second.read_text()).primary


def test_keys_new_never_overwrites(run: Run, tmp_path: Path) -> None:
    file = tmp_path / "cluster.key"
    file.write_text("precious")

    result = run("keys", "new", str(file))

    assert result.exit_code == 1
    assert "will not be overwritten" in result.stderr
    assert file.read_text() == "precious"


def test_keys_new_reports_a_missing_directory(run: Run, tmp_path: Path) -> None:
    result = run("keys", "new", str(tmp_path / "none" / "cluster.key"))

    assert result.exit_code == 1
    assert f"cannot be written: the directory {tmp_path / 'none'} does not exist" in result.stderr


def test_keys_list_counts_confirmations(agent: FakeAgent, run: Run) -> None:
    agent.answer("GET /v1/cluster/keys", KEYS)

    plain, as_json = run("keys", "list").stdout.splitlines(), run("keys", "list", "--json").stdout

    assert [line.split() for line in plain[1:]] == [
        ["9a8b7c6d", "in", "use", "5", "of", "5"],
        ["1f2e3d4c", "installed", "3", "of", "5"],
    ]
    assert json.loads(as_json) == KEYS["keys"]


@pytest.mark.parametrize(
    ("arguments", "route", "params", "answer"),
    [
        (["add"], "/v1/cluster/keys", [], KEYS["keys"][1]),
        (["use", "1f2e3d4c"], "/v1/cluster/keys/1f2e3d4c/use", [], KEYS["keys"][1]),
        (["use", "1f2e3d4c", "--force"], "/v1/cluster/keys/1f2e3d4c/use", [("force", "true")], KEYS["keys"][1]),
        (["retire", "9a8b7c6d"], "/v1/cluster/keys/9a8b7c6d/retire", [], {"retired": "9a8b7c6d"}),
    ],
)
def test_keys_changes_are_posted(
    agent: FakeAgent, run: Run, arguments: list[str], route: str, params: list[tuple[str, str]], answer: Any
) -> None:
    agent.answer(f"POST {route}", answer, 201)

    plain = run("keys", *arguments)
    as_json = run("keys", *arguments, "--json")

    assert plain.exit_code == 0
    assert (answer.get("id") or answer["retired"]) in plain.stdout
    assert json.loads(as_json.stdout) == answer
    assert agent.last().params == params


def test_keys_use_prints_the_rejection_reason(agent: FakeAgent, run: Run) -> None:
    agent.answer("POST /v1/cluster/keys/1f/use", {"error": "n3 has not shown the key 1f", "code": "X"}, 400)

    result = run("keys", "use", "1f")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "n3 has not shown the key 1f" in result.stderr


@pytest.mark.parametrize("answer", [{}, {"keys": "x"}, ["x"], "x", None])
def test_keys_list_rejects_a_malformed_response(agent: FakeAgent, run: Run, answer: object) -> None:
    agent.answer("GET /v1/cluster/keys", answer)

    result = run("keys", "list")

    assert (result.exit_code, result.stdout) == (1, "")
    assert "unexpected response" in result.stderr
