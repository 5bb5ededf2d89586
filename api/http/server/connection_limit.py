"""Limits a listener's open connections, and closes idle ones.

At the limit, a new connection evicts the one that has been idle longest, so a client that opens connections without
using them mostly displaces its own. If none is idle, it evicts one whose client has stopped reading. Failing that (say,
all hold blocking queries), it becomes a reserved connection, which serves only health probes. If it then presents a
token, it takes the slot of the oldest connection that has not, so callers without a token cannot lock out the others.
"""

import resource
from collections import OrderedDict
from contextlib import suppress
from math import inf
from typing import Final, Protocol

import trio

from shoal.node.runtime.scheduler import wait_for_backlog

CONNECTIONS_MAX: Final = 512
"""Fits within the usual limit of 1,024 open files."""
WAITING_CONNECTIONS_MAX: Final = 2_560
"""For a listener with blocking queries: 2,000 of those, plus other requests."""
OTHER_FILES: Final = 864
"""File descriptors needed for everything else: the other listener, streams between members, checks and the store."""
RESERVED_MAX: Final = 16
SPARED_MAX: Final = 32
"""New connections that one eviction may pass over, because their request has arrived. Each costs a system call."""

FIRST_HEAD_S: Final = 3.0
"""A new connection must send its first request within this time."""
STALLED_S: Final = 2.0
"""A client that reads nothing for this long can be evicted."""
KEEP_ALIVE_S: Final = 120.0
"""How long a connection may take to send its next head; well above the common heartbeat interval of 30 s."""


def allowed_connections(wanted: int, guaranteed: int = CONNECTIONS_MAX) -> int:
    """Return how many of the `wanted` connections fit within the process's limit of open files.

    Up to `guaranteed` fit within any usual limit. For more, the limit is raised as far as the system allows.
    """
    if wanted <= guaranteed:
        return wanted
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    needed = wanted + OTHER_FILES
    if soft != resource.RLIM_INFINITY and soft < needed:
        raised = needed if hard == resource.RLIM_INFINITY else min(needed, hard)
        with suppress(OSError, ValueError):  # macOS has a further limit
            resource.setrlimit(resource.RLIMIT_NOFILE, (raised, hard))
            soft = raised
    if soft == resource.RLIM_INFINITY:
        return wanted
    return max(min(wanted, soft - OTHER_FILES), guaranteed // 2)


class Closable(Protocol):
    """A connection, as `ConnectionLimit` sees it."""

    def abort(self) -> None:
        """Close at once."""

    def has_unread_input(self) -> bool:
        """Return whether the client has sent bytes that are still in the socket."""

    def end_when_idle(self) -> None:
        """Close now if idle, otherwise after the current request."""


_Queue = OrderedDict[Closable, float]
"""Connections and the time at which each entered a state, oldest first."""


class ConnectionLimit:
    """Tracks the connections of one listener. Each is new, busy or idle; a busy one may also be sending."""

    def __init__(self, limit: int) -> None:
        """`limit` does not include the reserved connections."""
        self._limit = limit
        self.connections: set[Closable] = set()
        self._new = _Queue()
        self._idle = _Queue()
        self._sending = _Queue()
        self._reserved = _Queue()
        self._without_token = _Queue()
        self._next_sweep = inf
        self._sweep_sooner = trio.Event()
        self._removed = trio.Event()

    def is_idle(self, connection: Closable) -> bool:
        """Return whether a connection is between requests. Clients do not retry if a new one is closed."""
        return connection in self._idle

    def add(self, connection: Closable) -> bool:
        """Admit a connection, evicting another if necessary. Return whether it is a reserved one."""
        if len(self.connections) - len(self._reserved) >= self._limit and not self.evict():
            if len(self._reserved) >= RESERVED_MAX:
                self._close(next(iter(self._reserved)))
            self._reserved[connection] = trio.current_time()
        self.connections.add(connection)
        self._without_token[connection] = trio.current_time()
        self.mark_new(connection)
        return connection in self._reserved

    def is_reserved(self, connection: Closable) -> bool:
        """Return whether a connection may serve only health probes."""
        return connection in self._reserved

    def record_token(self, connection: Closable) -> None:
        """Record that a connection has presented a valid token. A reserved one gets a slot, if there is one to take."""
        self._without_token.pop(connection, None)
        if connection in self._reserved and (oldest := self._oldest(self._without_token)):
            self._close(oldest[0])
            del self._reserved[connection]

    def remove(self, connection: Closable) -> None:
        """Forget a closed connection."""
        self.connections.discard(connection)
        self.mark_busy(connection)
        self.end_sending(connection)
        self._reserved.pop(connection, None)
        self._without_token.pop(connection, None)
        self._removed.set()

    def evict(self) -> bool:
        """Close the connection idle longest, or else the one stalled longest. Return whether there was one."""
        found = [item for item in (self._oldest_silent(), self._oldest(self._idle)) if item]
        if not found:
            return self.evict_stalled()
        self._close(min(found, key=lambda item: item[1])[0])
        return True

    def evict_stalled(self) -> bool:
        """Close the connection whose client stopped reading first. Return whether there was one."""
        sending = self._oldest(self._sending)
        if sending is None or trio.current_time() < sending[1] + STALLED_S:
            return False
        self._close(sending[0])
        return True

    def _oldest_silent(self) -> tuple[Closable, float] | None:
        """Return the oldest new connection that is waiting for its client, rather than for this node.

        On a busy node, reads wait for the scheduler, but accepting does not. A flood of connections could otherwise
        replace a health probe before its request is read.
        """
        unreserved = (item for item in self._new.items() if item[0] not in self._reserved)
        for spared_count, (connection, since) in enumerate(unreserved):
            if spared_count == SPARED_MAX or not connection.has_unread_input():
                return connection, since
        return None

    def _oldest(self, queue: _Queue) -> tuple[Closable, float] | None:
        """Skip reserved connections, because closing one frees no capacity."""
        return next((item for item in queue.items() if item[0] not in self._reserved), None)

    def _close(self, connection: Closable) -> None:
        self.remove(connection)
        connection.abort()

    def mark_new(self, connection: Closable) -> None:
        """Start the timeout for the first request. Call it again after a TLS handshake."""
        self._enqueue(self._new, connection, FIRST_HEAD_S)

    def mark_busy(self, connection: Closable) -> None:
        """Stop the timeout, because a request is being served."""
        self._new.pop(connection, None)
        self._idle.pop(connection, None)

    def mark_idle(self, connection: Closable) -> None:
        """Start the keep-alive timeout."""
        self._new.pop(connection, None)
        self._enqueue(self._idle, connection, KEEP_ALIVE_S)

    def record_progress(self, connection: Closable) -> None:
        """Record that a response is waiting for the client, or that the client has read part of it."""
        self._enqueue(self._sending, connection, inf)

    def end_sending(self, connection: Closable) -> None:
        """Record that a connection has sent its response."""
        self._sending.pop(connection, None)

    def _enqueue(self, queue: _Queue, connection: Closable, timeout_s: float) -> None:
        if connection in self.connections:
            now = queue[connection] = trio.current_time()
            queue.move_to_end(connection)
            if now + timeout_s < self._next_sweep:
                self._sweep_sooner.set()

    async def close_idle(self) -> None:
        """Close connections as they time out, until cancelled."""
        while True:
            now = trio.current_time()
            await wait_for_backlog()  # a request that arrived in time may still be queued, unread
            self._sweep_sooner = trio.Event()
            self._next_sweep = inf
            for queue, timeout_s in ((self._new, FIRST_HEAD_S), (self._idle, KEEP_ALIVE_S)):
                while queue:
                    connection, since = next(iter(queue.items()))
                    if now < since + timeout_s:
                        self._next_sweep = min(self._next_sweep, since + timeout_s)
                        break
                    if queue is self._idle and connection in self._sending:
                        self.mark_idle(connection)  # Hypercorn's relay still has the end of the last response
                    else:
                        self._close(connection)
            with trio.move_on_at(self._next_sweep):
                await self._sweep_sooner.wait()

    async def wait_until_empty(self) -> None:
        """Return once no connection is open."""
        while self.connections:
            self._removed = trio.Event()
            await self._removed.wait()
