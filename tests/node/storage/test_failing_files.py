"""A file that cannot be examined is reported, and never taken for a missing one."""

import errno
import os
from contextlib import ExitStack, contextmanager

import pytest

from shoal.agent.handlers.webhook_file import QueueFile
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.error import StoreError
from shoal.node.storage.file_set import STAGING_NAME, open_file_set
from shoal.node.storage.preview import preview_store
from shoal.node.storage.state import open_state

IO_ERROR = os.strerror(errno.EIO)


@contextmanager
def failing(path):
    """Make every look at a path fail, as on a disk or a network share with a passing fault."""

    def fail_on_path(real):
        def call(target, *args, **kwargs):
            if str(target) == str(path):
                raise OSError(errno.EIO, IO_ERROR, str(path))
            return real(target, *args, **kwargs)

        return call

    def deny_path(real):
        return lambda target, *args, **kwargs: str(target) != str(path) and real(target, *args, **kwargs)

    with pytest.MonkeyPatch.context() as patch:
        for name in ("stat", "lstat"):
            patch.setattr(os, name, fail_on_path(getattr(os, name)))
        patch.setattr(os, "access", deny_path(os.access))
        yield


async def start_and_stop(directory):
    """Return the node's ID and its cluster's."""
    state = await open_state(directory)
    try:
        await state.commit_start(state.reserve + 1)
        return state.identity.id, state.keyring.cluster_id
    finally:
        state.store.close()


def contents(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file() and path.name != "lock"}


@pytest.mark.parametrize("name", ["state.db", "identity.key"])
async def test_a_start_fails_and_changes_nothing(tmp_path, name):
    await start_and_stop(tmp_path)
    before = contents(tmp_path)
    with failing(tmp_path / name), pytest.raises(StoreError, match=f"{name}.*{IO_ERROR}"):
        await start_and_stop(tmp_path)
    assert contents(tmp_path) == before


async def test_a_node_that_lost_its_database_does_not_found_a_new_cluster(tmp_path):
    ids = await start_and_stop(tmp_path)
    (tmp_path / "state.db").unlink()
    with failing(tmp_path / "cluster.key"), pytest.raises(StoreError, match=IO_ERROR):
        await start_and_stop(tmp_path)
    assert await start_and_stop(tmp_path) == ids


async def test_a_node_on_a_shared_volume_does_not_become_a_new_member(tmp_path):
    ids = await start_and_stop(tmp_path)
    tmp_path.chmod(0o770)
    with failing(tmp_path / "identity.key"), pytest.raises(StoreError, match=IO_ERROR):
        await start_and_stop(tmp_path)
    assert await start_and_stop(tmp_path) == ids


async def test_a_dry_run_and_a_backup_report_the_database(tmp_path):
    await start_and_stop(data := tmp_path / "data")
    with failing(data / "state.db"):
        with pytest.raises(StoreError, match=IO_ERROR):
            preview_store(data)
        with pytest.raises(StoreError, match=IO_ERROR):
            write_backup(data, tmp_path / "backup")


def test_restore_does_not_call_an_unreadable_backup_missing(tmp_path):
    (backup := tmp_path / "backup").symlink_to(backup)
    with pytest.raises(StoreError, match=os.strerror(errno.ELOOP)):
        restore_backup(backup, tmp_path / "data")


def test_a_webhook_keeps_its_queue(tmp_path):
    queue = QueueFile(path := tmp_path / "queue.db")
    queue.write({"first": b"body"})
    for _ in ("while it is open", "after it was closed"):
        with failing(path), pytest.raises(StoreError, match=IO_ERROR):
            queue.write({"second": b"body"})
        queue.close()
    assert queue.read() == {"first": b"body"}
    queue.close()


def test_a_committed_file_set_is_not_rolled_back(tmp_path):
    names = ["operator.key", "cluster.key"]
    with ExitStack() as fault, pytest.raises(OSError, match=IO_ERROR), open_file_set(tmp_path, names) as files:
        for name in names:
            files.add(name, name.encode(), 0o600)
        files.commit()
        fault.enter_context(failing(tmp_path / "cluster.key"))
    assert {path.name for path in tmp_path.iterdir()} == {*names, STAGING_NAME}
