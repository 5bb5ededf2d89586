"""When a restarted node is ready."""

import pytest
import trio

from shoal.simulations.operations import simulated


@pytest.mark.slow
@simulated()
async def test_node_is_ready_at_once_in_a_quick_rolling_restart(cluster):
    for _ in range(4):
        machine = cluster.create()
        machine.services = []
        await machine.start(cluster.running)
    await cluster.converge()
    for machine in cluster.machines:
        await machine.restart()
        await cluster.until(lambda machine=machine: list(machine.statuses().values()) == ["alive"] * 4)
        assert await machine.is_ready()
        await trio.sleep(1)
