"""`shoal backup` and `shoal restore`."""

import os
import time
from pathlib import Path

import pytest
import trio

from shoal.node.storage.state import open_state
from shoal.node.storage.store import StoredJoinToken
from shoal.protocol.license.cluster_token import TokenRecord, issue_token
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.ulid import format_ulid
from tests.shoal.cli.conftest import Run


async def _make_node(directory: Path) -> str:
    state = await open_state(directory)
    await state.commit_start(0)
    await state.aclose()
    return format_ulid(state.identity.id)


@pytest.mark.parametrize("inner", ["", "shoal"], ids=["directory", "inner directory"])
def test_backup_and_restore_identify_the_node(run: Run, tmp_path: Path, inner: str) -> None:
    id = trio.run(_make_node, tmp_path / "former" / inner)
    written = run("backup", str(tmp_path / "file"), "--data-dir", str(tmp_path / "former"))
    assert (written.exit_code, id in written.stdout) == (0, True)
    restored = run("restore", str(tmp_path / "file"), "--data-dir", str(tmp_path / "new"))
    assert (restored.exit_code, id in restored.stdout) == (0, True)
    assert "original node is stopped" in restored.stdout


async def _make_tokens(directory):
    """Store valid and spent tokens of every kind. Return the valid IDs by kind, and what must not be printed."""
    state, now = await open_state(directory), int(time.time())
    await state.commit_start(0)
    (admin,) = state.tokens.list()
    secret, local = await state.tokens.create("deploy", ["service:write"], None)
    _, expired = await state.tokens.create("expired", ["admin"], 0.001)
    valid = {"admin": admin.id, "local": local.id}
    hidden = [secret, expired.id, (directory / "admin.token").read_text().strip(), "aaaaaaaa", "ssss"]
    state.store.put_join_token("aaaaaaaa", StoredJoinToken("aaaaaaaa", b"s" * 32, "", now, now + 600, 1))
    cluster, times = state.keyring.cluster_id, {"created_ms": now * 1000, "expires_ms": (now + 600) * 1000}
    key = SigningKey.generate(os.urandom)
    for is_revoked in (True, False):
        secret, grant = issue_token(key, cluster, "ci", ["admin"], entropy=os.urandom, **times)
        state.store.put_token_record(cluster, grant.id, TokenRecord(grant, is_revoked).encode())
        hidden.append(grant.id if is_revoked else secret)
    await state.aclose()
    return valid | {"cluster": grant.id}, hidden


def test_restore_lists_the_valid_tokens_without_their_secrets(run, tmp_path):
    valid, hidden = trio.run(_make_tokens, tmp_path / "former")
    run("backup", str(tmp_path / "file"), "--data-dir", str(tmp_path / "former"))
    output = run("restore", str(tmp_path / "file"), "--data-dir", str(tmp_path / "new")).stdout
    rows = [line.split()[:2] for line in output.splitlines()]
    assert [tuple(row) for row in rows if row[0] in valid] == list(valid.items())
    assert [text for text in hidden if text in output] == []
    assert all(f"shoal {command}" in output for command in ("token revoke", "join-token create", "keys list"))


@pytest.mark.parametrize(
    ("words", "code", "sentence"),
    [
        (("backup", "{}/file", "--data-dir", "{}/none"), 1, "does not exist"),
        (("restore", "{}/none", "--data-dir", "{}/new"), 1, "does not exist"),
        (("restore", "{}/none"), 2, "--data-dir"),
        (("backup",), 2, "FILE"),
    ],
    ids=["no node", "no backup", "no directory", "no file"],
)
def test_bad_input_is_reported_and_nothing_is_written(
    run: Run, tmp_path: Path, words: tuple[str, ...], code: int, sentence: str
) -> None:
    result = run(*(word.format(tmp_path) for word in words))
    assert result.exit_code == code
    assert sentence in result.stderr
    assert list(tmp_path.iterdir()) == []
