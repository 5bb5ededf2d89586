"""Creating and syncing files, and decoding a token file."""

import fcntl
import os
from errno import EINVAL, ENOTSUP, ENOTTY
from pathlib import Path

from shoal.decoding import decode_text
from shoal.protocol.error import InvalidRequest


def decode_token(raw: bytes) -> str:
    """Return the content of a token file without comment lines, and without whitespace or quotes around it.

    Raises:
        EncodingError: the file is UTF-16 or UTF-32.
    """
    lines = (line.strip() for line in decode_text(raw, errors="replace").splitlines())
    return "\n".join(line for line in lines if line and not line.startswith("#")).strip("\"'")


def write_new_file(file: Path, content: str, mode: int) -> None:
    """Write text to a new file of a mode, and sync it. An existing file is never overwritten.

    Raises:
        InvalidRequest: one sentence: the file exists or cannot be written; no half-written file is left.
    """
    try:
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
        try:
            with os.fdopen(descriptor, "w", encoding="utf-8") as stream:
                stream.write(content)
                stream.flush()
                os.fsync(stream.fileno())
        except OSError:
            file.unlink(missing_ok=True)
            raise
    except FileExistsError:
        reason = "is a directory: give a file in it" if file.is_dir() else "exists: it is never overwritten"
        raise InvalidRequest(f"{file} {reason}") from None
    except OSError as error:
        from shoal.node.storage.error import os_sentence  # with SQLite, which most commands do without

        raise InvalidRequest(os_sentence(error, file, "written")) from None


def sync_path(path: Path) -> None:
    """Return when a file's content, or the names in a directory, are on the disk.

    Raises:
        OSError: the disk is full or failing.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        if hasattr(fcntl, "F_FULLFSYNC"):  # macOS: fsync alone stops at the drive's cache
            try:
                fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
                return
            except OSError as error:
                if error.errno not in (ENOTSUP, ENOTTY, EINVAL):  # network file systems do not support it
                    raise
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
