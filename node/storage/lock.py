"""Creates the data directory, and locks it against a second agent."""

import fcntl
import logging
import os
from contextlib import suppress
from pathlib import Path
from stat import S_ISDIR, S_ISREG

from shoal.node.process.inherited import close_in_children
from shoal.node.process.presence import find_status, is_candidate
from shoal.node.process.shell import quote_path
from shoal.node.storage.error import StoreError, describe_os_error
from shoal.node.storage.file_access import (
    INNER_NAME,
    LOCK_FILE_NAME,
    PID_LENGTH_MAX,
    ROOT,
    can_others_write,
    explain_owner,
    owner_for,
)
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME

__all__ = ["LOCK_FILE_NAME", "PID_LENGTH_MAX", "DirectoryLock", "check_volume", "prepare_directory"]

_log = logging.getLogger("shoal.state")


def prepare_directory(given: Path) -> Path:
    """Create the data directory with mode 0700 if necessary, and return where the node keeps its state.

    That is normally the directory itself. If others can write to it (a Kubernetes volume, /tmp), its mode is left alone
    and a private subdirectory is used.

    Raises:
        StoreError: it cannot be created, is not a directory, or is world-writable and not a volume.
    """
    try:
        given.parent.mkdir(parents=True, exist_ok=True)
        with suppress(FileExistsError):
            given.mkdir(mode=0o700)
        status = given.stat()
        if not S_ISDIR(status.st_mode):
            raise StoreError(f"{given} is not a directory")
        if not can_others_write(status):
            return given
        check_volume(given, status)
        if _has_own_state(given):
            _reclaim(given, status)
            return given
        inner = _prepare_inner(given / INNER_NAME)
        if is_candidate(given / IDENTITY_FILE_NAME):
            _log.warning(
                "%s belongs to another user and is not used: this node keeps its state in %s",
                given / IDENTITY_FILE_NAME,
                inner,
            )
        else:
            _log.info("other users can write to %s: this node keeps its state in %s", given, inner)
        return inner
    except OSError as error:
        message = describe_os_error(error, given, "created")
        remedy = "use a different --data-dir"
        if isinstance(error, PermissionError) and os.path.isdir(given):  # noqa: PTH112
            remedy += f", or run `chown {owner_for(given)} {quote_path(given)}`"
        raise StoreError(f"the data directory {message}; {remedy}") from None


def check_volume(given: Path, status: os.stat_result) -> None:
    """Raise StoreError for a world-writable directory, unless root owns it and the node uses a subdirectory.

    kind, k3s and minikube provide such volumes, and a pod cannot change their mode. Other users can rename the inner
    directory but cannot read it, and `_prepare_inner` rejects a substitute.
    """
    if status.st_mode & 0o1002 != 0o002:  # not writable by all, or sticky
        return
    problem = f"any user can replace files in {given}"
    shown = quote_path(given)
    if _has_own_state(given):  # moving to the inner directory would start a new member
        raise StoreError(f"{problem}: run `chmod {'700' if status.st_uid == os.geteuid() else 'o-w'} {shown}`")
    if status.st_uid != ROOT:
        raise StoreError(f"{problem}: run `chmod 700 {shown}`, or use `--data-dir {quote_path(given / INNER_NAME)}`")


def _prepare_inner(inner: Path) -> Path:
    with suppress(FileExistsError):
        inner.mkdir(mode=0o700)
    status = inner.lstat()
    if not S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        raise StoreError(f"{inner} is not a directory owned by this user: move it aside, or use a different --data-dir")
    _reclaim(inner, status)
    return inner


def _has_own_state(directory: Path) -> bool:
    """Return whether this user already has a node here. Moving to a subdirectory would change its identity."""
    identity_file = directory / IDENTITY_FILE_NAME
    try:
        status = find_status(identity_file, follow_symlinks=False)
    except PermissionError:  # another user's directory
        return False
    except OSError as error:
        raise StoreError(describe_os_error(error, identity_file, "read")) from None
    return status is not None and status.st_uid == os.geteuid()


def _reclaim(directory: Path, status: os.stat_result) -> None:
    """Remove group access from this user's data directory, and reject files that belong to others.

    Kubernetes grants the fsGroup access to the whole volume on every mount.
    """
    if status.st_uid != os.geteuid() or status.st_mode & 0o1000 or not status.st_mode & 0o077:
        return
    directory.chmod(0o700)
    for file in directory.iterdir():
        held = file.lstat()
        if exposure := explain_owner(file, held):
            raise StoreError(exposure)
        if S_ISREG(held.st_mode) and held.st_mode & 0o077:
            file.chmod(0o600)


class DirectoryLock:
    """An flock on a file in the data directory: held until released, or until the process ends."""

    def __init__(self, path: Path, descriptor: int) -> None:
        self.path = path
        self.descriptor = descriptor
        self._pid = os.getpid()
        close_in_children(self)

    def fileno(self) -> int:
        """Return the lock file's descriptor, or -1 after `release`."""
        return self.descriptor

    @classmethod
    def acquire(cls, directory: Path) -> DirectoryLock:
        """Lock a directory, and write this process's id to the lock file. Raise StoreError if it is in use."""
        path = directory / LOCK_FILE_NAME
        try:
            descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        except PermissionError:  # as after a first start by root
            remedy = f"chown -R {owner_for(directory)} {quote_path(directory)}"
            raise StoreError(
                f"{path} is not writable by this user: use a different --data-dir, or run `{remedy}`"
            ) from None
        except OSError as error:
            raise StoreError(describe_os_error(error, path, "written")) from None
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            _record_pid(descriptor)
        except BlockingIOError:
            holder = os.read(descriptor, PID_LENGTH_MAX).decode("ascii", errors="replace")
            os.close(descriptor)
            by = f" (process {holder})" if holder.isdecimal() else ""
            raise StoreError(
                f"{directory} is in use by another agent{by}: each agent needs its own --data-dir "
                "(to embed a node in each of several workers, pass is_temporary=True)"
            ) from None
        except OSError as error:
            os.close(descriptor)
            raise StoreError(describe_os_error(error, path, "locked")) from None
        return cls(path, descriptor)

    def renew(self) -> None:
        """Lock again after the lock file was deleted or replaced. Raise StoreError if another agent was faster."""
        fresh = DirectoryLock.acquire(self.path.parent)
        self.descriptor, fresh.descriptor = fresh.descriptor, self.descriptor
        fresh.release()

    def release(self) -> None:
        """Release the lock; a second call does nothing."""
        if self.descriptor >= 0:
            if self._pid == os.getpid():  # a child that was forked by C code, or has yet to exec, shares the lock
                with suppress(OSError):
                    fcntl.flock(self.descriptor, fcntl.LOCK_UN)
            descriptor, self.descriptor = self.descriptor, -1
            os.close(descriptor)


def _record_pid(descriptor: int) -> None:
    """Overwrite the lock file in place, which most file systems allow on a full disk. The lock works without it."""
    pid = str(os.getpid()).encode()
    size = 0
    with suppress(OSError):
        size = os.pwrite(descriptor, pid, 0)
    with suppress(OSError):
        os.ftruncate(descriptor, size)
