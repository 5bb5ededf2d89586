"""Asking other survivors of a mass failure for the accusations that gossip has not delivered.

A node starts a suspect's timer only when an accusation reaches it. When 300 members split in halves, each side has
150 accusations to spread, much of its gossip goes to the other side, and about 1% of them miss a member. That member
would go on sending traffic to a dead host until a sync, which waits for gossip to go quiet.

Pushing the accusations to more members, or syncing sooner, costs the most when the hosts are already saturated. A node
therefore pings a random survivor with a bitmap of its own suspects, and the ack carries the accusations that are not
in it. That is one datagram each way. The node asks while new suspects keep arriving, and for a short time after the
last. An accusation that comes in an ack is treated like any other, so the node still runs its own timer.
"""

from functools import partial
from math import inf

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.mass_failure import GROUP_MIN
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.member_bitmap import BITMAP_SIZE_MAX, bitmap_of, may_contain
from shoal.protocol.wire.message import Claim, Ping

PAUSE_INTERVALS = 0.3
"""The time between two requests of a node whose host is not saturated, in probe intervals."""
LINGER_INTERVALS = 1.5
"""For how long after its newest suspect a node keeps asking."""
BYTES_PER_SUSPECT = 4
"""At this size of the bitmap, a missing accusation passes for a known one in under 0.1% of the requests."""
SPARE_BYTES = 32
"""Up to this many bytes are added at random. A false match in one request then rarely repeats in the next."""
ANSWERED_MAX = 9
"""Suspects per ack. Their accusations fit the smallest MTU that IPv6 allows."""
REQUESTS_BURST = 8
"""Requests of one member that are answered in a burst; after that, one per `PAUSE_INTERVALS`."""


class AccusationPull:
    """Sends the requests during a mass failure, and selects the accusations for the acks."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger, suspicions: SuspicionTable) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._suspicions = suspicions
        self._asks_until = -inf
        self._requests = Budget(PAUSE_INTERVALS * context.settings.probe_interval_s, REQUESTS_BURST)

    def handle_suspected(self, now: float, id: MemberId) -> None:
        """Start or continue asking if a new suspect belongs to a mass failure."""
        context = self._context
        if not self._suspicions.mass_failure.includes(id, GROUP_MIN):
            return
        self._asks_until = now + LINGER_INTERVALS * context.settings.probe_interval_s
        if context.timers.deadline(Timer.ACCUSATION_PULL) is None:
            self._arm(now)

    def _arm(self, now: float) -> None:
        context = self._context
        pause_s = PAUSE_INTERVALS * context.settings.probe_interval_s * context.slowdown
        context.timers.arm(now + pause_s, Timer.ACCUSATION_PULL)

    def handle_timer(self, now: float) -> None:
        """Ask one survivor."""
        context = self._context
        if context.standing.has_left:
            return
        if (peer := self._gossip.sample_responsive(now)) is not None:
            request = partial(Ping, suspects=self._encode_suspects(now))
            done = partial(self._handle_ack, len(self._suspicions))
            self._pinger.ask(now, peer, context.settings.probe_timeout_s, done, message=request, is_plain=True)
        if now < self._asks_until:
            self._arm(now)

    def _handle_ack(self, count_before: int, now: float, is_answered: bool) -> None:
        """Ask again at once if the ack was full of news, because this node is then far behind the others.

        On a saturated host an ack takes so long that gossip brings as many suspects meanwhile.
        """
        was_full = is_answered and len(self._suspicions) - count_before >= ANSWERED_MAX
        if was_full and self._context.slowdown == 1:
            self._context.timers.arm(now, Timer.ACCUSATION_PULL)

    def _encode_suspects(self, now: float) -> bytes:
        """Return the bitmap of this node's suspects, including those on which it has just reached its verdict."""
        context = self._context
        known = [*self._suspicions, *context.book.failed_since(now - context.settings.gossip_to_failed_s)]
        size = min(BYTES_PER_SUSPECT * len(known), BITMAP_SIZE_MAX - SPARE_BYTES) + context.rng.randint(1, SPARE_BYTES)
        return bitmap_of(known, size)

    def missing_at(self, now: float, peer: MemberId, suspects: bytes) -> list[Claim]:
        """Return accusations against this node's suspects that are not in a peer's bitmap, as many as an ack holds.

        They are chosen at random. Otherwise the few that the peer defers or rejects would fill every ack.
        """
        if not self._gossip.is_proven(peer) or not self._requests.take(now, peer):
            return []
        missing = [id for id in self._suspicions if not may_contain(suspects, id)]
        chosen = self._context.rng.sample(missing, min(len(missing), ANSWERED_MAX))
        return [claim for id in chosen for claim in self._gossip.accusations_against(now, id)]
