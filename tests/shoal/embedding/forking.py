"""Runs code in a forked child, and lists a process's open files."""

import multiprocessing.util
import os
import stat
from contextlib import contextmanager, suppress

SOON_S = 20.0
FORK = multiprocessing.get_context("fork")


@contextmanager
def child(function=lambda: None):
    """Keep a forked child alive during the block. It then calls a function, which must not raise."""
    go = FORK.Event()
    process = FORK.Process(target=lambda: (go.wait(SOON_S), function()))
    process.start()
    try:
        yield
    finally:
        go.set()
        process.join(SOON_S)
        process.kill()
    assert process.exitcode == 0


def open_files():
    """Return the device and inode of each descriptor of this process, except pipes and devices."""
    found = {}
    for descriptor in map(int, os.listdir("/dev/fd")):  # noqa: PTH208
        with suppress(OSError):
            status = os.fstat(descriptor)
            if not stat.S_ISCHR(status.st_mode) and not stat.S_ISFIFO(status.st_mode):
                found[descriptor] = (status.st_dev, status.st_ino)
    return found
