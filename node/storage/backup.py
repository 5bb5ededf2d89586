"""A backup of a data directory: one file, written while the agent runs, from which the same member starts elsewhere.

It is a gzipped tar of `state.db`, `identity.key`, `cluster.key` and `admin.token`, the last two where they exist. The
key file is read before the database, and the admin token after it. A change between two of them then looks like one
that a crash interrupted, which the next start completes: no retired key and no revoked token comes back.

The database is streamed in both directions, so memory use does not depend on its size.
"""

import gzip
import io
import os
import shutil
import sqlite3
import tarfile
import zlib
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import IO, BinaryIO, cast

from shoal.node.process.regular_file import open_file
from shoal.node.storage.data_files import KEY_FILE_NAME
from shoal.node.storage.database import DATABASE_NAME, LOG_SUFFIX
from shoal.node.storage.error import StoreError, os_sentence, sqlite_sentence
from shoal.node.storage.file import sync_path
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME, explain_exposure, is_read_only
from shoal.node.storage.lock import LOCK_FILE_NAME, DirectoryLock, prepare_directory
from shoal.node.storage.new_files import NewFiles
from shoal.node.storage.schema import BUSY_TIMEOUT_S, connect, draft_of, publish_draft, remove_draft
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME, place_secret, read_secret
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.security.identity import Identity
from shoal.protocol.swim.keys.key_file import KEY_FILE_SIZE_MAX, parse_key_file

BACKUP_SIZE_MAX = 1 << 30
"""Bytes of the database: a node with all that it may store has a tenth of it."""
FRAMING_SIZE_MAX = 64 << 10
"""Bytes of tar headers and padding in a backup."""
GZIP_START = b"\x1f\x8b"
PARTS = frozenset({DATABASE_NAME, IDENTITY_FILE_NAME, KEY_FILE_NAME, ADMIN_TOKEN_FILE_NAME})
EMPTY = frozenset({LOCK_FILE_NAME, "lost+found"})
"""What an empty data directory may have: a lock of an earlier attempt, and what a new volume comes with."""

Secrets = Mapping[str, bytes]
"""The contents of the files other than the database, by name."""


def write_backup(data_dir: Path, file: Path) -> Identity:
    """Write a backup of mode 0600, in place of an earlier one; return whose it is. The agent may run meanwhile.

    Raises:
        StoreError: one sentence: no node has begun there, something is unreadable, or the file cannot be written or is
            something else than a backup; what was there stays.
    """
    key_file = read_secret(data_dir / KEY_FILE_NAME, KEY_FILE_SIZE_MAX)
    database = data_dir / DATABASE_NAME
    if not database.exists():
        raise StoreError(f"there is no {database}: give the data directory of a node that was started")
    target = Path(os.path.realpath(file))
    try:
        _check_replaceable(file)
        with TemporaryDirectory(dir=target.parent, prefix=".shoal-") as scratch:
            snapshot, draft = Path(scratch, "snapshot"), Path(scratch, "draft")
            _copy_database(database, snapshot, file)
            found = {
                KEY_FILE_NAME: key_file,
                ADMIN_TOKEN_FILE_NAME: read_secret(data_dir / ADMIN_TOKEN_FILE_NAME),
                IDENTITY_FILE_NAME: read_secret(data_dir / IDENTITY_FILE_NAME),
            }
            secrets = {name: data for name, data in found.items() if data is not None}
            identity = _check(secrets, data_dir, has_database=True)
            _pack(secrets, snapshot, draft)
            sync_path(draft)
            draft.replace(target)
        sync_path(target.parent)
    except OSError as error:
        raise StoreError(os_sentence(error, file, "written")) from None
    return identity


def _check_replaceable(file: Path) -> None:
    """Check that a file is missing, empty or an earlier backup."""
    try:
        with open_file(file) as existing:
            start = existing.read(len(GZIP_START))
    except FileNotFoundError:
        return
    if start not in (b"", GZIP_START):
        raise StoreError(f"{file} is no backup, and is not overwritten: give another name")


def _copy_database(path: Path, snapshot: Path, backup: Path) -> None:
    """Copy the database as it is at one moment, even while an agent writes to it; `backup` is named in errors.

    SQLite writes beside a database that it reads. On a read-only disk, as Linux makes a failing one, it reads a copy
    beside `snapshot`.
    """
    source = path
    if is_read_only(path.parent):
        source = snapshot.with_name(path.name)
        for file in (path, path.with_name(path.name + LOG_SUFFIX)):
            if file.exists():
                shutil.copyfile(file, snapshot.with_name(file.name))
    try:
        with (
            closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=rw", uri=True, timeout=BUSY_TIMEOUT_S)) as live,
            closing(sqlite3.connect(f"{snapshot.as_uri()}?nolock=1", uri=True)) as copy,  # a share may have no locks
        ):
            copy.execute("PRAGMA journal_mode = OFF")
            copy.execute("PRAGMA synchronous = OFF")
            live.backup(copy)
    except sqlite3.Error as error:
        is_write = getattr(error, "sqlite_errorcode", None) in (sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_WRITE)
        raise StoreError(sqlite_sentence(error, backup if is_write else path)) from None


def _pack(secrets: Secrets, database: Path, file: Path) -> None:
    with _create(file) as packed, tarfile.open(fileobj=packed, mode="w|gz") as archive:

        def add(name: str, size: int, content: BinaryIO) -> None:
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = size, 0o600
            archive.addfile(entry, content)

        for name, data in secrets.items():
            add(name, len(data), io.BytesIO(data))
        with database.open("rb") as content:
            add(DATABASE_NAME, database.stat().st_size, content)


def _create(file: Path) -> BinaryIO:
    return os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")


def restore_backup(file: Path, data_dir: Path) -> Identity:
    """Write what a backup holds to an empty data directory, created if necessary; return whose it is.

    Root writes it as the directory's owner, whose agent can then read it.

    Raises:
        StoreError: one sentence: no backup, a damaged one, or the directory is not empty or cannot be written; nothing
            of the backup stays there.
    """
    with _open_backup(file) as packed, _acting_as_owner(data_dir):
        new_files = NewFiles(data_dir)
        place = prepare_directory(data_dir)
        if any(found.name not in EMPTY for found in place.iterdir()):
            raise StoreError(f"{place} is not empty: restore into an empty directory, or into a new one")
        lock = DirectoryLock.acquire(place)
        database = place / DATABASE_NAME
        new_files.on_locked(database)
        try:
            secrets = _unpack(packed, file, draft_of(database))
            identity = _check(secrets, file, has_database=draft_of(database).exists())
            _install(secrets, database, file)
        except BaseException:
            remove_draft(database)
            new_files.remove()
            raise
        finally:
            lock.release()
    return identity


def _open_backup(file: Path) -> BinaryIO:
    try:
        packed = open_file(file)
    except FileNotFoundError:
        raise StoreError(f"there is no {file}") from None
    except OSError as error:
        raise StoreError(os_sentence(error, file, "read")) from None
    if exposure := explain_exposure(file, os.fstat(packed.fileno())):
        packed.close()
        raise StoreError(exposure)
    return packed


class _Decompressor:
    """Reads a gzip file up to a limit, which the caller raises for each entry that it accepts."""

    def __init__(self, packed: BinaryIO, file: Path) -> None:
        self._gzip = gzip.GzipFile(fileobj=packed, mode="rb")
        self._file = file
        self.remaining = FRAMING_SIZE_MAX

    def read(self, size: int) -> bytes:
        try:
            data = self._gzip.read(size)
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise tarfile.ReadError from error
        except OSError as error:
            raise StoreError(os_sentence(error, self._file, "read")) from None
        self.remaining -= len(data)
        if self.remaining < 0:
            raise tarfile.ReadError
        return data


def _unpack(packed: BinaryIO, file: Path, draft: Path) -> Secrets:
    """Write the database of a backup to `draft`, and return its other files."""
    stream, expected = _Decompressor(packed, file), set(PARTS)
    secrets: dict[str, bytes] = {}
    try:
        with tarfile.open(fileobj=cast(IO[bytes], stream), mode="r|") as archive:
            for entry in archive:
                content = archive.extractfile(entry) if entry.isreg() else None
                if content is None or entry.name not in expected:
                    raise StoreError(f"{file} is no backup of a node: it holds {entry.name!r}")
                if entry.size > (BACKUP_SIZE_MAX if entry.name == DATABASE_NAME else KEY_FILE_SIZE_MAX):
                    raise StoreError(f"{file} is no backup of a node: its {entry.name} is too large")
                expected.remove(entry.name)
                stream.remaining += entry.size
                if entry.name == DATABASE_NAME:
                    with _create(draft) as database:
                        shutil.copyfileobj(content, database)
                else:
                    secrets[entry.name] = content.read()
        while stream.read(tarfile.RECORDSIZE):  # gzip verifies its checksum at the end
            pass
    except (tarfile.TarError, ValueError):
        raise StoreError(f"{file} is no backup of a node, or a damaged one") from None
    except OSError as error:
        raise StoreError(os_sentence(error, draft.with_name(DATABASE_NAME), "written")) from None
    return secrets


def _check(secrets: Secrets, origin: Path, *, has_database: bool) -> Identity:
    """Check that a node can start from these files; return its identity."""
    needed = {IDENTITY_FILE_NAME: IDENTITY_FILE_NAME in secrets, DATABASE_NAME: has_database}
    if missing := [name for name, is_present in needed.items() if not is_present]:
        raise StoreError(f"{origin} has no {' and no '.join(missing)}")
    try:
        if KEY_FILE_NAME in secrets:
            parse_key_file(secrets[KEY_FILE_NAME].decode(errors="replace"))
        return Identity.from_bytes(secrets[IDENTITY_FILE_NAME])
    except (InvalidRequest, MalformedMessage) as error:
        raise StoreError(f"{origin} holds a damaged key: {error}") from None


def _install(secrets: Secrets, database: Path, origin: Path) -> None:
    """Publish the database last: a node that is started from the rest alone is the same member in the same cluster."""
    try:
        connect(draft_of(database)).close()
    except StoreError as error:
        raise StoreError(f"{origin} cannot be restored: {error}") from None
    for name, data in sorted(secrets.items()):
        place_secret(database.with_name(name), data)
    publish_draft(database)


@contextmanager
def _acting_as_owner(directory: Path) -> Iterator[None]:
    """Have root create files as the user and group of a directory that exists."""
    try:
        status = directory.stat()
    except OSError:
        status = None
    former = os.geteuid(), os.getegid()
    if status is None or former[0] != 0:
        yield
        return
    os.setegid(status.st_gid)
    os.seteuid(status.st_uid)
    try:
        yield
    finally:
        os.seteuid(former[0])
        os.setegid(former[1])
