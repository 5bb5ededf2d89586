"""Keeps one name's list current from a background thread, so that no request waits for a lookup."""

import logging
import threading
import time
from collections.abc import Callable
from math import inf

from shoal.api.dns.names import ServiceName
from shoal.discovery.balancer import Balancer
from shoal.discovery.directory import AccessDenied, Directory
from shoal.discovery.endpoint import NoInstance, Weighted

RETRY_PAUSE_S = 0.5
SETTLE_S = 3.0
"""How long after losing its last instance a name is expected back. That covers an `Offer`'s next renewal."""

_log = logging.getLogger("shoal.discovery")


class Follower:
    """Feeds a balancer. While the source is unavailable, the last list stays in use."""

    def __init__(self, directory: Directory, host: str, name: ServiceName) -> None:
        self.balancer = Balancer()
        self.error = ""
        """Why the list cannot be updated, if the source has said so."""
        self._is_denied = False
        self._is_listed = False
        self._expected_until = inf
        self._directory = directory
        self._host = host
        self._name = name
        self._closed = threading.Event()
        self._close_watch: Callable[[], None] = lambda: None
        threading.Thread(target=self._run, name=f"shoal {host}", daemon=True).start()

    def close(self) -> None:
        """End the thread, without waiting for it."""
        self._closed.set()
        self._close_watch()

    @property
    def is_settling(self) -> bool:
        """Whether it has no instance, but a caller should wait: for the first list, or for a restart to finish."""
        return not self.balancer and time.monotonic() < self._expected_until

    def explain_absence(self) -> NoInstance:
        """Return the error for an empty balancer."""
        if not self._is_listed or self.error:
            reason = self.error or "the node has not synced with its cluster"
            return NoInstance(f"the instances of {self._host} are unknown: {reason}")
        name = self._name
        tagged = f" with the tag {name.tag!r}" if name.tag else ""
        where = "any datacenter" if name.fails_over else name.datacenter or "this datacenter"
        return NoInstance(f"{self._host}: the service {name.service!r} has no healthy instance{tagged} in {where}")

    def _run(self) -> None:
        while not self._closed.is_set():
            try:
                self._follow()
            except ConnectionError as error:
                self._record_error(error)
            self._closed.wait(RETRY_PAUSE_S)

    def _record_error(self, error: ConnectionError) -> None:
        """Warn once for each outage, whose message may vary, and once more if the agent then rejects the token."""
        is_denied = isinstance(error, AccessDenied)
        is_new = not self.error or (is_denied and not self._is_denied)
        self.error = str(error)
        self._is_denied = is_denied
        if is_new and not self._closed.is_set():
            _log.warning("the instances of %s cannot be updated: %s", self._host, error)
        if self._expected_until == inf:
            self._expected_until = time.monotonic() + SETTLE_S

    def _follow(self) -> None:
        with self._directory.watch(self._name) as watch:
            self._close_watch = watch.close
            if self._closed.is_set():  # `close` came too early to end this watch
                return
            for instances in watch.lists:
                self._update(instances)

    def _update(self, instances: Weighted) -> None:
        self.error = ""
        if self.balancer:  # before the update, so that no caller finds it empty and settled
            self._expected_until = time.monotonic() + SETTLE_S
        self.balancer.update(instances)
        if not self._is_listed:
            self._is_listed = True
            self._expected_until = -inf
