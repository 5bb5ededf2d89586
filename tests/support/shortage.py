"""Makes this process run out of threads or file descriptors."""

import resource
import threading
from contextlib import contextmanager
from unittest.mock import patch

from trio._core._thread_cache import ThreadCache


@contextmanager
def no_threads():
    """Fail every start of a thread, as at `TasksMax`, and hide Trio's idle threads."""
    with (
        patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread")),
        patch("trio._core._thread_cache.THREAD_CACHE", ThreadCache()),
    ):
        yield


@contextmanager
def no_descriptors():
    """Fail every call that needs a new file descriptor. Those that are open keep working."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
