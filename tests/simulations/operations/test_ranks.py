"""The names r1, r2, ... follow the product's relay ring, or aimed faults would miss."""

import pytest

from shoal.protocol.swim.relay.ring import position_of
from shoal.protocol.ulid import format_ulid
from shoal.simulations.histories.ranks import rank
from shoal.simulations.histories.truth import Member
from shoal.simulations.operations import simulated


@pytest.mark.slow
@simulated(nodes=5)
async def test_ranks_follow_the_ring(cluster):
    records = {machine.name: machine.node.engine.local.record for machine in cluster.machines}
    members = [Member(name, "", "dc1", format_ulid(record.id)) for name, record in records.items()]
    assert list(rank(members).values()) == sorted(records, key=lambda name: position_of(records[name]))
