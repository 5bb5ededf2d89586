"""Finds out whether this node must protect the routes of its load balancer, and in which datacenters.

While the guard is on, `read_policy` fails every result that would cost a route. That also blocks new routes, so the
guard is on only in two situations, each of which ends by itself:

    isolation_grace     the node has just been left alone for no known reason
    first_load          the node has started, and the services of some members are still to come
"""

from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.node.view.datacenters import PeerDatacenters
from shoal.node.view.first_load import FirstLoad
from shoal.node.view.isolation_grace import IsolationGrace
from shoal.node.view.member_list import MemberList
from shoal.node.view.peer_traits import PeerTraits
from shoal.protocol.catalog.read_policy import Guard
from shoal.protocol.swim.peer_table import View


class RouteGuard:
    """Combines the two situations. `update` must follow every change of the `PeerTable`, and `next_deadline`."""

    def __init__(
        self, driver: Driver, members: MemberList, traits: PeerTraits, state: State, grace_s: float | None
    ) -> None:
        """A `grace_s` of None selects the time for which a large loss is doubted."""
        self._peers = driver.engine.context.peers
        self._traits = traits
        self._datacenters = PeerDatacenters(self._peers, traits)
        self.grace = IsolationGrace(driver, members, state, grace_s)
        self._load = FirstLoad(driver, traits)
        self.overall = Guard.OFF
        """The guard of a result that covers all datacenters."""

    @property
    def next_deadline(self) -> float:
        """When the guard may change without an input."""
        return min(self.grace.next_deadline, self._load.next_deadline)

    def update(self, view: View) -> None:
        """Follow the state of the peers."""
        self.grace.update(view)
        self._load.update(view)
        if self.grace.is_running or self._load.is_running:
            self.overall = Guard.ON
        elif self.grace.has_expired:
            self.overall = Guard.EXPIRED
        else:
            self.overall = Guard.OFF

    def of(self, datacenters: tuple[str, ...], view: View) -> Guard:
        """Return the guard of a result that covers some datacenters, or all if none is given."""
        if self.overall is not Guard.ON or not datacenters:
            return self.overall
        # A site that loses its uplink has all of its own members, and goes on listing their services.
        absent = self._traits.in_states(*self._peers.missed_states(view))
        absent.update(map(self._traits.of, self.grace.lost_before_restart()))
        may_lack_members = any(self._datacenters.may_lack(datacenter, absent) for datacenter in datacenters)
        return Guard.ON if may_lack_members else Guard.OFF
