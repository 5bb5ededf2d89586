"""Identity and admin token: created once, written atomically, and readable by their owner alone."""

import errno
import os
from pathlib import Path

import pytest

from shoal.node.runtime.decoding import EncodingError
from shoal.node.storage.error import StoreError
from shoal.node.storage.file import decode_secret
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME, SECRET_SIZE_MAX
from shoal.node.storage.secret_file import (
    IDENTITY_FILE_NAME,
    make_admin_token,
    open_identity,
    read_admin_token,
    read_secret,
    remove_secret,
    write_secret,
)

NOW_MS = 1_700_000_000_000


def test_identity_is_created_once_with_mode_0600(tmp_path: Path) -> None:
    first = open_identity(tmp_path, NOW_MS, os.urandom)
    again = open_identity(tmp_path, NOW_MS + 5, os.urandom)
    assert (first.id, first.public_key) == (again.id, again.public_key)
    assert (tmp_path / IDENTITY_FILE_NAME).stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("cut", [0, 1, 30, 55])
def test_damaged_identity_is_never_replaced(cut: int, tmp_path: Path) -> None:
    """A new identity would be a different member."""
    open_identity(tmp_path, NOW_MS, os.urandom)
    path = tmp_path / IDENTITY_FILE_NAME
    for damaged in (path.read_bytes()[:cut], bytes([path.read_bytes()[0] ^ 1]) + path.read_bytes()[1:]):
        path.write_bytes(damaged)
        with pytest.raises(StoreError, match=r"identity\.key: .*restore the file from a backup"):
            open_identity(tmp_path, NOW_MS, os.urandom)
        assert path.read_bytes() == damaged


def test_admin_token_may_be_written_by_an_operator(tmp_path: Path) -> None:
    """The admin token has 64 characters; one that an operator wrote is accepted, and an invalid one rejected."""
    assert read_admin_token(tmp_path) is None
    token = make_admin_token(tmp_path, os.urandom)
    assert len(token) == 64
    assert read_admin_token(tmp_path) == token
    path = tmp_path / ADMIN_TOKEN_FILE_NAME
    assert path.stat().st_mode & 0o777 == 0o600
    for own in ("A1" * 20, "shoal-" + "a_B-" * 11):
        path.write_text(own + "\n")
        assert read_admin_token(tmp_path) == own
    for rubbish in (b"", b"short", b"\xff" * 64, b"has spaces " * 8, b"A" * 40 + b"\n" + b"B" * 40):
        path.write_bytes(rubbish)
        with pytest.raises(StoreError, match="does not contain a token"):
            read_admin_token(tmp_path)


@pytest.mark.parametrize("copies", [{}, {"secret.gone": b"x", "secret.gone.2": b"y"}])
def test_secret_is_removed(tmp_path, copies):
    path = tmp_path / "secret"
    remove_secret(path, keeps_copy=bool(copies))
    for content in (b"x", b"y"):
        write_secret(path, content)
        remove_secret(path, keeps_copy=bool(copies))
    assert {file.name: file.read_bytes() for file in tmp_path.iterdir()} == copies


def test_removal_fails_until_it_is_synced(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"x")

    def broken(_descriptor: int) -> None:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.setattr(os, "fsync", broken)
    for _ in range(2):
        with pytest.raises(StoreError, match="cannot be removed"):
            remove_secret(path)


def test_secret_open_to_others_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"x")
    path.chmod(0o604)
    with pytest.raises(StoreError, match=f"chmod 600 {path}"):
        read_secret(path)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_secret_of_another_user_is_rejected_by_a_node(tmp_path: Path) -> None:
    """A node rejects a secret that another user owns; a command accepts it."""
    path = tmp_path / ADMIN_TOKEN_FILE_NAME
    write_secret(path, b"A" * 64)
    os.chown(path, 4_242, 4_242)
    assert read_secret(path) == b"A" * 64
    with pytest.raises(StoreError, match="belongs to user 4242"):
        read_admin_token(tmp_path)


def test_failed_secret_write_keeps_the_old_content(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"old")

    def full(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(StoreError, match="the disk is full"):
        write_secret(path, b"new")
    assert read_secret(path) == b"old"
    assert [file.name for file in tmp_path.iterdir()] == ["secret"]


def test_temporary_file_left_by_a_crash_is_ignored_and_replaced(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    (tmp_path / "secret.new").write_bytes(b"half")
    assert read_secret(path) is None
    write_secret(path, b"whole")
    assert read_secret(path) == b"whole"


def test_oversized_file_or_directory_is_rejected_as_a_secret(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    write_secret(path, b"x" * (SECRET_SIZE_MAX + 1))
    with pytest.raises(StoreError, match="larger than 4096 bytes"):
        read_secret(path)
    with pytest.raises(StoreError, match="cannot be read"):
        read_secret(tmp_path)


def test_secret_is_read_as_editors_save_it():
    secret = b'#"open sesame" \xc3\xa9 '
    for form in (b"%s", b"%s\n", b"\xef\xbb\xbf%s\r\n", b"%s\n\n", b"\r\n%s\r\n \r\n"):
        assert decode_secret(form % secret) == secret
    assert decode_secret(b"\xef\xbb\xbf\r\n") == b""
    with pytest.raises(EncodingError, match="save it as UTF-8"):
        decode_secret("sesame".encode("utf-16"))
