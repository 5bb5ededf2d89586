"""The data directory: the configured one, or an inner one if others can write to that."""

import errno
import os
from pathlib import Path

import pytest

from shoal.node.storage.error import StoreError
from shoal.node.storage.file_access import INNER_NAME
from shoal.node.storage.lock import DirectoryLock, prepare_directory
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME
from shoal.node.storage.store import Store


def mode(path: Path) -> int:
    """Return the permission bits of a path, without those that a directory inherits."""
    return path.stat().st_mode & 0o777


def test_new_directory_is_private(tmp_path: Path) -> None:
    """A new data directory has mode 0700; an existing one keeps its mode if others cannot write to it."""
    assert prepare_directory(tmp_path / "a" / "b") == tmp_path / "a" / "b"
    assert mode(tmp_path / "a" / "b") == 0o700
    (tmp_path / "mine").mkdir(mode=0o755)
    assert prepare_directory(tmp_path / "mine") == tmp_path / "mine"
    assert mode(tmp_path / "mine") == 0o755


@pytest.mark.parametrize("shared", [0o770, 0o2775, 0o1777])
def test_shared_directory_gets_a_stable_private_subdirectory(
    tmp_path: Path, shared: int, caplog: pytest.LogCaptureFixture
) -> None:
    tmp_path.chmod(shared)
    (tmp_path / "admin.token").write_text("of somebody else")
    with caplog.at_level("INFO", "shoal.state"), Store.open(tmp_path) as store:
        assert store.path.parent == tmp_path / INNER_NAME
    assert f"other users can write to {tmp_path}: this node keeps its state in {tmp_path / INNER_NAME}" in caplog.text
    assert mode(tmp_path / INNER_NAME) == 0o700
    assert mode(tmp_path) == shared & 0o777
    assert prepare_directory(tmp_path) == tmp_path / INNER_NAME


def test_directory_that_cannot_be_created_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    wanted = tmp_path / "file" / "shoal"
    with pytest.raises(StoreError, match=f"^the data directory {wanted} cannot be created: .*; use a different"):
        prepare_directory(wanted)


def test_identity_of_another_user_is_ignored_and_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    tmp_path.chmod(0o770)
    (tmp_path / IDENTITY_FILE_NAME).write_bytes(b"x")
    monkeypatch.setattr("shoal.node.storage.lock._has_own_state", lambda _: False)  # as for another user
    assert prepare_directory(tmp_path) == tmp_path / INNER_NAME
    assert f"{tmp_path / IDENTITY_FILE_NAME} belongs to another user and is not used" in caplog.text


def test_directory_opened_to_the_group_is_closed_again(tmp_path: Path) -> None:
    """A data directory that Kubernetes opened to the group is closed again, and keeps its state."""
    outer, inner = tmp_path / "outer", tmp_path / "outer" / INNER_NAME
    for directory in (outer, inner):
        directory.mkdir(parents=True)
        (directory / IDENTITY_FILE_NAME).write_bytes(b"x")
        (directory / IDENTITY_FILE_NAME).chmod(0o660)
        directory.chmod(0o2770)
        assert prepare_directory(directory) == directory
        assert (mode(directory), mode(directory / IDENTITY_FILE_NAME)) == (0o700, 0o600)
    (outer / IDENTITY_FILE_NAME).unlink()
    outer.chmod(0o770)
    inner.chmod(0o2770)
    assert prepare_directory(outer) == inner
    assert mode(inner) == 0o700


def test_inner_directory_of_another_user_is_rejected(tmp_path: Path) -> None:
    """An inner directory that is a link, or another user's, is rejected."""
    tmp_path.chmod(0o770)
    (tmp_path / INNER_NAME).symlink_to("/")
    with pytest.raises(StoreError, match="is not a directory owned by this user: move it aside"):
        prepare_directory(tmp_path)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_file_that_another_user_put_there_is_rejected(tmp_path: Path) -> None:
    (tmp_path / IDENTITY_FILE_NAME).write_bytes(b"x")
    (tmp_path / "state.db").write_bytes(b"x")
    os.chown(tmp_path / "state.db", 4_242, 4_242)
    tmp_path.chmod(0o770)
    with pytest.raises(StoreError, match=r"state\.db belongs to user 4242"):
        prepare_directory(tmp_path)


@pytest.mark.parametrize("shared", [0o777, 0o2777])
def test_world_writable_volume_gets_a_private_directory(
    tmp_path: Path, shared: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A world-writable directory of root's is accepted, but not with a substitute for the inner directory."""
    monkeypatch.setattr("shoal.node.storage.lock.ROOT", os.geteuid())
    tmp_path.chmod(shared)
    inner = prepare_directory(tmp_path)
    assert (inner, mode(inner)) == (tmp_path / INNER_NAME, 0o700)
    inner.symlink_to(inner.rename(tmp_path / "moved"))
    with pytest.raises(StoreError, match="is not a directory owned by this user"):
        prepare_directory(tmp_path)


def test_directory_that_any_user_can_empty_is_rejected_with_working_remedies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shoal.node.storage.lock.ROOT", os.geteuid() + 1)
    tmp_path.chmod(0o777)
    with pytest.raises(StoreError, match=f"chmod 700 {tmp_path}`, or use `--data-dir {tmp_path / INNER_NAME}"):
        prepare_directory(tmp_path)
    assert prepare_directory(tmp_path / INNER_NAME) == tmp_path / INNER_NAME


def test_directory_owned_by_another_user_suggests_chown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path, *_: object, **__: object) -> int:
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))

    monkeypatch.setattr(os, "open", refuse)
    with pytest.raises(StoreError, match=rf"lock is not writable by this user: .* run `chown -R \w+ {tmp_path}`$"):
        DirectoryLock.acquire(tmp_path)
