"""What every agent tells the alert rules about its view of the cluster, so that they need not count members."""

from bisect import bisect_right
from collections.abc import Sequence
from typing import Final

from shoal.api.facade.excuses import excuse_of
from shoal.api.facade.metric_types import LargeGauge, Metric, gauge
from shoal.node.node import Node
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.check import NODE_MAINTENANCE_ID
from shoal.protocol.catalog.dns import METRICS_ID
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId

LIVE_PEERS_MAX: Final = 8
"""Each agent names the next ones in the order of IDs, so together they name all without a series per pair."""
HASH_SIZE: Final = 6
"""Bytes, which a float holds exactly."""


def measure_view(node: Node) -> Steps[tuple[Metric | LargeGauge, ...]]:
    """Collect the metrics."""
    membership = node.membership
    oldest = membership.own_id
    excused_count = 0
    permanent_count = 0
    offering = {}
    for member, status in node.member_list.statuses():
        if status in (Status.ALIVE, Status.SUSPECT):
            oldest = min(oldest, member.id)
            is_peer = member.id != membership.own_id
            permanent_count += is_peer and not member.record.is_ephemeral
            if is_peer and METRICS_ID in node.catalog.of(member.id).services:
                offering[member.id] = membership.shown_name(member)
        elif status is Status.FAILED and excuse_of(node, member):
            excused_count += 1
        yield
    return (
        gauge("shoal_members_excused", "Failed members that are ephemeral or in maintenance.", excused_count),
        gauge("shoal_permanent_peers", "Other live members that are not ephemeral.", permanent_count),
        gauge(
            "shoal_oldest_member_hash",
            "A number that identifies the oldest live member. It differs between the sides of a partition.",
            int.from_bytes(oldest[-HASH_SIZE:], "big"),
        ),
        gauge(
            "shoal_in_maintenance",
            "1 if this node is in maintenance, otherwise 0.",
            node.services.check(NODE_MAINTENANCE_ID) is not None,
        ),
        LargeGauge(
            "shoal_live_peer",
            f"1 for each of up to {LIVE_PEERS_MAX} other live agents that offer their metrics, by member.",
            ("member",),
            ((offering[id], 1) for id in _successors(sorted(offering), membership.own_id)),
        ),
    )


def _successors(ids: Sequence[MemberId], own_id: MemberId) -> list[MemberId]:
    start = bisect_right(ids, own_id)
    return [*ids[start:], *ids[:start]][:LIVE_PEERS_MAX]
