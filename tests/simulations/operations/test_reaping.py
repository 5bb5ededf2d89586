"""All nodes remove a failed member at the same time."""

import pytest
import trio

from shoal.simulations.operations import simulated


@pytest.mark.slow
@simulated(nodes=4, reap_after=120)
async def test_node_that_was_cut_off_earlier_reaps_with_the_others(cluster):
    n1, _, n3, n4 = cluster.machines
    cluster.links.unplug("n4")
    await cluster.until(lambda: n4.statuses()["n3"] == "failed")
    await n3.stop()
    stopped_at = trio.current_time()
    await cluster.until(lambda: n1.statuses()["n3"] == "failed")
    cluster.links.heal()
    await trio.sleep_until(stopped_at + 119)
    assert n1.statuses()["n3"] == n4.statuses()["n3"] == "failed"
    await cluster.until(lambda: "n3" not in n1.statuses(), 15)
    await cluster.until(lambda: "n3" not in n4.statuses(), 2)
