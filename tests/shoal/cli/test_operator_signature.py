"""Statements that commands sign with the operator's key."""

import json
from base64 import b64decode
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from shoal.node.clock import unix_ms
from shoal.protocol.license.signing_key import SigningKey, format_public_key
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.ulid import ClusterId, format_ulid, parse_ulid
from shoal.protocol.wire.key_change import KEY_VERSION_MAX, SHUT_OUT_MAX, KeyChange, KeyStep
from shoal.protocol.wire.statement import Revocation
from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, ID_2, ID_3, FakeAgent
from tests.shoal.cli.responses import revocation

MEMBERS = "/v1/cluster/members"
REVOCATIONS = "/v1/cluster/revocations"
ROTATE = "/v1/cluster/keys/rotate"
OPERATOR = SigningKey.generate(lambda size: b"\3" * size)
FUTURE_MS = 4_000_000_000_000
"""In 2096."""


@pytest.fixture
def operator_key(tmp_path: Path) -> Path:
    """Return the path of an operator's key."""
    path = tmp_path / "operator.key"
    path.write_text(OPERATOR.encode_file())
    path.chmod(0o600)
    return path


def _open(agent: FakeAgent) -> Revocation:
    """Return the statement in the newest request, verified as by an agent with this operator key."""
    body = agent.last().body
    assert set(body) == {"statement"}
    verifier = Verifier(
        ClusterId(parse_ulid(ID_1)), lambda _: None, unix_ms=lambda: FUTURE_MS, operator_key=OPERATOR.public_key
    )
    statement = verifier.open_statement(b64decode(body["statement"]))
    assert isinstance(statement, Revocation)
    return statement


def _set_revocations(agent: FakeAgent, *arguments: dict[str, Any]) -> None:
    agent.answer("GET /v1/cluster/identity", {"peer_id": ID_2, "cluster_id": ID_1})
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer(f"GET {REVOCATIONS}", {"revocations": list(arguments)})
    agent.answer(f"POST {REVOCATIONS}", revocation(ID_3, issuer=ID_2))


@pytest.mark.parametrize(("command", "revoked"), [("delete", True), ("revoke", True), ("reinstate", False)])
def test_revocation_is_signed_locally_and_the_key_is_never_sent(
    agent: FakeAgent, run: Run, operator_key: Path, command: str, revoked: bool
) -> None:
    _set_revocations(agent)
    result = run("peers", command, ID_3, "--operator-key", str(operator_key))
    assert result.exit_code == 0, result.stderr
    statement = _open(agent)
    assert (format_ulid(statement.subject), statement.revoked) == (ID_3, revoked)
    seed = OPERATOR.seed.hex()
    assert all(seed not in json.dumps(asked.body) for asked in agent.asked)


def test_revocation_version_exceeds_the_stored_version(agent: FakeAgent, run: Run, operator_key: Path) -> None:
    _set_revocations(
        agent, revocation(ID_3, revoked=False, version=FUTURE_MS - 1), revocation(ID_2, version=FUTURE_MS + 9)
    )
    assert run("peers", "revoke", ID_3.lower(), "--operator-key", str(operator_key)).exit_code == 0
    assert _open(agent).version == FUTURE_MS


def _signed_changes(agent: FakeAgent, run: Run, operator_key: Path, words: str, keys: dict[str, Any]) -> list[Any]:
    """Run a command against an agent whose key list has these extra fields, and return the changes that it signed."""
    agent.answer("GET /v1/cluster/keys", {"keys": [{"id": "01020304"}], **keys})
    agent.answer("POST /v1/cluster/keys", {"id": "01020304"})
    agent.answer(f"POST {ROTATE}", {"key": "05060708"})
    result = run(*words.split(), "--operator-key", str(operator_key))
    assert result.exit_code == 0, result.stderr
    body = agent.last().body
    verifier = Verifier(ClusterId(parse_ulid(ID_1)), lambda _: None, operator_key=OPERATOR.public_key)
    return [verifier.open_statement(b64decode(text)) for text in body.get("statements") or [body["statement"]]]


@pytest.mark.parametrize(
    "words", ["keys rotate", "keys add", "keys use 01020304", "keys retire 01020304", f"peers delete {ID_3} --rotate"]
)
def test_key_change_is_signed_above_the_agents_version(
    agent: FakeAgent, run: Run, operator_key: Path, words: str
) -> None:
    _set_revocations(agent)
    changes = _signed_changes(agent, run, operator_key, words, {"version": FUTURE_MS})
    assert all(change.version > FUTURE_MS for change in changes)


@pytest.mark.parametrize("keys", [{}, {"version": 5}])
def test_key_change_is_otherwise_signed_with_the_time(
    agent: FakeAgent, run: Run, operator_key: Path, keys: dict[str, Any]
) -> None:
    _set_revocations(agent)
    before_ms = unix_ms()
    changes = _signed_changes(agent, run, operator_key, "keys rotate", keys)
    assert all(before_ms <= change.version <= unix_ms() for change in changes)


@pytest.mark.parametrize("version", ["x", -1, KEY_VERSION_MAX])
def test_no_key_change_is_signed_after_an_invalid_version(
    agent: FakeAgent, run: Run, operator_key: Path, version: object
) -> None:
    _set_revocations(agent)
    agent.answer("GET /v1/cluster/keys", {"keys": [], "version": version})
    assert run("keys", "rotate", "--operator-key", str(operator_key)).exit_code == 1
    assert all(asked.method == "GET" for asked in agent.asked)


def test_rotation_excludes_the_deleted_peer_although_other_revocations_have_later_dates(
    agent: FakeAgent, run: Run, operator_key: Path
) -> None:
    later = [revocation(format_ulid(bytes([n]) * 16), version=FUTURE_MS) for n in range(SHUT_OUT_MAX)]
    _set_revocations(agent, revocation(ID_3, version=1), *later)
    added, *_ = _signed_changes(agent, run, operator_key, f"peers delete {ID_3} --rotate", {})
    assert added.shuts_out(parse_ulid(ID_3))


def _no_file(path: Path) -> None:
    path.unlink()


@pytest.mark.parametrize(
    ("spoil", "expected"),
    [
        (_no_file, "cannot be read: no such file"),
        (lambda path: path.chmod(0o644), "chmod 600"),
        (lambda path: path.write_bytes(b"\x80"), "it is not valid UTF-8"),
        (lambda path: path.write_text("nonsense"), "not a signing key file"),
        (lambda path: path.write_text("x" * 100_000), "is larger than"),
        (lambda path: path.write_text(OPERATOR.encode_file().replace("\nkey: ", "\nkey: 0")), "damaged or was edited"),
    ],
)
def test_invalid_operator_key_is_reported_without_quoting_it(
    agent: FakeAgent, run: Run, operator_key: Path, spoil: Callable[[Path], object], expected: str
) -> None:
    spoil(operator_key)
    result = run("peers", "delete", ID_3, "--keep-key", "--operator-key", str(operator_key))
    assert result.exit_code == 1
    assert expected in result.stderr
    assert str(operator_key) in result.stderr
    assert len(result.stderr.splitlines()) == 1
    assert all(asked.method == "GET" for asked in agent.asked)


def test_revocation_of_an_invalid_id_is_rejected_without_a_request(
    agent: FakeAgent, run: Run, operator_key: Path
) -> None:
    for id in ("n3", "", "0" * 27, "8" * 26):
        result = run("peers", "revoke", id, "--operator-key", str(operator_key))
        assert result.exit_code == 2, id
        assert "not a peer ID" in result.stderr
    assert agent.asked == []


def test_keys_operator_writes_a_private_file_and_prints_the_public_key(
    agent: FakeAgent, run: Run, tmp_path: Path
) -> None:
    file = tmp_path / "operator.key"
    result = run("keys", "operator", str(file))
    assert result.exit_code == 0
    assert file.stat().st_mode & 0o777 == 0o600
    key = SigningKey.parse_file(file.read_text())
    assert f"--revocation-operator-key {format_public_key(key.public_key)}" in result.stdout
    again = run("keys", "operator", str(file))
    assert (again.exit_code, "will not be overwritten" in again.stderr) == (1, True)
    assert SigningKey.parse_file(file.read_text()) == key
    nowhere = run("keys", "operator", str(tmp_path / "none" / "operator.key"))
    assert (nowhere.exit_code, "cannot be written" in nowhere.stderr) == (1, True)
    assert agent.asked == []


# --- invalid answers --------------------------------------------------------------------------------


def test_peers_delete_rotates_with_the_operators_key(agent: FakeAgent, run: Run, operator_key: Path) -> None:
    """With --rotate the command signs the new key, its use, and the retirement of all others."""
    _set_revocations(agent, {"id": ID_3, "version": 1, "revoked": True}, {"id": ID_1, "version": 2, "revoked": False})
    agent.answer(f"GET {MEMBERS}", {"index": 1, "members": []})
    agent.answer("GET /v1/cluster/keys", {"keys": [{"id": "01020304"}, {"id": "0a0b0c0d"}]})
    agent.answer(f"POST {ROTATE}", {"key": "05060708"})
    result = run("peers", "delete", ID_3, "--rotate", "--operator-key", str(operator_key))
    assert result.exit_code == 0, result.stderr
    verifier = Verifier(ClusterId(parse_ulid(ID_1)), lambda _: None, operator_key=OPERATOR.public_key)
    changes = [verifier.open_statement(b64decode(text)) for text in agent.last().body["statements"]]
    assert all(isinstance(change, KeyChange) and change.rotates for change in changes)
    steps = [(change.step, change.key_id.hex()) for change in changes if isinstance(change, KeyChange)]
    assert [changes[0].shuts_out(parse_ulid(id)) for id in (ID_3, ID_1)] == [True, False]
    new = steps[0][1]
    assert steps == [
        (KeyStep.ADD, new), (KeyStep.USE, new), (KeyStep.RETIRE, "01020304"), (KeyStep.RETIRE, "0a0b0c0d"),
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("identity", "version"),
    [([], 1), ({}, 1), ({"cluster_id": "x"}, 1), ({"cluster_id": 5}, 1), ({"cluster_id": ID_1}, "x"),
     ({"cluster_id": ID_1}, None), ({"cluster_id": ID_1}, -1), ({"cluster_id": ID_1}, 1 << 63)],
)  # fmt: skip
def test_nothing_is_signed_after_a_malformed_response(
    agent: FakeAgent, run: Run, operator_key: Path, identity: object, version: object
) -> None:
    _set_revocations(agent, {"id": ID_3, "version": version})
    agent.answer("GET /v1/cluster/identity", identity)
    result = run("peers", "revoke", ID_3, "--operator-key", str(operator_key))
    assert result.exit_code == 1
    assert "is this a Shoal agent?" in result.stderr
    assert all(asked.method == "GET" for asked in agent.asked)
