"""Opening a path that the user supplied, which may name a pipe or a device."""

import os
from errno import EINVAL, EISDIR
from pathlib import Path
from stat import S_ISDIR, S_ISREG
from typing import BinaryIO


def open_file(path: Path) -> BinaryIO:
    """Open a regular file for reading without blocking, or raise an OSError whose `strerror` is fit to be shown."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    mode = os.fstat(descriptor).st_mode
    if S_ISREG(mode):
        return os.fdopen(descriptor, "rb")
    os.close(descriptor)
    if S_ISDIR(mode):
        raise IsADirectoryError(EISDIR, os.strerror(EISDIR), str(path))
    raise OSError(EINVAL, "it is a pipe or a device, not a file", str(path))


def read_start(path: Path, size: int) -> bytes:
    """Return the first `size` bytes of a regular file. See `open_file` for errors."""
    with open_file(path) as file:
        return file.read(size)
