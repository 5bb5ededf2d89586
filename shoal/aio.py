"""Embed a cluster member in an asyncio program. The node runs in a background thread.

async with shoal.aio.Cluster(config) as cluster:
    async for change in cluster.watch():
        print(change)
"""

from shoal.node.embedding.aio import Changes, Cluster
from shoal.node.embedding.change import Lost, MemberChange
from shoal.node.embedding.cluster import Instance
from shoal.node.embedding.member import Member
from shoal.node.events.event import CheckChange, ServiceChange

__all__ = ["Changes", "CheckChange", "Cluster", "Instance", "Lost", "Member", "MemberChange", "ServiceChange"]
