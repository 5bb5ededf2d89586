"""A round-trip time describes a member that responds."""

import pytest
import trio

from shoal.simulations.operations import simulated


@pytest.mark.slow
@simulated(nodes=4)
async def test_only_live_members_are_listed_with_a_round_trip_time(cluster):
    n1, _, n3, n4 = cluster.machines
    await trio.sleep(10)
    await n3.crash()
    await n4.leave()
    await cluster.until(lambda: n1.statuses()["n3"] == "failed")
    assert [one["name"] for one in (await n1.members())["members"] if one["rtt_s"] is not None] == ["n2"]
