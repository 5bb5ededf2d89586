"""Hands changes from the node's thread to readers in other threads, through a bounded buffer for each reader."""

import threading
from collections import deque
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass
from typing import Self

from shoal.embedding.member import Member
from shoal.node.events.event import MEMBERS, CheckChange, Kinds, ServiceChange
from shoal.protocol.swim.effects import ChangeKind

HELD_MAX = 1_024
"""Changes buffered for one reader. When the buffer is full, the oldest is dropped."""


@dataclass(frozen=True, slots=True)
class MemberChange:
    """A change to a member, with snapshots from before and after."""

    kind: ChangeKind
    old: Member | None
    """None if the member was not listed."""
    new: Member | None
    """None if the member is no longer listed."""

    @property
    def member(self) -> Member:
        """The new snapshot, or the old one if the member is no longer listed."""
        found = self.new or self.old
        assert found is not None
        return found


@dataclass(frozen=True, slots=True)
class Lost:
    """Marks changes that the reader missed. Read the current members or services again."""

    count: int
    """A lower bound on the number of missed changes."""


@dataclass(frozen=True, slots=True)
class Delivery:
    """Data from a member. `shoal.kinship` reads these in one sequence with the member changes."""

    sender: Member
    payload: bytes
    is_broadcast: bool


Watched = MemberChange | ServiceChange | CheckChange
Buffered = Watched | Delivery | Lost


class Subscription:
    """The buffer of one reader. Thread-safe."""

    def __init__(self, wake: Callable[[], object], held_max: int = HELD_MAX, kinds: Kinds = MEMBERS) -> None:
        """`wake` is called in the node's thread whenever there is something to read."""
        self.kinds = kinds
        self._wake = wake
        self._lock = threading.Lock()
        self._buffer: deque[Buffered] = deque(maxlen=held_max)
        self._lost_count = 0
        self._error: Exception | None = None
        self.is_over = False
        """Whether the node has stopped."""
        self.includes_local = False
        """Whether the reader also wants this node's own leave and return, which are not member events."""

    def add(self, change: Buffered) -> None:
        """Append a change, dropping the oldest if the buffer is full."""
        with self._lock:
            self._lost_count += len(self._buffer) == self._buffer.maxlen
            self._buffer.append(change)
        self._wake()

    def lose(self, count: int) -> None:
        """Report a gap in the event history. Buffered changes are dropped too, since the reader must resync."""
        with self._lock:
            self._lost_count += count + len(self._buffer)
            self._buffer.clear()
        self._wake()

    def end(self, error: Exception | None = None) -> None:
        """End the reader's iteration once it has drained the buffer, with an error if the node has crashed."""
        self._error = error
        self.is_over = True
        self._wake()

    def check_end(self) -> None:
        """Raise the error that was passed to `end`, if there is one."""
        if self._error is not None:
            raise copy(self._error)  # each reader gets its own traceback

    def take(self) -> Buffered | None:
        """Pop the next item, or return None if the buffer is empty."""
        with self._lock:
            if self._lost_count:
                lost, self._lost_count = Lost(self._lost_count), 0
                return lost
            return self._buffer.popleft() if self._buffer else None


class BaseChanges:
    """What the iterators of changes share."""

    _subscription: Subscription

    def include_local(self) -> Self:
        """Also report when this node itself leaves or returns; return the iterator."""
        self._subscription.includes_local = True
        return self
