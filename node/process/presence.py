"""Whether a path exists, without mistaking a file that cannot be examined for a missing one.

`Path.exists`, `Path.is_file`, `os.path.lexists`, `os.access` and their relatives return False after any error. A disk
error would then look like an empty data directory, in which a node founds a new cluster. Use these functions instead,
or open the file and catch FileNotFoundError.
"""

import os
from pathlib import Path
from stat import S_ISDIR


def find_status(path: Path, *, follow_symlinks: bool = True) -> os.stat_result | None:
    """Return a path's status, or None if it does not exist. Raise OSError if that is unknown."""
    try:
        return path.stat(follow_symlinks=follow_symlinks)
    except FileNotFoundError, NotADirectoryError:
        return None


def exists(path: Path, *, follow_symlinks: bool = True) -> bool:
    """Return whether a path exists. Raise OSError if that is unknown."""
    return find_status(path, follow_symlinks=follow_symlinks) is not None


def is_directory(path: Path) -> bool:
    """Return whether a path leads to a directory. Raise OSError if that is unknown."""
    status = find_status(path)
    return status is not None and S_ISDIR(status.st_mode)


def is_missing(path: Path, *, follow_symlinks: bool = True) -> bool:
    """Return whether a path is known not to exist. After an error it is not, so the caller's next step reports it."""
    try:
        return not exists(path, follow_symlinks=follow_symlinks)
    except OSError:
        return False


def is_candidate(path: Path) -> bool:
    """Return whether a search of the usual locations should stop at a path.

    It passes over a missing file, and over a directory that this user may not enter, which is another user's. It stops
    after any other error, so that reading the file reports the error, and no other file is used in its place.
    """
    try:
        return exists(path)
    except OSError as error:
        return not isinstance(error, PermissionError)
