"""Changes of the members, passed from the engine's thread to a reader that may be slow."""

import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from shoal.node.embedding.member import Member
from shoal.protocol.swim.effects import ChangeKind

HELD_MAX = 1_024
"""Changes that wait for one reader; beyond it the oldest are lost."""


@dataclass(frozen=True, slots=True)
class MemberChange:
    """What happened to a member."""

    kind: ChangeKind
    old: Member | None
    """As it was; None: it was not on the list."""
    new: Member | None
    """As it is; None: it is off the list."""

    @property
    def member(self) -> Member:
        """The member as it is, or as it was if it is off the list."""
        found = self.new or self.old
        assert found is not None
        return found


@dataclass(frozen=True, slots=True)
class Lost:
    """The reader was too slow: changes are missing here. Read the members again."""

    count: int
    """How many; at least 1."""


class Subscription:
    """The changes that wait for one reader. All methods may be called in any thread."""

    def __init__(self, wake: Callable[[], None], held_max: int = HELD_MAX) -> None:
        """`wake` is called in the engine's thread when there is something to take."""
        self._wake = wake
        self._held_max = held_max
        self._lock = threading.Lock()
        self._held: deque[MemberChange] = deque()
        self._lost_count = 0
        self.is_over = False
        """Whether no more will come."""
        self.includes_local = False
        """Whether the reader also wants this node's own leave and return, which raise no member event."""

    def add(self, change: MemberChange) -> None:
        """Add a change; the oldest is lost where too many wait."""
        with self._lock:
            if len(self._held) >= self._held_max:
                self._held.popleft()
                self._lost_count += 1
            self._held.append(change)
        self._wake()

    def lose(self, count: int) -> None:
        """Note that changes were lost before they came here."""
        with self._lock:
            self._lost_count += count + len(self._held)
            self._held.clear()
        self._wake()

    def end(self) -> None:
        """Add the end."""
        self.is_over = True
        self._wake()

    def take(self) -> MemberChange | Lost | None:
        """Return the next change; None: there is none now."""
        with self._lock:
            if self._lost_count:
                lost, self._lost_count = Lost(self._lost_count), 0
                return lost
            return self._held.popleft() if self._held else None
