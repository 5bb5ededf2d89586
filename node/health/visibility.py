"""The periods in which this node cannot judge services, because it may lack what it would need to know.

A node that loses its uplink declares every peer failed. Recording all their services as down would be false history.
So while the node is starting, has left, hears nobody or has a partial view of a datacenter, it is *blind* there. The
journal then gets one entry for the period, and no state of any service.
"""

from collections.abc import Callable, Collection
from math import inf
from typing import Final

from shoal.node.health.tally import ANYWHERE
from shoal.node.journal.entry import EVERYWHERE
from shoal.node.view.completeness import Completeness

TURN_S: Final = 1.0
"""How long the node must be blind, or able to see again, before that counts. A join makes a view briefly partial."""
POLL_S: Final = TURN_S / 2

OnTurn = Callable[[str, bool, float], None]
"""Called with a datacenter or `EVERYWHERE`, whether this node is now blind there, and since when."""


class Visibility:
    """Where this node can see, and since when. It starts blind. Times are on Trio's clock."""

    def __init__(self, completeness: Completeness, is_away: Callable[[], bool], on_turn: OnTurn) -> None:
        self._completeness = completeness
        self._is_away = is_away
        self._on_turn = on_turn
        self._visible_since = {EVERYWHERE: inf}
        """For each datacenter that has had a service, and for `EVERYWHERE`. It is infinite while the node is blind."""
        self._turning_since: dict[str, float] = {}
        """Since when the present has contradicted `_visible_since`."""

    def restart(self, blind: Collection[str]) -> None:
        """Be blind everywhere, and also in some datacenters, without reporting it."""
        self._visible_since |= dict.fromkeys((*blind, EVERYWHERE), inf)
        self._turning_since.clear()

    def watch(self, datacenter: str) -> None:
        """Follow a datacenter from now on, or with `ANYWHERE` the cluster as a whole."""
        self._visible_since.setdefault(datacenter, -inf)

    def since(self, datacenter: str) -> float:
        """Return since when the node has seen a datacenter, or infinity if it cannot see it at this instant."""
        if self._is_out_of_touch() or self._lacks(datacenter):
            return inf
        return max(self._visible_since[EVERYWHERE], self._visible_since.get(datacenter, -inf))

    @property
    def is_impaired(self) -> bool:
        """Whether the node is blind anywhere, or about to be blind everywhere."""
        return inf in self._visible_since.values() or self._is_out_of_touch()

    def follow(self, now: float) -> float:
        """Report what has turned for `TURN_S`. Return when to call this again, even if the view does not change."""
        is_out_of_touch = self._is_out_of_touch()
        for datacenter in sorted(self._visible_since.keys() - {EVERYWHERE}):
            if is_out_of_touch:  # the entry for all datacenters covers this one
                self._turning_since.pop(datacenter, None)
            else:
                self._follow_one(datacenter, now, is_blind=self._lacks(datacenter))
        self._follow_one(EVERYWHERE, now, is_blind=is_out_of_touch)

        # A node hears nobody long before its view changes, and the end of such a silence raises no event.
        is_silent = is_out_of_touch and not self._completeness.is_partial and self._completeness.hears_nobody
        return now + POLL_S if self._turning_since or is_silent else inf

    def _follow_one(self, datacenter: str, now: float, *, is_blind: bool) -> None:
        was_blind = self._visible_since[datacenter] == inf
        if is_blind == was_blind:
            self._turning_since.pop(datacenter, None)
            return
        began = self._turning_since.setdefault(datacenter, now)
        if now - began >= TURN_S:
            del self._turning_since[datacenter]
            self._visible_since[datacenter] = inf if is_blind else now
            self._on_turn(datacenter, is_blind, began if is_blind else now)

    def _is_out_of_touch(self) -> bool:
        return self._is_away() or not self._completeness.is_readable or self._completeness.hears_nobody

    def _lacks(self, datacenter: str) -> bool:
        if not self._completeness.is_partial:
            return False
        return datacenter == ANYWHERE or self._completeness.is_partial_in(datacenter)
