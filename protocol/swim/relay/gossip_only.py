"""Members without the capability for the tree are leaves. They get facts as ordinary gossip, and send no acks."""

from collections import deque

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import PACKET_OVERHEAD, Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.relay.parcels import Parcel, pop_load, to_parcels
from shoal.protocol.ulid import MemberId

CLAIM_OVERHEAD = 3
DATAGRAMS_MAX = 8
"""Datagrams sent at once, since there is no flow control."""


def send_as_gossip(context: Context, gossip: Gossiper, now: float, peer: MemberId, parcels: list[Parcel]) -> None:
    """Send facts until one is too large for a datagram, and ask for a sync to deliver the rest."""
    capacity = gossip.room(peer, False) - PACKET_OVERHEAD
    facts = dict.fromkeys(parcel.fact for parcel in parcels if parcel.fact.owner != peer)
    queue = deque(to_parcels(facts, whole_size_max=capacity - CLAIM_OVERHEAD))
    if not queue or context.standing.has_left or peer == context.own_id:
        return
    for _ in range(DATAGRAMS_MAX if gossip.is_proven(peer) else 0):
        load = pop_load(context, now, queue, capacity)
        if load.pieces:
            break
        gossip.send(now, peer, (), load.claims, piggyback=False)
        if not queue:
            return
    context.publish(now, MemberEvent.LACKS_FACTS, peer)
