"""Simulates an operations team's event streams and open dashboards."""

import selectors
import socket
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from threading import Thread

from shoal.client.http import Client

READ_SIZE = 1 << 16
PAGE_PAUSE_S = 10.0
"""Between two lists of members that a page fetches."""
CHANGE_PAUSE_S = 0.05
"""Between two changes of a tag: 20 events a second."""
MEMBERS = "/v1/cluster/members"
EVENTS = b"GET /v1/cluster/events HTTP/1.1\r\nHost: localhost\r\n\r\n"


@dataclass(frozen=True, slots=True)
class Reading:
    """What all readers together got."""

    event_count: int
    duration_s: float


def read_events(port: int, count: int, duration_s: float) -> Reading:
    """Follow the events of the node at a port on loopback over `count` connections.

    Raises:
        RuntimeError: the node refused a reader, or hung up.
    """
    began, event_count = time.monotonic(), 0
    with selectors.DefaultSelector() as selector:
        connections = [socket.create_connection(("127.0.0.1", port)) for _ in range(count)]
        try:
            for number, connection in enumerate(connections):
                connection.sendall(EVENTS)
                selector.register(connection, selectors.EVENT_READ, number)
            while time.monotonic() < began + duration_s:
                for key, _ in selector.select(timeout=0.1):
                    event_count += _receive(connections[key.data]).count(b"event: member-")
        finally:
            for connection in connections:
                connection.close()
    return Reading(event_count, time.monotonic() - began)


def _receive(connection: socket.socket) -> bytes:
    text = connection.recv(READ_SIZE)
    if not text or text.startswith(b"HTTP/1.1 4"):
        raise RuntimeError(f"a reader got no stream: {text[:80]!r}")
    return text


def while_pages_are_open(node: Client, count: int, changed: Client, read: Callable[[], Reading]) -> Reading:
    """Call `read` while `count` dashboards fetch the list of a node's members, and another node's tag changes."""
    is_over: list[bool] = []

    def repeat(call: Callable[[int], object], pause_s: float) -> None:
        number = 0
        while not is_over:
            call(number)
            number += 1
            time.sleep(pause_s)

    def change(number: int) -> None:
        changed.call("PUT", "/v1/cluster/tags", body={"set": {"number": str(number)}})

    tasks: Sequence[tuple[Callable[[int], object], float]] = (
        (lambda _: node.get(MEMBERS), PAGE_PAUSE_S / max(1, count)),
        (change, CHANGE_PAUSE_S),
    )
    threads = [Thread(target=repeat, args=task, daemon=True) for task in tasks]
    for thread in threads:
        thread.start()
    try:
        return read()
    finally:
        is_over.append(True)
        for thread in threads:
            thread.join()
