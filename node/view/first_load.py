"""Follows a starting node until it has the services of the members that it can expect to hear from.

A starting node holds reads only briefly. Suppose that A restarts, and has B's services but not yet C's when that time
is up. A lookup of B's services can be served, but a list of all services would cost the routes to C.

A *load* therefore lasts while the node awaits a member that is alive, or whose announced restart is not overdue. One
member that cannot deliver its services must not block the routes to all others, so the load ends `LOAD_WAIT_S_MAX`
after the node has found the members, at the latest.
"""

from enum import Enum, auto
from math import inf

from shoal.node.transport.driver import Driver
from shoal.node.view.peer_traits import PeerTraits
from shoal.protocol.swim.peer_table import AWAITED, LOAD_WAIT_S_MAX, FirstSync, View


class Phase(Enum):
    """How far the load has come."""

    FINDING = auto()
    """The node awaits its first sync, without which it is not ready, or a member that is restarting."""
    RECEIVING = auto()
    """It awaits only the services of live members."""
    DONE = auto()
    """Any later wait for a member is no part of the start."""


class FirstLoad:
    """The load's state machine. `update` must follow every change of the `PeerTable`, and `next_deadline`."""

    def __init__(self, driver: Driver, traits: PeerTraits) -> None:
        self._driver = driver
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._traits = traits
        self._phase = Phase.DONE
        self._ends_at = driver.now
        """When RECEIVING ends."""

    @property
    def is_running(self) -> bool:
        """Whether the services of some members are still to come."""
        return self._phase is not Phase.DONE

    @property
    def next_deadline(self) -> float:
        """When the phase may change without an input."""
        return self._ends_at if self._phase is Phase.RECEIVING else inf

    def update(self, view: View) -> None:
        """Follow the state of the peers."""
        if view is View.WAITING:
            self._phase = Phase.FINDING
        elif self.is_running:
            self._advance()

    def _advance(self) -> None:
        now = self._driver.now
        awaited = self._traits.in_states(AWAITED)
        is_any_restarting = any(peer.has_announced_stop for peer in awaited)  # an overdue one is no longer awaited
        if self._membership.facts.is_full:  # it drops facts, so no sync would end the wait
            self._phase = Phase.DONE
        elif self._phase is Phase.FINDING and is_any_restarting:
            return
        elif not any(peer.is_live for peer in awaited):
            self._phase = Phase.DONE
        elif self._phase is Phase.FINDING and self._peers.first_sync is FirstSync.DONE:
            self._phase = Phase.RECEIVING
            self._ends_at = now + LOAD_WAIT_S_MAX
        elif self._phase is Phase.RECEIVING and now >= self._ends_at:
            self._phase = Phase.DONE
