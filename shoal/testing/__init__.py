"""Clusters for testing a program that embeds a node, and for trying out a deployment. No test framework is required.

`cluster` runs real nodes on loopback, and `aio_cluster` and `trio_cluster` do the same for asyncio and Trio:

    with shoal.testing.cluster(3) as nodes:
        n1, n2, n3 = nodes
        nodes.crash(n3)
        assert [member.name for member in n1.members(shoal.Status.FAILED)] == ["n3"]

`simulate` runs up to 250 nodes on a simulated clock and network, and reports the effects of each fault:

    async def script(sim):
        await sim.power_off("n3")
        await trio.sleep(30)

    print(shoal.testing.simulate(script, 20))
"""

from shoal.simulations.scripting.fault import Fault
from shoal.simulations.scripting.result import Result
from shoal.simulations.scripting.run import simulate
from shoal.simulations.scripting.simulation import Machine, Simulation
from shoal.testing.clusters import SIZE_MAX as SIZE_MAX
from shoal.testing.clusters import TIMEOUT_S as TIMEOUT_S
from shoal.testing.clusters import AsyncNodes, Nodes, aio_cluster, cluster, trio_cluster

__all__ = [
    "AsyncNodes",
    "Fault",
    "Machine",
    "Nodes",
    "Result",
    "Simulation",
    "aio_cluster",
    "cluster",
    "simulate",
    "trio_cluster",
]
