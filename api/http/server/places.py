"""The limit of open connections, and which one is closed when there are too many.

A connection that waits for its next request costs a client little and this node a place, so the one idle for longest is
closed first: a crowd that opens connections without requests displaces itself. Where none is idle, one whose client
reads no answer is closed. Where there is none of these either (all wait for a change, say), a few further places are
open to supervisors alone: they are answered only at /livez and /readyz.
"""

from collections import Counter, OrderedDict
from math import inf
from typing import Final, Protocol

import trio

from shoal.scheduler import wait_for_backlog

CONNECTIONS_MAX: Final = 512
"""Open at once. Stays below the usual 1,024 open files."""
WAITING_CONNECTIONS_MAX: Final = 2_560
"""Of a listener whose requests may wait for a change: 2,000 of them, and room for other requests."""
RESERVED_MAX: Final = 16
"""Further places, for supervisors alone."""
HELD_SIZE_MAX: Final = 256 << 20
"""Bytes of different answers that wait for their clients to read them: seven of the largest. Each connection may hold
one, for as long as its client reads a byte now and then."""

FIRST_HEAD_S: Final = 3.0
"""The first request of a new connection is complete by then: a client connects to send one."""
STUCK_S: Final = 2.0
"""Seconds without a byte read by the client, after which it counts as stuck; a client that reads may pause between
pieces."""
KEEP_ALIVE_S: Final = 120.0
"""How long a connection may wait for its next request, whole head included. Clients that send a heartbeat every 30 s,
the commonest interval, must not meet a close."""


class Occupant(Protocol):
    """A connection, as `Places` uses it."""

    def abort(self) -> None:
        """Close at once."""
        ...

    def end_when_idle(self) -> None:
        """Close at once if no request is in service, else after it."""
        ...


class Places:
    """The connections of one listener."""

    def __init__(self, room: int) -> None:
        """`room` connections are allowed, besides those for supervisors."""
        self._room = room
        self._open: set[Occupant] = set()
        self._fresh: OrderedDict[Occupant, float] = OrderedDict()
        self._idle: OrderedDict[Occupant, float] = OrderedDict()
        self._stuck: OrderedDict[Occupant, float] = OrderedDict()
        self._reserved: OrderedDict[Occupant, float] = OrderedDict()
        self._held: dict[Occupant, tuple[int, int]] = {}
        """The identity and size of the answer that each sends, in the order in which they began."""
        self._holder_counts: Counter[tuple[int, int]] = Counter()
        self._held_size = 0
        self._look_at = inf
        self._look_sooner = trio.Event()
        self._left = trio.Event()

    def __len__(self) -> int:
        return len(self._open)

    @property
    def occupants(self) -> tuple[Occupant, ...]:
        """All open connections."""
        return tuple(self._open)

    def is_idle(self, occupant: Occupant) -> bool:
        """Return whether a connection waits for a request."""
        return occupant in self._idle or occupant in self._fresh

    # --- coming and going -----------------------------------------------------------------------

    def enter(self, occupant: Occupant) -> bool:
        """Admit a connection, closing another where there is no place; return whether it is for supervisors alone."""
        if len(self._open) - len(self._reserved) >= self._room and not self.evict():
            if len(self._reserved) >= RESERVED_MAX:
                self._end(next(iter(self._reserved)))
            self._reserved[occupant] = trio.current_time()
        self._open.add(occupant)
        self.await_first(occupant)
        return occupant in self._reserved

    def await_first(self, occupant: Occupant) -> None:
        """Start the time for the first request of a connection: it is accepted, or TLS is established."""
        if occupant in self._open:
            self._queue(self._fresh, occupant, FIRST_HEAD_S)

    def evict(self) -> bool:
        """Close the connection idle for longest, else the one stuck in an answer for longest; False: there is none.

        One that is for supervisors alone stays: closing it frees no place.
        """
        found = [item for queue in (self._fresh, self._idle) if (item := self._first_of(queue))]
        if not found and (stuck := self._first_of(self._stuck)) and trio.current_time() >= stuck[1] + STUCK_S:
            found = [stuck]
        if not found:
            return False
        self._end(min(found, key=lambda item: item[1])[0])
        return True

    def _first_of(self, queue: OrderedDict[Occupant, float]) -> tuple[Occupant, float] | None:
        return next((item for item in queue.items() if item[0] not in self._reserved), None)

    def leave(self, occupant: Occupant) -> None:
        """Free a place."""
        self._open.discard(occupant)
        for queue in (self._fresh, self._idle, self._stuck, self._reserved):
            queue.pop(occupant, None)
        self._drop_held(occupant)
        self._left.set()

    def _end(self, occupant: Occupant) -> None:
        self.leave(occupant)
        occupant.abort()

    # --- what a connection does -----------------------------------------------------------------

    def begin(self, occupant: Occupant) -> None:
        """Mark a connection as in service."""
        self._fresh.pop(occupant, None)
        self._idle.pop(occupant, None)

    def end(self, occupant: Occupant) -> None:
        """Mark a connection as idle: its request is answered."""
        if occupant in self._open:
            self._fresh.pop(occupant, None)
            self._queue(self._idle, occupant, KEEP_ALIVE_S)

    def begin_sending(self, occupant: Occupant) -> None:
        """Mark a connection as sending; called again whenever the client has read some."""
        if occupant in self._open:
            self._stuck[occupant] = trio.current_time()
            self._stuck.move_to_end(occupant)

    def hold(self, occupant: Occupant, answer: bytes) -> None:
        """Count an answer until `end_sending`, once however many send it; beyond the bound close who began first."""
        if occupant not in self._open:
            return
        held = self._held[occupant] = (id(answer), len(answer))
        if not self._holder_counts[held]:
            self._held_size += len(answer)
        self._holder_counts[held] += 1
        while self._held_size > HELD_SIZE_MAX and len(self._holder_counts) > 1:
            self._end(next(iter(self._held)))

    def end_sending(self, occupant: Occupant) -> None:
        """Mark a connection as having sent all."""
        self._stuck.pop(occupant, None)
        self._drop_held(occupant)

    def _drop_held(self, occupant: Occupant) -> None:
        held = self._held.pop(occupant, None)
        if held is None:
            return
        self._holder_counts[held] -= 1
        if not self._holder_counts[held]:
            del self._holder_counts[held]
            self._held_size -= held[1]

    # --- time -----------------------------------------------------------------------------------

    def _queue(self, queue: OrderedDict[Occupant, float], occupant: Occupant, patience_s: float) -> None:
        now = trio.current_time()
        queue[occupant] = now
        queue.move_to_end(occupant)
        if now + patience_s < self._look_at:
            self._look_sooner.set()

    async def close_idle(self) -> None:
        """Close each connection whose time is up; sleeps until the next one is due. Runs until cancelled."""
        while True:
            now = trio.current_time()
            await wait_for_backlog()  # a request that came in time may wait there, unread
            self._look_sooner = trio.Event()
            self._look_at = self._close_due(now)
            with trio.move_on_at(self._look_at):
                await self._look_sooner.wait()

    def _close_due(self, now: float) -> float:
        """Close what was due at a time; return when the next one is."""
        next_due = inf
        for queue, patience_s in ((self._fresh, FIRST_HEAD_S), (self._idle, KEEP_ALIVE_S)):
            while queue:
                occupant, since = next(iter(queue.items()))
                if now < since + patience_s:
                    next_due = min(next_due, since + patience_s)
                    break
                self._end(occupant)
        return next_due

    async def wait_until_empty(self) -> None:
        """Return once no connection is open."""
        while self._open:
            self._left = trio.Event()
            await self._left.wait()
