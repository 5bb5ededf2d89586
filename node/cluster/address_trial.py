"""Finds out that no member can reach the address that a node has chosen, and tries the one through which it met them.

A rented server has a public interface with the default route and a firewall, and a private one. Suppose that B joins A
through the private network. B advertises its public address, which A cannot reach. Datagrams do not reveal that
reliably, because each one that B sends lets the replies through a stateful firewall.

A TCP connection from a member does prove an address, and two members open a watch connection to every node within a
second. An address that has had one in this run is never replaced here. For any other, there are two kinds of evidence:

* A node with a new address joins three times, and the seed reports each time that its ping got no ack.
* The node has had live members for `PATIENCE_INTERVALS`, and has seen a sign of trouble. That covers a seed, which
  never joins, and a member whose address has worked in an earlier run.

The node then advertises its address on the route to the peer, as a *trial*. It keeps that address if a member connects
to it, and goes back if none does, or if one connects to the former address after all.
"""

from typing import Final

import trio

from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import Join
from shoal.node.transport.address_watch import AddressWatch
from shoal.node.transport.driver import Driver
from shoal.protocol.address import Address
from shoal.protocol.status import Status

JOINS_MIN: Final = 3
"""A seed sends one ping during a join. These joins also give a slow seed the time to open its watch connection."""
PATIENCE_INTERVALS: Final = 20
"""Probe intervals in which members should reach an address that works, even if TCP has to repeat several packets."""


class AddressTrial:
    """Collects the evidence, and runs the trials of a node that chooses its own address."""

    def __init__(self, driver: Driver, watch: AddressWatch, record_lock: trio.Lock, known_at: Address | None) -> None:
        """`known_at` is the address at which the members knew this node in its previous run."""
        self._driver = driver
        self._watch = watch
        self._record_lock = record_lock
        self._settings = driver.engine.context.settings
        self._known_at = known_at
        self._proven_host = ""
        """The advertised host, or the one from before a trial, to which a member has last connected."""
        self._candidate = ""
        """The host to try, or during a trial the one that is being tried."""
        self._former: Address | None = None
        """During a trial, the address from before it."""
        self._has_trouble = False
        """Whether a seed's ping got no ack, or a member had to connect to another address than the advertised one."""
        self._intervals_left = PATIENCE_INTERVALS
        """Until the candidate is tried, or until its trial ends."""
        self._has_candidate = trio.Event()

    # --- evidence -------------------------------------------------------------------------------

    def handle_accepted(self, local_host: str, remote_host: str) -> None:
        """Record that a member has connected to one of this machine's addresses."""
        if self._former is not None and self._proven_host == self._former.host:  # the trial is about to be undone
            return
        is_former = self._former is not None and local_host == self._former.host
        if is_former or local_host == self._watch.advertised.host:
            self._proven_host = local_host
        else:
            # The local address may be a floating one, so the candidate comes from the route.
            self._suggest(remote_host, has_trouble=True)

    async def join(self, join: Join, seed: Address) -> Attempt:
        """Join through a seed. If it cannot reach a new address, find a better one before returning."""
        attempt = await join(seed)
        if attempt.joined:
            self._suggest(seed.host, has_trouble=not attempt.datagrams_reach)
            if await self._keeps_missing(join, seed, attempt):
                async with self._record_lock:
                    self._begin()
                await join(seed)  # the seed may be out of reach of the datagram that announces the new address
        return attempt

    async def _keeps_missing(self, join: Join, seed: Address, attempt: Attempt) -> bool:
        """Return whether the seed's pings get no ack in `JOINS_MIN` joins, while no member connects either."""
        if self._watch.advertised == self._known_at or not self._settings.watch_connections:
            return False
        for _ in range(JOINS_MIN - 1):
            if attempt.datagrams_reach or not self._may_try:
                return False
            await trio.sleep(self._settings.probe_timeout_s)
            attempt = await join(seed)
        return attempt.joined and not attempt.datagrams_reach and self._may_try

    def _suggest(self, peer_host: str, *, has_trouble: bool) -> None:
        """Make the address on the route to a peer the candidate, unless there is no doubt about the advertised one."""
        advertised = self._watch.advertised.host
        if self._former is not None or self._proven_host == advertised or not self._watch.is_detected:
            return
        others = [host for host in self._watch.hosts_toward([peer_host]) if host != advertised]
        if others:
            self._candidate = others[0]
            self._has_trouble |= has_trouble
            self._has_candidate.set()

    @property
    def _may_try(self) -> bool:
        is_unproven = self._watch.advertised.host not in (self._proven_host, self._candidate)
        has_candidate = bool(self._candidate) and not self._watch.is_rejected(self._candidate)
        return has_candidate and is_unproven and self._former is None

    @property
    def _expects_connection(self) -> bool:
        """Whether some member should be connecting to this node now."""
        engine = self._driver.engine
        peers = (member for member in engine.membership if member.id != engine.context.own_id)
        return not engine.standing.has_left and any(member.status is Status.ALIVE for member in peers)

    # --- trials ---------------------------------------------------------------------------------

    async def run(self) -> None:
        """Review the evidence once per probe interval while there is a candidate, until canceled."""
        while True:
            await self._has_candidate.wait()
            await trio.sleep(self._settings.probe_interval_s)
            async with self._record_lock:
                if self._former is None:
                    self._review_advertised()
                else:
                    self._review_trial(self._former)

    def _review_advertised(self) -> None:
        if not self._may_try:
            self._reset()
            return
        if self._expects_connection:
            self._intervals_left -= 1
        # Without watch connections, a healthy node may get no connection for minutes.
        is_suspicious = self._watch.seems_unreachable or (self._has_trouble and self._settings.watch_connections)
        if self._intervals_left <= 0 and is_suspicious:
            self._begin()

    def _begin(self) -> None:
        if not self._may_try:  # a concurrent join has begun the trial
            return
        former = self._watch.advertised
        if self._watch.move(self._candidate, "no member reaches this node, so it tries its address on their network"):
            self._watch.known_hosts.replace(former.host, self._candidate)
            self._former = former
            self._intervals_left = PATIENCE_INTERVALS
        else:
            self._give_up()

    def _review_trial(self, former: Address) -> None:
        self._intervals_left -= 1
        is_over = self._intervals_left <= 0
        if self._watch.advertised.host != self._candidate:  # the machine has lost the candidate
            self._reset()
        elif self._proven_host == former.host:
            self._undo(former, "a member has reached the former address")
        elif is_over and self._proven_host == self._candidate:
            self._reset()
        elif is_over:
            self._undo(former, "no member reaches the new address either, so check the firewall and --advertise")

    def _undo(self, former: Address, reason: str) -> None:
        self._watch.move(former.host, reason)
        self._watch.known_hosts.replace(self._candidate, former.host)
        self._give_up()

    def _give_up(self) -> None:
        self._watch.reject(self._candidate)
        self._reset()

    def _reset(self) -> None:
        self._candidate = ""
        self._former = None
        self._has_trouble = False
        self._intervals_left = PATIENCE_INTERVALS
        self._has_candidate = trio.Event()
