"""The servers through which a dial-only member, or *device*, can be reached.

A device keeps links to two servers that it can dial. The oracle does not know which ones it has chosen, so it counts on
a path only if every choice would provide one.
"""

from collections.abc import Callable, Hashable
from math import inf

GATEWAYS = 2


class Uplinks[Server: Hashable]:
    """Follows one device. `relink_s` is how long it may take to replace its links."""

    def __init__(self, relink_s: float) -> None:
        self.candidates: frozenset[Server] = frozenset()
        """The running servers that it can dial."""
        self._relink_s = relink_s
        self._now = -inf
        self._lost_at: dict[Server, float] = {}
        self._cut_at = -inf
        self._disturbed_at = -inf
        self._linked_at = -inf

    def advance(self, now: float, candidates: frozenset[Server], *, is_running: bool) -> None:
        """Let time pass."""
        self._now = now
        if lost := self.candidates - candidates:
            self._disturbed_at = now
            self._lost_at |= dict.fromkeys(lost, now)
            recent = [server for server, at in self._lost_at.items() if now <= at + self._relink_s]
            if len(recent) >= GATEWAYS:
                self.cut()
        if not (candidates and self.candidates):
            self.cut()
        self.candidates = candidates
        if is_running:
            self._linked_at = now

    def cut(self) -> None:
        """Record that the device may have no link now."""
        self._cut_at = self._disturbed_at = self._now

    @property
    def has_link(self) -> bool:
        """Whether it has had the time to link since it may last have had no link."""
        return self._now > self._cut_at + self._relink_s

    @property
    def has_witnesses(self) -> bool:
        """Whether both links were up when its process last ran, and nothing has happened to their servers since."""
        return self._linked_at > self._disturbed_at + self._relink_s

    def has_gateway(self, is_usable: Callable[[Server], bool]) -> bool:
        """Return whether one of its gateways is usable, whichever it has chosen."""
        unusable = [server for server in self.candidates if not is_usable(server)]
        return len(unusable) < min(GATEWAYS, len(self.candidates))
