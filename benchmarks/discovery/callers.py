"""Threads that call `web.service.consul` without a pause, and count what fails."""

import itertools
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

import httpx

from shoal.benchmarks.progress import Progress

URL = "http://web.service.consul/"
METHODS = ("GET", "GET", "GET", "POST")
"""One thread for each."""


class Callers:
    """Counts requests and failures by method."""

    def __init__(self, http: httpx.Client) -> None:
        self._http = http
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._post_numbers = itertools.count()
        self._stopping = threading.Event()

    def counts(self) -> Counter[str]:
        """Return the totals so far, such as "GET" and "GET failed"."""
        with self._lock:
            return self._counts.copy()

    @contextmanager
    def running(self) -> Iterator[None]:
        """Call for the duration of the block, from the current thread's network. The last requests run to their end."""
        self._stopping.clear()
        threads = [threading.Thread(target=self._call, args=(method,)) for method in METHODS]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self._stopping.set()
            for thread in threads:
                thread.join()

    def _call(self, method: str) -> None:
        while not self._stopping.is_set():
            keys = [method]
            path = str(next(self._post_numbers)) if method == "POST" else ""
            try:
                self._http.request(method, URL + path).raise_for_status()
            except httpx.HTTPError as error:
                Progress("discovery").report(f"a {method} failed: {error!r}")
                keys.append(f"{method} failed")
                if isinstance(error, httpx.ConnectError | httpx.ConnectTimeout):
                    keys.append("failed to connect")
            with self._lock:
                self._counts.update(keys)
