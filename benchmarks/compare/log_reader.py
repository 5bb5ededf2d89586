"""Read and timestamp the output of all nodes in one selector loop, in the same way for every product."""

import selectors
import socket
import sys
import time
from collections.abc import Callable

from shoal.benchmarks.compare.events import EventHistory, Observation
from shoal.benchmarks.compare.products.node_process import NodeProcess

POLL_S = 0.25
"""The longest that the loop sleeps while there is no output."""


class ClusterBroke(Exception):
    """A node exited unexpectedly, never started listening, or rejected a request."""


class LogReader:
    """Reads the output of the registered nodes during `read_until` and `read_for`."""

    def __init__(self, events: EventHistory, parse: Callable[[str], Observation | None]) -> None:
        self._events = events
        self._parse = parse
        self._selector = selectors.DefaultSelector()

    def add(self, node: NodeProcess) -> None:
        """Read a node's output until it exits."""
        self._selector.register(node.fileno(), selectors.EVENT_READ, node)

    def remove(self, node: NodeProcess) -> None:
        """Stop reading a node's output, if it is still registered."""
        if node.fileno() in self._selector.get_map():
            self._selector.unregister(node.fileno())

    def watch(self, connection: socket.socket, on_readable: Callable[[], None]) -> None:
        """Call `on_readable` from the same loop whenever a socket has data. The reader closes the socket."""
        self._selector.register(connection, selectors.EVENT_READ, on_readable)

    def unwatch(self, connection: socket.socket) -> None:
        """Stop watching a socket and close it."""
        self._selector.unregister(connection)
        connection.close()

    def read_until(self, is_reached: Callable[[], bool], limit_s: float, poll_s: float = POLL_S) -> bool:
        """Read until a condition holds, or the time is up; return whether it holds.

        The condition is checked after each batch of lines, and every `poll_s` seconds.

        Raises:
            ClusterBroke: a node exited unexpectedly.
        """
        end = time.monotonic() + limit_s
        while not is_reached():
            left_s = end - time.monotonic()
            if left_s <= 0:
                return False
            self._read_some(min(left_s, poll_s))
        return True

    def read_for(self, duration_s: float) -> None:
        """Read for a fixed duration. Raises as `read_until`."""
        self.read_until(lambda: False, duration_s)

    def close(self) -> None:
        """Close the selector and the watched sockets."""
        for key in self._selector.get_map().values():
            if isinstance(key.fileobj, socket.socket):
                key.fileobj.close()
        self._selector.close()

    def _read_some(self, timeout_s: float) -> None:
        for key, _ in self._selector.select(timeout_s):
            if not isinstance(node := key.data, NodeProcess):
                key.data()
                continue
            lines = node.read_lines()
            at = time.monotonic()
            if lines is None:
                self._selector.unregister(key.fd)
                if not node.is_ending:
                    last = node.last_lines[-1].strip() if node.last_lines else "nothing"
                    print(*node.last_lines, sep="\n", file=sys.stderr)  # a traceback does not end with its cause
                    raise ClusterBroke(f"{node.name} exited unexpectedly; its last output: {last[:300]}")
                continue
            for line in lines:
                observation = self._parse(line)
                if observation is not None:
                    self._events.add(at, node.name, observation)
