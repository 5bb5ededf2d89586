"""Writes generated files to a directory, and keeps those that the user has edited.

As with a package manager's configuration files, a record holds the checksum of the last version generated for each.

    the file on disk                     the generated version     outcome
    is missing                                                     CREATED
    equals the generated version                                   UNCHANGED
    matches the record                   is new                    UPDATED
    was edited, or is someone else's     matches the record        KEPT
    was edited, or is someone else's     is new                    CONFLICT: it is written to NAME.new
"""

from collections.abc import Mapping
from enum import StrEnum
from hashlib import file_digest, sha256
from pathlib import Path
from stat import S_ISLNK
from typing import Final

from shoal.node.process.presence import exists, is_directory, is_missing
from shoal.node.process.regular_file import open_file
from shoal.node.storage.error import describe_os_error
from shoal.node.storage.file import draft_of, replace_file, write_file
from shoal.protocol.error import InvalidRequest

RECORD: Final = ".shoal-checksums"
"""In the format of sha256sum."""
RECORD_SIZE_MAX: Final = 4096
"""A line takes about 80 bytes."""
FILE_MODE: Final = 0o644
DIRECTORY_MODE: Final = 0o755
"""Whatever the umask, Prometheus's user has to read the files."""


class Outcome(StrEnum):
    """What happened to a file. The module's docstring defines each."""

    CREATED = "created"
    UNCHANGED = "unchanged"
    UPDATED = "updated"
    KEPT = "kept"
    CONFLICT = "conflict"


_NEEDS_WRITE: Final = frozenset({Outcome.CREATED, Outcome.UPDATED, Outcome.CONFLICT})


def write_directory(directory: Path, files: Mapping[str, bytes]) -> dict[str, Outcome]:
    """Write the files, creating the directory if necessary, and return the outcome for each.

    Raises:
        InvalidRequest: if something is in the way, in which case nothing has changed, or if a write fails.
    """
    try:
        is_new = not exists(directory, follow_symlinks=False)
        if not is_new and not is_directory(directory):
            raise InvalidRequest(f"{directory} is not a directory")
    except OSError as error:
        raise InvalidRequest(describe_os_error(error, directory, "written")) from None
    generated = {name: sha256(content).hexdigest() for name, content in files.items()}
    recorded = _read_record(directory / RECORD)
    outcomes = {name: _decide(directory / name, generated[name], recorded.get(name)) for name in files}
    pending = [name for name in files if outcomes[name] in _NEEDS_WRITE]
    for name in pending:
        draft = draft_of(directory / name)
        if _checksum(draft) not in (None, generated[name], recorded.get(name)):
            raise InvalidRequest(f"{draft} has been edited, so nothing was written: move or delete it, and try again")

    try:
        if is_new:
            directory.mkdir(parents=True)
            directory.chmod(DIRECTORY_MODE)
        # All drafts are written first, so that a full disk leaves the files in use as they were.
        for name in pending:
            _write_draft(directory / name, files[name])
        for name in pending:
            if outcomes[name] is not Outcome.CONFLICT:
                draft_of(directory / name).replace(directory / name)
        _write_record(directory / RECORD, recorded | generated)
    except OSError as error:
        raise InvalidRequest(describe_os_error(error, directory, "written")) from None
    return outcomes


def _decide(path: Path, generated: str, recorded: str | None) -> Outcome:
    current = _checksum(path)
    if current is None:
        return Outcome.CREATED
    if current == generated:
        return Outcome.UNCHANGED
    if generated == recorded:
        return Outcome.KEPT
    # Replacing a link would detach the file from wherever the user maintains it.
    if current == recorded and not _is_link(path):
        return Outcome.UPDATED
    return Outcome.CONFLICT


def _is_link(path: Path) -> bool:
    try:
        return S_ISLNK(path.lstat().st_mode)
    except OSError as error:
        raise InvalidRequest(describe_os_error(error, path, "read")) from None


def _checksum(path: Path) -> str | None:
    if is_missing(path, follow_symlinks=False):
        return None
    try:
        with open_file(path) as file:
            return file_digest(file, "sha256").hexdigest()  # type: ignore[call-overload, no-any-return]
    except OSError as error:
        raise InvalidRequest(describe_os_error(error, path, "read")) from None


def _write_draft(path: Path, content: bytes) -> None:
    draft = draft_of(path)
    draft.unlink(missing_ok=True)
    write_file(draft, content)
    draft.chmod(FILE_MODE)


def _read_record(path: Path) -> dict[str, str]:
    """Return the checksums by file name. Without a readable record, every file that differs counts as edited."""
    try:
        with open_file(path) as file:
            text = file.read(RECORD_SIZE_MAX).decode(errors="replace")
    except OSError:
        return {}
    rows = (line.split() for line in text.splitlines())
    return {row[1]: row[0] for row in rows if len(row) == 2}


def _write_record(path: Path, checksums: Mapping[str, str]) -> None:
    text = "".join(f"{checksum}  {name}\n" for name, checksum in checksums.items())
    replace_file(path, text.encode(), sync=True)
    path.chmod(FILE_MODE)
