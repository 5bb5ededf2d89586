"""Adds several new files to a directory, all or nothing, even if the process is killed.

A directory that already has other files cannot be replaced in one rename. So the files are written to a staging
directory inside it, along with a list of their digests, and are then moved out one by one. The last one is the commit
point: the caller picks a file without which the others have no effect.

If the staging directory still exists at the next attempt and the last file is missing, the files that were moved are
removed. The digests tell them from files that someone has created or edited since, which are never removed.
"""

import fcntl
import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from errno import EBUSY, EEXIST
from hashlib import sha256
from pathlib import Path
from stat import S_ISDIR, S_ISREG

from shoal.node.process.presence import exists, find_status
from shoal.node.process.regular_file import read_start
from shoal.node.storage.file import sync_path, write_file

STAGING_NAME = ".shoal-unfinished"
FILE_SIZE_MAX = 64 << 10
"""How much of a file is compared. Keys and generated settings have a few kilobytes."""

_DIGESTS_NAME = "digests"


class FileSet:
    """The files of one attempt. Call `add` for each, and then `commit`. All methods raise OSError."""

    def __init__(self, directory: Path, names: Sequence[str]) -> None:
        self._staging = directory / STAGING_NAME
        self._directory = directory
        self._names = names
        self._staged: set[str] = set()

    def add(self, name: str, data: bytes, mode: int) -> None:
        """Stage a file. It gets exactly this mode, whatever the umask."""
        if not self._staged:
            self._staging.mkdir(0o700)
        self._staged.add(name)
        write_file(self._staging / name, data, mode)
        (self._staging / name).chmod(mode)

    def commit(self) -> None:
        """Move the staged files into the directory, in the order of `names`. None of them may exist there."""
        staged = [name for name in self._names if name in self._staged]
        digests = [_digest(self._staging / name) for name in staged]
        write_file(self._staging / _DIGESTS_NAME, b"\n".join(digests))
        sync_path(self._staging)
        for name in staged:
            target = self._directory / name
            if name == self._names[-1]:  # a power cut must not keep the last rename and lose an earlier one
                sync_path(self._directory)
            if exists(target, follow_symlinks=False):
                raise FileExistsError(EEXIST, f"{name} has just been created by another program")
            (self._staging / name).rename(target)
        sync_path(self._directory)

    def clean_up(self) -> None:
        """Remove the staging directory, and the files that an unfinished commit has moved out of it."""
        try:
            status = self._staging.lstat()
        except FileNotFoundError:
            return
        if not S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
            raise FileExistsError(EEXIST, f"{STAGING_NAME} in it is not a directory of this user: remove it")
        is_committed = exists(self._directory / self._names[-1], follow_symlinks=False)
        if not is_committed and exists(self._staging / _DIGESTS_NAME):
            digests = (self._staging / _DIGESTS_NAME).read_bytes().split()
            for path in (self._directory / name for name in self._names):
                found = find_status(path)
                if found is not None and S_ISREG(found.st_mode) and _digest(path) in digests:
                    path.unlink()
        shutil.rmtree(self._staging)


@contextmanager
def open_file_set(directory: Path, names: Sequence[str]) -> Iterator[FileSet]:
    """Undo an interrupted attempt, and begin a new one. `names` lists every file that any attempt may add."""
    files = FileSet(directory, names)
    with _locked(directory):
        files.clean_up()
        try:
            yield files
        finally:
            files.clean_up()


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Keep a second process from taking an attempt in progress for an interrupted one."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(EBUSY, "another command is writing to it") from None
        except OSError:  # NFS cannot lock a directory
            pass
        yield
    finally:
        os.close(descriptor)


def _digest(path: Path) -> bytes:
    return sha256(read_start(path, FILE_SIZE_MAX)).hexdigest().encode()
