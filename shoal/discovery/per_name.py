"""A bounded table of what a process keeps for each name that it calls."""

import os
import threading
from collections.abc import Callable

NAMES_MAX = 256
"""Each name costs a thread, and a connection to the agent. Beyond this many, the least recently used is dropped."""


class PerName[T]:
    """Thread-safe. A forked child starts empty, since the threads and connections belong to its parent."""

    def __init__(self, release: Callable[[T], None] = lambda _: None) -> None:
        self._release = release
        self._lock = threading.Lock()
        self._values: dict[str, T] = {}
        self._pid = os.getpid()

    def get(self, host: str, create: Callable[[str], T]) -> T:
        """Return a name's value, after creating it if there is none."""
        self._reset_in_child()
        with self._lock:
            value = self._values.pop(host) if host in self._values else create(host)
            self._values[host] = value
            if len(self._values) > NAMES_MAX:
                self._release(self._values.pop(next(iter(self._values))))
            return value

    def values(self) -> list[T]:
        """Return all values."""
        self._reset_in_child()
        return list(self._values.copy().values())

    def clear(self) -> list[T]:
        """Release all values, and return them."""
        self._reset_in_child()
        with self._lock:
            values = list(self._values.values())
            self._values = {}
        for value in values:
            self._release(value)
        return values

    def _reset_in_child(self) -> None:
        if self._pid != os.getpid():
            self._lock = threading.Lock()
            self._values = {}
            self._pid = os.getpid()
