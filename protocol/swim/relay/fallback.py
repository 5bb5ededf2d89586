"""Catching up without TCP. When a sync fails, a node asks owners directly for the facts that it may have missed."""

from operator import attrgetter

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.relay.tree import FactTree
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import WATERMARK_KEY
from shoal.protocol.wire.relay import FactRequest
from shoal.protocol.wire.statement import RELAYS_FACTS

OWNERS_MAX = 16
"""Owners asked per probe interval."""
RESPONSES_BURST = 16
"""Requests that are served in a burst; after that, one per gossip interval. Each scans this node's facts."""
LEFTOVERS_MAX = 64
"""Facts of an earlier process that are returned to their owner per request."""


class Fallback:
    """Sends and serves `FactRequest`."""

    def __init__(self, context: Context, gossip: Gossiper, tree: FactTree) -> None:
        self._context = context
        self._gossip = gossip
        self._tree = tree
        self._rounds = Budget(context.settings.probe_interval_s, 1)
        self._responses = Budget(context.settings.gossip_interval_s, RESPONSES_BURST)

    def handle_sync_failed(self, now: float, peer: MemberId) -> None:
        """Ask that peer, and a sample of the members whose facts are known to be incomplete."""
        context = self._context
        membership = context.membership
        if context.silent or membership.facts.is_full or not membership.is_live(peer) or not self._rounds.take(now):
            return
        capable = (one for one in membership if one.is_live and one.record.capabilities & RELAYS_FACTS)
        owners = [one for one in capable if one.id == peer or self._is_incomplete(one)]
        for owner in context.rng.sample(owners, min(OWNERS_MAX, len(owners))):
            self._request(now, owner)

    def _is_incomplete(self, member: Member) -> bool:
        if member.id == self._context.own_id:
            return False
        facts = self._context.membership.facts
        digest = facts.digest(member.id)
        has_gap = digest.verified_version < digest.newest_version
        return has_gap or self._context.peers.is_doubted(member.id) or not facts.is_current(member.record)

    def _request(self, now: float, owner: Member) -> None:
        facts = self._context.membership.facts
        request = FactRequest(facts.digest(owner.id).verified_version)
        self._gossip.send(now, owner.id, (request,), piggyback=False)
        # A process can delete what the one before it published only once it hears of it.
        leftovers = [fact for fact in facts.of(owner.id).values() if fact.value and fact.version <= owner.record.begun]
        if leftovers:
            self._tree.send_directly(now, owner.record, leftovers[:LEFTOVERS_MAX])

    def handle_request(self, now: float, sender: MemberId, request: FactRequest) -> None:
        """Send a member this node's newer facts in the order of their publication, and then the watermark."""
        context = self._context
        member = context.membership.get(sender)
        if member is None or not context.is_capable(sender, RELAYS_FACTS) or not self._responses.take(now):
            return
        own = dict(context.membership.facts.of(context.own_id))
        watermark = own.pop(WATERMARK_KEY, None)
        facts = sorted((fact for fact in own.values() if fact.version > request.after), key=attrgetter("version"))
        self._tree.send_directly(now, member.record, facts if watermark is None else [*facts, watermark])
