"""Threads of the operating system, even in a process that gevent or eventlet has monkey-patched.

There, `threading.Thread` is a greenlet, which runs only while the rest of its thread waits cooperatively. gunicorn's
master never does, so an offer in a greenlet would be neither registered nor withdrawn. A greenlet would also be copied
into every forked worker.
"""

import _thread
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any


class Flag:
    """Like `threading.Event`, but it cannot be cleared, and waiting for it blocks the whole thread."""

    def __init__(self) -> None:
        self.is_set = False
        self._gate = _original("allocate_lock")()
        self._gate.acquire()

    def set(self) -> None:
        """Wake every waiter."""
        self.is_set = True
        self._open_gate()

    def wait(self, timeout_s: float) -> None:
        """Return when the flag is set, or after the timeout."""
        if not self.is_set and self._gate.acquire(timeout=timeout_s):
            self._open_gate()

    def _open_gate(self) -> None:
        with suppress(RuntimeError):  # it is open already
            self._gate.release()


def start_thread(work: Callable[[], None], name: str) -> Flag:
    """Call a function in a new daemon thread. Return a flag that is set when the function has ended."""
    ended = Flag()

    def run() -> None:
        try:
            work()
        finally:
            ended.set()

    start_new_thread = _original("start_new_thread")
    if start_new_thread is _thread.start_new_thread:
        threading.Thread(target=run, name=name, daemon=True).start()
    else:
        start_new_thread(run, ())
    return ended


def _original(name: str) -> Any:
    """Return a function of `_thread` as it was before any patching."""
    if gevent := sys.modules.get("gevent.monkey"):
        return gevent.get_original("_thread", name)
    if eventlet := sys.modules.get("eventlet.patcher"):
        return getattr(eventlet.original("_thread"), name)
    return getattr(_thread, name)
