"""What every agent tells the alert rules about its view of the cluster, so that they need not count members."""

from bisect import bisect_right
from collections.abc import Sequence
from functools import partial
from typing import Final

import msgspec

from shoal.api.facade.excuses import excuse_of
from shoal.api.facade.metric_types import LargeGauge, Metric, gauge
from shoal.node.node import Node
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.catalog.check import NODE_MAINTENANCE_ID
from shoal.protocol.catalog.dns import METRICS_ID
from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId

LIVE_PEERS_MAX: Final = 8
"""Each agent names the next ones in the order of IDs, so together they name all without a series per pair."""
HASH_SIZE: Final = 6
"""Bytes, which a float holds exactly."""


class ViewSummary(msgspec.Struct, frozen=True):
    """The part of the metrics that changes only with the members and their services."""

    oldest: MemberId
    permanent_count: int
    failed: list[Member]
    live_peers: list[str]


def summarize_view(node: Node) -> Steps[ViewSummary]:
    """Read every member."""
    membership = node.membership
    oldest = membership.own_id
    permanent_count = 0
    failed = []
    offering = {}
    for member, status in node.member_list.statuses():
        if status in (Status.ALIVE, Status.SUSPECT):
            oldest = min(oldest, member.id)
            is_peer = member.id != membership.own_id
            permanent_count += is_peer and not member.record.is_ephemeral
            if is_peer and METRICS_ID in node.catalog.of(member.id).services:
                offering[member.id] = membership.shown_name(member)
        elif status is Status.FAILED:
            failed.append(member)
        yield
    live_peers = [offering[id] for id in _successors(sorted(offering), membership.own_id)]
    return ViewSummary(oldest, permanent_count, failed, live_peers)


def measure_view(node: Node, summary: ViewSummary) -> Steps[tuple[Metric | LargeGauge, ...]]:
    """Collect the metrics."""
    # The excuse of maintenance expires, so it is not part of the summary.
    excused = yield from gather(summary.failed, partial(excuse_of, node))
    return (
        gauge("shoal_members_excused", "Failed members that are ephemeral or in maintenance.", len(excused)),
        gauge("shoal_permanent_peers", "Other live members that are not ephemeral.", summary.permanent_count),
        gauge(
            "shoal_oldest_member_hash",
            "A number that identifies the oldest live member. It differs between the sides of a partition.",
            int.from_bytes(summary.oldest[-HASH_SIZE:], "big"),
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
            ((name, 1) for name in summary.live_peers),
        ),
    )


def _successors(ids: Sequence[MemberId], own_id: MemberId) -> list[MemberId]:
    start = bisect_right(ids, own_id)
    return [*ids[start:], *ids[:start]][:LIVE_PEERS_MAX]
