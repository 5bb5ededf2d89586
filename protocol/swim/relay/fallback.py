"""Requests missing facts directly from their owner, which needs neither the relay tree's other members nor TCP.

A relay acknowledges facts once it has passed them on, not once they have arrived. Suppose that A's fact is lost between
a relay and B, and the relay dies before it retransmits. A has its ack, so nobody sends the fact again. But each fact
carries a digest of all its owner's facts, so A's next change shows B that its copy has a *gap*.

B waits briefly, in case the datagrams were only reordered. It then asks A for everything after the last version that it
has verified. It repeats the request after as long as the gap has been open, which is an exponential backoff. A gap that
stays open is *overdue*, and is reported as `FactsMissing`, which makes B's view partial.

A node also asks owners when a sync fails, because TCP may be blocked while datagrams still arrive.

A copy can also mismatch because it has too much. *Leftovers* are values that the owner published before it restarted,
and that its new process may not know of. They are sent back with the request, so that the owner can delete them.
"""

from collections.abc import Callable, Iterable
from operator import attrgetter

import msgspec

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import FactsMissing
from shoal.protocol.swim.members.coverage import Coverage, coverage
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.peer_table import FirstSync
from shoal.protocol.swim.relay.link import BATCH_SHARE, FAILOVER_TIMEOUTS
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact
from shoal.protocol.wire.relay import FactRequest
from shoal.protocol.wire.statement import RELAYS_FACTS

REORDER_SHARE = 1.5 * BATCH_SHARE
"""Gossip intervals before the first request. The missing fact may only have been overtaken, and then collected."""
OVERDUE_INTERVALS = 2
"""Probe intervals after which a gap is reported. Until then, it is no more than a change in flight."""
BACKOFF_MAX_INTERVALS = 8
"""The longest time between two requests for one gap, in probe intervals."""
ARRIVAL_MAX_INTERVALS = 15
"""For how many probe intervals the facts of a new process may keep arriving before the rest count as missing."""
OWNERS_MAX = 16
"""Owners asked per probe interval after a failed sync, and per gossip interval because of gaps."""
REQUESTS_BURST = 64
"""Owners asked at once because of gaps. One lost batch can leave that many."""
RESPONSES_BURST = 4_096
RESPONSES_PERIOD = 1 / 1_024
"""Rate limit for responses: the burst, and then the probe intervals per fact sent. It serves all the members behind a
dead relay in a cluster of thousands."""
SCANNED_PER_TOKEN = 64
"""A request costs one more token for this many of this node's facts, since it scans them."""
LEFTOVERS_MAX = 64
"""Facts of an earlier process that are returned to their owner per request."""


class _Gap(msgspec.Struct):
    opened_at: float
    changed_at: float
    """When a fact of the owner last arrived."""
    is_overdue: bool = False


class Fallback:
    """Sends and serves `FactRequest`. `is_loading` returns whether a sync is delivering facts in bulk."""

    def __init__(self, context: Context, tunnels: Tunnels, tree: FactTree, is_loading: Callable[[float], bool]) -> None:
        settings = context.settings
        self._context = context
        self._tunnels = tunnels
        self._tree = tree
        self._is_loading = is_loading
        self._gaps: dict[MemberId, _Gap] = {}
        self._rounds = Budget(settings.probe_interval_s, 1)
        self._requests = Budget(settings.gossip_interval_s / OWNERS_MAX, REQUESTS_BURST)
        self._responses = Budget(settings.probe_interval_s * RESPONSES_PERIOD, RESPONSES_BURST)

    def overdue(self, now: float) -> dict[MemberId, float]:
        """Return the live owners whose gap has been reported, and for how many seconds it has been open."""
        is_live = self._context.membership.is_live
        return {id: now - gap.opened_at for id, gap in self._gaps.items() if gap.is_overdue and is_live(id)}

    # --- gaps -----------------------------------------------------------------------------------

    def track(self, now: float, owner: MemberId) -> None:
        """Start or stop timing an owner's gap, after one of its facts has arrived or the owner has returned."""
        context = self._context
        gap = self._gaps.get(owner)
        if not context.membership.facts.has_gap_in(owner):
            if gap is not None:
                self._close(owner)
        elif gap is not None:
            gap.changed_at = now
        else:
            self._gaps[owner] = _Gap(now, now)
            context.timers.arm(now + REORDER_SHARE * context.settings.gossip_interval_s, Timer.FACT_GAP, owner)

    def _close(self, owner: MemberId) -> None:
        del self._gaps[owner]
        self._context.timers.disarm(Timer.FACT_GAP, owner)

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Ask an owner to fill its gap, and report the gap if it is overdue."""
        context = self._context
        facts = context.membership.facts
        owner = context.membership.get(id)
        if owner is None or not facts.has_gap_in(id) or not self._can_help(owner):
            self._close(id)
            return
        gap = self._gaps[id]
        interval_s = context.settings.probe_interval_s
        if self._is_arriving(now, owner, gap):
            context.timers.arm(gap.changed_at + interval_s, Timer.FACT_GAP, id)
            return
        # Under overload, the missing facts may just be queued at a relay that is not replaced yet.
        queued_s = FAILOVER_TIMEOUTS * self._tree.queuing_delay_s(now)
        overdue_at = gap.opened_at + OVERDUE_INTERVALS * interval_s * context.slowdown + queued_s
        gap.is_overdue = gap.is_overdue or now >= overdue_at
        if gap.is_overdue:
            context.emit(FactsMissing(id))
        may_be_queued = now < gap.opened_at + queued_s
        if not may_be_queued and self._can_ask(now, owner) and self._requests.take(now):
            self._request(now, owner)
        backoff_s = max(context.settings.gossip_interval_s, now - gap.opened_at)
        next_at = now + min(backoff_s, BACKOFF_MAX_INTERVALS * interval_s)
        context.timers.arm(next_at if gap.is_overdue else min(next_at, overdue_at), Timer.FACT_GAP, id)

    def _can_help(self, owner: Member) -> bool:
        """Return whether contacting an owner can improve the copy of its facts."""
        facts = self._context.membership.facts
        if not owner.is_live or self._context.standing.has_left:
            return False
        # A full store has no capacity for more, but may list deleted values that no sync will show to their owner.
        return not facts.is_full or bool(_leftovers(owner, facts.overflow.of(owner.id).values()))

    def _is_arriving(self, now: float, owner: Member, gap: _Gap) -> bool:
        """Return whether all of an owner's facts are still on their way, as after its start."""
        interval_s = self._context.settings.probe_interval_s
        is_recent = now < gap.changed_at + interval_s and now - gap.opened_at < ARRIVAL_MAX_INTERVALS * interval_s
        state = coverage(self._context.membership.facts, owner.record)
        return is_recent and state in (Coverage.REPUBLISHING, Coverage.UNVERIFIED)

    def _can_ask(self, now: float, owner: Member) -> bool:
        is_syncing = self._context.peers.first_sync is not FirstSync.DONE or self._is_loading(now)
        return bool(owner.record.capabilities & RELAYS_FACTS) and not is_syncing

    # --- requests -------------------------------------------------------------------------------

    def handle_sync_failed(self, now: float, peer: MemberId) -> None:
        """Ask that peer, and a sample of the members whose facts are known to be incomplete."""
        context = self._context
        membership = context.membership
        if (
            context.standing.has_left
            or membership.facts.is_full
            or not membership.is_live(peer)
            or not self._rounds.take(now)
        ):
            return
        others = (one for one in membership if one.is_live and one.id != context.own_id)
        capable = (one for one in others if one.record.capabilities & RELAYS_FACTS)
        owners = [one for one in capable if one.id == peer or self._is_wanted(one)]
        for owner in context.rng.sample(owners, min(OWNERS_MAX, len(owners))):
            self._request(now, owner)

    def _is_wanted(self, owner: Member) -> bool:
        state = coverage(self._context.membership.facts, owner.record)
        return state.is_stale or state is Coverage.GAP or self._context.peers.is_doubted(owner.id)

    def _request(self, now: float, owner: Member) -> None:
        facts = self._context.membership.facts
        if not facts.is_full:
            self._tunnels.send(now, owner.id, (FactRequest(facts.digest(owner.id).verified_version),))
        # A process can delete what the one before it published only once it hears of it.
        leftovers = _leftovers(owner, facts.copy_of(owner.id))
        if leftovers:
            self._tree.send_directly(now, owner.record, leftovers[:LEFTOVERS_MAX])

    def handle_request(self, now: float, sender: MemberId, request: FactRequest) -> None:
        """Send a member this node's newer facts in the order of their publication, and then the watermark."""
        context = self._context
        member = context.membership.get(sender)
        if member is None or not context.is_capable(sender, RELAYS_FACTS) or self._responses.available(now) <= 0:
            return
        own = dict(context.membership.facts.of(context.own_id))
        watermark = own.pop(WATERMARK_KEY, None)
        facts = sorted((fact for fact in own.values() if fact.version > request.after), key=attrgetter("version"))
        self._responses.spend(now, 1 + len(own) // SCANNED_PER_TOKEN + len(facts))
        self._tree.send_directly(now, member.record, facts if watermark is None else [*facts, watermark])


def _leftovers(owner: Member, facts: Iterable[Fact]) -> list[Fact]:
    """Return the values among an owner's facts that an earlier process published."""
    return [fact for fact in facts if fact.value and fact.version <= owner.record.begun]
