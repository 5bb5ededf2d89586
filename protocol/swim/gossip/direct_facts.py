"""Sends this node's new facts straight to every member of a small cluster.

That takes one hop and one datagram per member, where gossip takes several of each. The facts are marked as sent to all,
so the receivers start no gossip rounds for them. They only repeat them on pings and acks, which repairs a lost datagram
within about a probe interval at no cost in packets.

Gossip repairs a loss sooner, so the mark is used only where it saves much and risks little: while other facts are being
spread too, and this node knows a working path to every member.

Waking a member costs it more than the facts in the datagram do, so a stream of changes is sent in batches:

    change                           sent at once                       otherwise waits
    an update, such as a status      3, then one per gossip interval    a gossip interval
    a new key, as in a registration  8, then one per 4 probe intervals  a probe interval

Whatever is sent takes the waiting facts along.
"""

from collections.abc import Callable, Iterator, Sequence

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import FACT_BROADCAST_SIZE_MAX, PACKET_OVERHEAD, Gossiper
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import SENT_TO_ALL, Claim, Ping

DIRECT_PEERS_MAX = 32
"""With more peers than this, facts spread by gossip alone."""
UPDATES_BURST = 3
NEW_KEYS_BURST = 8
NEW_KEYS_PERIOD = 4
"""Probe intervals."""
QUEUED_SIZE_MAX = 10_000
"""Bytes of facts per send: eight datagrams to each peer. UDP has no flow control, so syncs carry the excess."""


class DirectFacts:
    """The facts that wait to be sent. `spread` hands a fact to gossip and syncs."""

    def __init__(self, context: Context, gossip: Gossiper, spread: Callable[[float, Fact], None]) -> None:
        self._context = context
        self._gossip = gossip
        self._spread = spread
        self._updates = Budget(context.settings.gossip_interval_s, UPDATES_BURST)
        self._new_keys = Budget(NEW_KEYS_PERIOD * context.settings.probe_interval_s, NEW_KEYS_BURST)
        self._queue: dict[bytes, Fact] = {}
        self.queued_size = 0

    def offer(self, now: float, fact: Fact, *, is_new_key: bool) -> bool:
        """Queue one of this node's facts. Return False if the caller must spread it instead."""
        self.forget(fact)
        peer_count = self._context.membership.live_count - 1
        fits = len(fact.raw) <= FACT_BROADCAST_SIZE_MAX and self.queued_size + len(fact.raw) <= QUEUED_SIZE_MAX
        if not (fits and 0 < peer_count <= DIRECT_PEERS_MAX):
            return False
        self._queue[fact.key] = fact
        self.queued_size += len(fact.raw)
        self._schedule(now, is_new_key=is_new_key)
        return True

    def _schedule(self, now: float, *, is_new_key: bool) -> None:
        """Set the timer. Even a change that is sent at once waits for it, so that all its facts share a datagram."""
        settings = self._context.settings
        timers = self._context.timers
        deadline = timers.deadline(Timer.DIRECT_FACTS)
        if deadline is not None and deadline <= now:
            return
        if is_new_key and self.queued_size < QUEUED_SIZE_MAX / 2:
            wait_s = 0.0 if self._new_keys.take(now) else settings.probe_interval_s
        else:
            wait_s = 0.0 if self._updates.take(now) else settings.gossip_interval_s
        if deadline is None or now + wait_s < deadline:
            timers.arm(now + wait_s, Timer.DIRECT_FACTS)

    def forget(self, fact: Fact) -> None:
        """Drop any queued version of a fact."""
        if (queued := self._queue.pop(fact.key, None)) is not None:
            self.queued_size -= len(queued.raw)

    def flush(self, now: float) -> None:
        """Send the queued facts to every peer."""
        context = self._context
        context.timers.disarm(Timer.DIRECT_FACTS)
        facts = list(self._queue.values())
        self._queue.clear()
        self.queued_size = 0
        if context.silent or not facts:
            return
        peers = sorted(id for id in context.membership.live_ids() if id != context.own_id)
        proven = [id for id in peers if self._check_address(now, id)]
        reaches_all = len(proven) == len(peers) and all(map(self._has_good_path, peers))
        skips_gossip = reaches_all and self._gossip.has_facts
        claims = [Claim(fact, SENT_TO_ALL if skips_gossip else 0) for fact in facts]
        for id in proven:
            for batch in _batches(claims, self._gossip.room(id, False) - PACKET_OVERHEAD):
                self._gossip.send(now, id, (), batch, piggyback=False)
        for fact in facts:
            if skips_gossip:
                self._gossip.piggyback_fact(fact)
            else:
                self._spread(now, fact)

    def _check_address(self, now: float, id: MemberId) -> bool:
        """Return whether a peer's address is proven. If not, ping it once, so that it is proven for the next change."""
        proofs = self._gossip.proofs
        address = self._context.address(id)
        if address is None:
            return False
        if proofs.is_proven(id, address):
            return True
        if proofs.pending_challenge(id, address) is None:
            self._gossip.send(now, id, (Ping(self._context.number()),), piggyback=False)
        return False

    def _has_good_path(self, id: MemberId) -> bool:
        times = self._context.times.find(id)
        needed_relay = times is not None and times.is_relayed
        return not needed_relay and id not in self._context.paths


def _batches(claims: Sequence[Claim], capacity: int) -> Iterator[list[Claim]]:
    """Split claims into datagrams, keeping their order."""
    batch: list[Claim] = []
    size = 0
    for claim in claims:
        claim_size = encoded_claim_size(claim)
        if batch and size + claim_size > capacity:
            yield batch
            batch = []
            size = 0
        batch.append(claim)
        size += claim_size
    if batch:
        yield batch
