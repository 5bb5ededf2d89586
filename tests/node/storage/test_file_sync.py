"""What `storage.file` reports as written has been flushed to the disk."""

import errno
import fcntl
import os

import pytest

from shoal.node.storage.file import sync_path, write_new_file
from shoal.protocol.error import InvalidRequest

F_FULLFSYNC = 51
"""Its value on macOS."""


def snapshot(status):
    """Return which file this is, and how much of it the kernel has received."""
    return status.st_ino, status.st_size


@pytest.fixture
def synced(monkeypatch):
    """Return a list that gets a snapshot of each file that is synced, on a platform with only `fsync`."""
    snapshots = []
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fsync", lambda descriptor: snapshots.append(snapshot(os.fstat(descriptor))))
    return snapshots


def test_new_file_is_synced_with_all_its_content(tmp_path, synced):
    """Python's buffer is flushed first, or the sync would cover an empty file."""
    write_new_file(tmp_path / "key", "secret", 0o600)
    assert snapshot((tmp_path / "key").stat()) in synced


@pytest.mark.parametrize("name", ["file", "."], ids=["file", "directory"])
def test_sync_path_syncs_that_path(tmp_path, synced, name):
    """Syncing a directory is what makes a rename survive a power loss."""
    (tmp_path / "file").write_text("content")
    sync_path(tmp_path / name)
    assert synced == [snapshot((tmp_path / name).stat())]


def test_sync_path_flushes_the_drive_cache_on_macos(tmp_path, monkeypatch):
    """There, `fsync` returns before the drive has stored the data."""
    calls = []
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", lambda descriptor, call: calls.append((os.fstat(descriptor).st_ino, call)))
    sync_path(tmp_path)
    assert calls == [(tmp_path.stat().st_ino, F_FULLFSYNC)]


def test_failed_sync_is_reported_and_leaves_no_file(tmp_path, synced, monkeypatch):
    """A full disk may only show up at the sync."""

    def fail(descriptor):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(os, "fsync", fail)
    with pytest.raises(InvalidRequest):
        write_new_file(tmp_path / "key", "secret", 0o600)
    assert not (tmp_path / "key").exists()
    with pytest.raises(OSError):
        sync_path(tmp_path)


@pytest.mark.parametrize("code", [errno.ENOTSUP, errno.EIO])
def test_sync_path_falls_back_to_fsync_only_where_the_full_sync_is_unsupported(tmp_path, synced, monkeypatch, code):
    """Network file systems on macOS reject F_FULLFSYNC."""

    def fail(descriptor, call):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", fail)
    if code == errno.EIO:
        with pytest.raises(OSError):
            sync_path(tmp_path)
    else:
        sync_path(tmp_path)
        assert synced == [snapshot(tmp_path.stat())]
