"""Reads a consistent copy of a database that an agent may be writing, without SQLite.

SQLite cannot do this. The agent locks other processes out (see `schema.open_exclusively`), and even a reader creates
files next to the database, which fails on a full or read-only disk and blocks on a frozen one. This module only reads.

A commit appends the changed pages to the write-ahead log (WAL), and a checkpoint later copies them into the main file.
A copy of the main file alone can thus mix old and new pages. But every page that changed during the copy is still in
the WAL, so applying the WAL afterward repairs it. The exception is a WAL that was reset in the meantime. A reset
changes the WAL's header, and the copy then starts over.

The file format is described at https://www.sqlite.org/fileformat2.html#the_write_ahead_log.

A node must not call this module on its own database: closing any descriptor of a file releases the process's POSIX
locks on it, which lets other programs in.
"""

import io
import os
import sqlite3
import struct
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import IO, NamedTuple

from shoal.node.process.regular_file import open_file, read_start
from shoal.node.storage.error import StoreError, store_errors
from shoal.node.storage.file import has_unnamed_files
from shoal.node.storage.schema import LOG_SUFFIX, check_integrity, file_uri

ATTEMPTS_MAX = 50
"""The WAL is reset after about 4 MB of commits, so even beside a very busy agent few attempts fail."""
CHUNK_SIZE = 256 << 10
"""Bytes of the main file that are held in memory at a time."""

_LOG_HEADER = struct.Struct(">4I8s2I")
"""Magic number, format version, page size, checkpoint number, salt and checksum."""
_FRAME_HEADER = struct.Struct(">2I8s2I")
"""Page number, the database's page count if the frame ends a commit (else 0), salt and checksum."""
_WORD_PAIRS = {0x377F0682: struct.Struct("<2I"), 0x377F0683: struct.Struct(">2I")}
"""The input of the checksum, whose byte order depends on the magic number."""
_PAGE_SIZES = frozenset(1 << bits for bits in range(9, 17))
_MODE_OFFSET = 18
"""Where the main file's header has the journal mode."""
_WAL_MODE = b"\x02\x02"
_ROLLBACK_MODE = b"\x01\x01"
_SOURCE_SCHEMA = "SELECT type, name, sql FROM source.sqlite_master WHERE name NOT GLOB 'sqlite_*' ORDER BY rowid"

Checksum = tuple[int, int]


class _Commit(NamedTuple):
    pages: dict[int, bytes]
    """The changed pages, by their offset in the main file."""
    database_size: int


def load_snapshot(path: Path) -> sqlite3.Connection:
    """Return an in-memory copy of a database. Raise StoreError if it cannot be read."""
    memory = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
    with store_errors(path, "read"), ExitStack() as undo:
        undo.callback(memory.close)
        if getattr(memory, "deserialize", None):
            image = io.BytesIO()
            _copy_database(path, image)
            if image.getbuffer().nbytes:  # `deserialize` rejects an empty database
                memory.deserialize(image.getbuffer())
        else:  # it is optional before SQLite 3.36
            with open_snapshot(path) as (_, connection):
                connection.backup(memory)
        undo.pop_all()
    return memory


@contextmanager
def open_snapshot(path: Path, directory: Path | None = None) -> Iterator[tuple[IO[bytes], sqlite3.Connection]]:
    """Copy a database's rows to a temporary file in `directory`, and yield that file and a connection to it.

    The pages go to a first file, and are checked there. Only the rows go on to the second, so it has nothing that was
    deleted. `VACUUM` would do the same, but in memory or in /tmp.

    The files contain keys. On Linux's local file systems they lose their names before they are written, so not even
    kill -9 leaves them behind. Elsewhere they keep the names until the block ends, because Apple's SQLite fails on a
    file that was unlinked, and so do shared folders such as those of WSL and 9p.

    Raises:
        StoreError: the database cannot be read, or is damaged.
        OSError, sqlite3.Error: the copy cannot be written.
    """
    with ExitStack() as stack:
        named = [stack.enter_context(NamedTemporaryFile(dir=directory, prefix=".shoal-")) for _ in range(2)]
        pages, rows = (stack.enter_context(os.fdopen(os.dup(one.fileno()), "r+b")) for one in named)
        # Network shares may not have locks.
        pages_uri, rows_uri = (f"{file_uri(Path(one.name))}?nolock=1" for one in named)
        connection = stack.enter_context(closing(sqlite3.connect(rows_uri, uri=True, isolation_level=None)))
        connection.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA temp_store = MEMORY")
        connection.execute("ATTACH ? AS source", (f"{pages_uri}&mode=ro",))
        if has_unnamed_files(Path(named[0].name).parent):
            for one in named:
                one.close()
        _copy_database(path, pages)
        pages.flush()
        with store_errors(path, "read"):
            schema = connection.execute(_SOURCE_SCHEMA).fetchall()
            check_integrity(connection, path)
        _copy_rows(connection, schema)
        connection.execute("DETACH source")
        pages.truncate(0)
        yield rows, connection


def _copy_rows(connection: sqlite3.Connection, schema: list[tuple[str, str, str]]) -> None:
    """Fill an empty database from the attached one, given the type, name and statement of each of its objects."""
    connection.execute("BEGIN")
    for kind, name, statement in schema:
        connection.execute(statement)
        if kind == "table":
            quoted = '"' + name.replace('"', '""') + '"'
            connection.execute(f"INSERT INTO main.{quoted} SELECT * FROM source.{quoted}")
    for name in ("application_id", "user_version"):
        (value,) = connection.execute(f"PRAGMA source.{name}").fetchone()
        connection.execute(f"PRAGMA main.{name} = {value}")
    connection.execute("COMMIT")


def _copy_database(path: Path, copy: IO[bytes]) -> None:
    """Write the committed state of a database to `copy`, as a database that needs no WAL."""
    log = Path(f"{path}{LOG_SUFFIX}")
    for _ in range(ATTEMPTS_MAX):
        generation = _read_generation(path, log)
        copy.seek(0)
        copy.truncate()
        for chunk in _read_chunks(path):
            copy.write(chunk)
        for commit in _read_commits(log):
            for offset, page in commit.pages.items():
                copy.seek(offset)
                copy.write(page)
            copy.truncate(commit.database_size)
        if _read_generation(path, log) == generation:
            _leave_wal_mode(copy)
            return
    raise StoreError(f"{path} changes too fast to be copied: try again")


def _read_generation(path: Path, log: Path) -> tuple[int, bytes | int]:
    """Return a value that changes if the main file gets a change that the current WAL does not have."""
    header = b""
    with store_errors(log, "read"), suppress(FileNotFoundError):
        header = read_start(log, _LOG_HEADER.size)
    with store_errors(path, "read"):
        status = path.stat()
    # Without a WAL, the modification time shows whether an agent has started and stopped again.
    return status.st_ino, header or status.st_mtime_ns


def _read_chunks(path: Path) -> Iterator[bytes]:
    with store_errors(path, "read"), open_file(path) as file:
        while chunk := file.read(CHUNK_SIZE):
            yield chunk


def _read_commits(log: Path) -> Iterator[_Commit]:
    """Yield the commits in a WAL. As in SQLite's recovery, the WAL ends at the first frame that is not valid."""
    with store_errors(log, "read"), suppress(FileNotFoundError), open_file(log) as file:
        log_size = os.fstat(file.fileno()).st_size
        header = file.read(_LOG_HEADER.size)
        if len(header) < _LOG_HEADER.size:
            return
        magic, _, page_size, _, salt, *stored = _LOG_HEADER.unpack(header)
        if magic not in _WORD_PAIRS or page_size not in _PAGE_SIZES:
            return
        word_pair = _WORD_PAIRS[magic]
        checksum = _extend_checksum((0, 0), word_pair, header[:-8])
        if checksum != tuple(stored):
            return

        frame_size = _FRAME_HEADER.size + page_size
        pages: dict[int, bytes] = {}
        for _ in range(log_size // frame_size):
            frame = file.read(frame_size)
            if len(frame) < frame_size:
                return
            page_number, page_count, frame_salt, *stored = _FRAME_HEADER.unpack_from(frame)
            page = frame[_FRAME_HEADER.size :]
            checksum = _extend_checksum(checksum, word_pair, frame[:8] + page)
            if not page_number or frame_salt != salt or checksum != tuple(stored):
                return
            pages[(page_number - 1) * page_size] = page
            if page_count:
                yield _Commit(pages, page_count * page_size)
                pages = {}


def _extend_checksum(checksum: Checksum, word_pair: struct.Struct, data: bytes) -> Checksum:
    first, second = checksum
    for even_word, odd_word in word_pair.iter_unpack(data):
        first = (first + even_word + second) & 0xFFFFFFFF
        second = (second + odd_word + first) & 0xFFFFFFFF
    return first, second


def _leave_wal_mode(copy: IO[bytes]) -> None:
    """Keep SQLite from looking for a WAL, which a database without a path cannot have."""
    copy.seek(_MODE_OFFSET)
    if copy.read(len(_WAL_MODE)) == _WAL_MODE:
        copy.seek(_MODE_OFFSET)
        copy.write(_ROLLBACK_MODE)
