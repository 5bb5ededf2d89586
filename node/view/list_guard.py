"""Decides when a list of services is an error, so that a load balancer keeps the routes that it has.

Suppose that B and C run the service `web`, and a load balancer reads the catalog from A. A stops hearing from both. If
A's firewall broke, `web` still works, and a list that shows it as critical would cost its route. If B and C lost power,
an error keeps the balancer sending requests to dead hosts, and blocks every new route. A cannot tell which it is, so it
assumes the first for a while, and then the second:

    A node fails lists only while it is alone for no known reason, and for at most `isolation_grace`.

Contact with any member ends the errors, after a few seconds for the others to return. The start of the grace period is
stored, so that a restart does not renew it. Whatever the grace period, a starting node also fails lists until it has
the services of the members that it can reach.
"""

import logging
from math import inf
from typing import Final

from shoal.node.storage.members import ClockReading
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver
from shoal.node.view.member_list import MemberList
from shoal.protocol.swim.peer_table import ARRIVING, AWAITED, LIVE, LOAD_WAIT_S_MAX, PRESENT, SILENT, FirstSync, View
from shoal.protocol.ulid import MemberId

RETURN_INTERVALS: Final = 3
"""Probe intervals after the first contact in which the other members can refute their failures."""
CLOCK_SLACK_S: Final = 1.0
"""Two stored times of the same moment may differ by this much, because each is moved to the new run's clock."""

_log = logging.getLogger("shoal.catalog")


class ListGuard:
    """Times the grace period. `update` must follow every change of the `PeerTable`, and `next_deadline`."""

    def __init__(self, driver: Driver, members: MemberList, state: State, grace_s: float | None) -> None:
        """A `grace_s` of None selects the time for which a large loss is doubted."""
        self._driver = driver
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._members = members
        self._state = state
        self._grace_s = self._peers.doubt_s if grace_s is None else grace_s
        self._return_s = RETURN_INTERVALS * driver.engine.context.settings.probe_interval_s
        stored = state.store.load_alone_since()
        self.alone_since = None if stored is None else driver.now - stored.age_s()
        """When this node found itself alone for no known reason, if it has had no contact since."""
        self._grace_until = -inf
        self._load_until = -inf
        self.is_failing = False
        """Whether the list of some datacenter is an error."""

    def absent(self) -> list[MemberId]:
        """Return the peers whose services a list may lack or misjudge."""
        unheard = self._peers.ids(*PRESENT, SILENT) if self._peers.is_cut_off else self._peers.doubted()
        return unheard + self._lost_before_restart()

    @property
    def next_deadline(self) -> float:
        """When `is_failing` may change without an input."""
        return min((at for at in (self._grace_until, self._load_until) if at > self._driver.now), default=inf)

    def update(self, view: View) -> None:
        """Follow the state of the peers."""
        peers = self._peers
        is_alone = peers.is_cut_off or self._membership.live_count <= 1
        # A contact counts once it has brought some services, or at once if the catalog has no room for them.
        has_services_of_peers = peers.count(LIVE, ARRIVING) or self._membership.facts.is_full
        now = self._driver.now
        if is_alone and self._knows_why_alone(view):
            self._grace_until = -inf
        elif is_alone:
            if self.alone_since is None:
                self.alone_since = now
                self._state.put_alone_since(ClockReading.take(now))
            self._grace_until = self.alone_since + self._grace_s
        elif has_services_of_peers:
            if self.alone_since is not None:
                self.alone_since = None
                self._state.put_alone_since(None)
            self._grace_until = -inf if view is View.COMPLETE else min(self._grace_until, now + self._return_s)
        self._follow_load(view)

        was_failing = self.is_failing
        self.is_failing = now < max(self._grace_until, self._load_until)
        has_outlasted_grace = is_alone and -inf < self._grace_until <= now
        if was_failing and not self.is_failing and has_outlasted_grace:
            _log.warning("this node is still alone after isolation_grace, so it serves lists of services again")

    def _knows_why_alone(self, view: View) -> bool:
        if view is View.COMPLETE:
            return not self._lost_before_restart()
        # The view may still be partial because of an older loss, although the last peer has simply left.
        return self.alone_since is None and self._peers.knows_cluster and self._peers.is_last_departure_explained

    def _lost_before_restart(self) -> list[MemberId]:
        """Return the remembered members whose silence left this node alone. They count even in a complete view.

        Suppose that A and B are the whole cluster, and A restarts and gets no response from B. One silent peer is not a
        large loss, so A's view becomes complete. But A never saw B fail, and has lost B's services in the restart.
        """
        if self.alone_since is None:
            return []
        failed = filter(None, map(self._members.get, self._members.missed(with_awaited=False)))
        recent = (entry.member for entry in failed if entry.since >= self.alone_since - CLOCK_SLACK_S)
        return [member.id for member in recent if not member.record.stop_grace_s]

    def _follow_load(self, view: View) -> None:
        """Go on failing lists after reads are released, while the services of live members are still to come.

        Without a first sync the node is not ready, and has nothing to list. After it, the wait is limited, because one
        member that cannot deliver its services must not block the routes to all others.
        """
        peers = self._peers
        if view is View.WAITING:
            self._load_until = inf
        elif self._load_until == -inf:  # the start is over, and later waits for a member fail no list
            return
        elif self._membership.facts.is_full or not any(map(self._membership.is_live, peers.ids(AWAITED))):
            self._load_until = -inf
        elif peers.first_sync is FirstSync.DONE:
            self._load_until = min(self._load_until, self._driver.now + LOAD_WAIT_S_MAX)
