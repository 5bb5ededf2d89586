"""Tells a dead host from a broken link, by asking the suspect's neighbors: the other members of its datacenter.

From another datacenter, the two look the same. A suspect there therefore gets the link timeout, unless a neighbor's
nack shows that the link works and that the suspect does not respond at home either:

    accusation          host timeout                                   link timeout
    |------------|-- check --|-- final probe --|                             |     after a nack
    |------------|-- check --|-- check --|-- check --| ... |-- final probe --|     otherwise

A neighbor's accusation would not do. The link may fail between it and the refutation, and gossip drops it in a mass
failure. A datacenter's name is self-declared, so a nack only selects the timeout that a local suspect gets anyway.

Each check also pings the suspect with the accusation, so that it refutes as soon as the link is back. While all members
of a datacenter are suspects, only one of them is pinged at a time.

This is an extension to SWIM, controlled by `Settings.link_timeout_s`.
"""

from collections.abc import Callable

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import NACK_SHARE, Pinger
from shoal.protocol.swim.detector.probe_attempt import ProbeAttempt
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.values.evidence import PathResult, PathTried
from shoal.protocol.ulid import MemberId

NEIGHBORS_ASKED = 3
"""Neighbors per check. Some may have failed together with the suspect."""
CHECKS_MAX = 128
"""Concurrent checks. Each takes two of `PINGS_MAX`. The other suspects wait for the next probe interval."""

Confirmed = Callable[[float, tuple[PathTried, ...]], None]
"""Called with (now, the paths tried) when a neighbor has tried to reach the suspect, and failed."""


class NeighborCheck:
    """Runs at most one check per suspect. The suspicion table repeats it."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._in_flight: set[MemberId | str] = set()
        """The suspects that are being checked, and the datacenters whose link is."""

    @property
    def length_s(self) -> float:
        """How long a check takes at most: a relay's wait, and a round trip of up to a probe timeout."""
        return self._context.settings.probe_timeout_s * (NACK_SHARE + 1)

    def begin(self, now: float, id: MemberId, incarnation: int, confirmed: Confirmed) -> None:
        """Start a check, unless one is running."""
        if self._context.datacenters.is_in_silent_datacenter(id):
            self._try_link(now, id)
        elif self._may_ping(id):
            self._ask_neighbors(now, id, incarnation, confirmed)

    def _try_link(self, now: float, id: MemberId) -> None:
        """Ping a random member of a datacenter that has only suspects. Any particular one may be dead."""
        datacenters = self._context.datacenters
        name = datacenters.name_of(id)
        if self._may_ping(name):
            rng = self._context.rng
            candidates = [id, *datacenters.sample_neighbors(rng, id, NEIGHBORS_ASKED, Status.SUSPECT)]
            self._ping(now, name, rng.choice(candidates), lambda: None)

    def _ask_neighbors(self, now: float, id: MemberId, incarnation: int, confirmed: Confirmed) -> None:
        context = self._context

        def report(at: float, attempt: ProbeAttempt, result: PathResult, relay: MemberId | None) -> None:
            has_tried = result is PathResult.NACK and relay not in attempt.busy_until
            if has_tried and PathResult.ACK not in attempt.relays.values():
                confirmed(at, attempt.paths())

        attempt = ProbeAttempt(context, self._gossip, self._pinger, report, id, incarnation)
        neighbors = context.datacenters.sample_neighbors(context.rng, id, NEIGHBORS_ASKED)
        attempt.ask(now, neighbors, context.settings.probe_timeout_s)
        self._ping(now, id, id, attempt.end)

    def _may_ping(self, key: MemberId | str) -> bool:
        has_capacity = len(self._in_flight) < CHECKS_MAX and not self._pinger.is_busy
        return has_capacity and key not in self._in_flight and not self._context.standing.has_left

    def _ping(self, now: float, key: MemberId | str, id: MemberId, end: Callable[[], None]) -> None:
        def done(_at: float, _answered: bool) -> None:
            self._in_flight.remove(key)
            end()

        self._in_flight.add(key)
        claims = self._gossip.accusations_against(now, id)
        wait_s = self._context.awareness.scale(self.length_s)
        self._pinger.ask(now, id, wait_s, done, claims=claims, is_brief=True, is_plain=True)
