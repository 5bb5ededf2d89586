"""Recognizes the errors that mean that this process has run out of threads, file descriptors or kernel memory.

Such an error says nothing about the thing that was being used. A socket that cannot be created does not show that the
machine has lost its address, or that a peer is unreachable. It is not a bug either. So code that would draw such a
conclusion asks `find_shortage` first, names the shortage, and tries again later.
"""

import errno
import os
from typing import Final

NO_THREADS: Final = "this node cannot start a thread or process (raise TasksMax or the pids limit)"
_NO_MEMORY: Final = "this node's machine has run out of memory"
_BY_ERRNO: Final = {
    errno.EMFILE: "this node has run out of file descriptors (raise LimitNOFILE or ulimit -n)",
    errno.ENFILE: "this node's machine has run out of file descriptors (raise fs.file-max)",
    errno.ENOBUFS: _NO_MEMORY,
    errno.ENOMEM: _NO_MEMORY,
}


class NoThread(OSError):
    """A thread or process could not be started. The error number alone would not tell: EAGAIN has other meanings."""

    def __init__(self) -> None:
        super().__init__(errno.EAGAIN, NO_THREADS)


def require_descriptor() -> None:
    """Raise OSError if no file descriptor is free. The C library's lookups report an unknown name, or EBUSY."""
    try:
        os.close(os.open(os.devnull, os.O_RDONLY))
    except OSError as error:
        if find_shortage(error):
            raise


def find_shortage(error: BaseException) -> str | None:
    """Describe the shortage that an error, or every error of a group, reports. Return None for any other error."""
    if isinstance(error, BaseExceptionGroup):
        found = [find_shortage(one) for one in error.exceptions]
        return found[0] if all(found) else None
    if isinstance(error, NoThread):
        return NO_THREADS
    if isinstance(error, ImportError):  # the dynamic loader gives only a message
        return next((text for code, text in _BY_ERRNO.items() if str(error).endswith(os.strerror(code))), None)
    # The subclasses for TLS and name lookups have error numbers of their own.
    if type(error) is OSError and error.errno is not None:
        return _BY_ERRNO.get(error.errno)
    return None
