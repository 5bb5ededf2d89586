"""Failover finds the nearest datacenter from the round trips that real nodes measure."""

from functools import partial
from random import Random

import pytest
import trio

from shoal.protocol.catalog.service import Service
from shoal.simulations.operations import simulated
from shoal.simulations.operations.sockets import UdpSocket

POSITIONS_S = {"home": 0.0, "far": 0.045, "near": -0.015}
"""Their differences are the one-way delays. By name, `far` would come first."""


@pytest.mark.slow
@simulated()
async def test_the_choice_settles_on_the_nearest_despite_jitter(cluster, monkeypatch):
    rng = Random(1)
    positions_s = {}

    def sendto(socket, datagram, to):
        if target := socket._network.route(socket._interface, to[0], "udp"):
            delay_s = 0.0005 + abs(positions_s[socket._interface.name] - positions_s[target.name])
            arrive = partial(socket._arrive, target, to[1], datagram)
            socket._network.call_later(delay_s * rng.uniform(0.7, 1.3), arrive)

    for datacenter in 2 * list(POSITIONS_S):
        machine = await cluster.add(datacenter=datacenter)
        positions_s[machine.name] = POSITIONS_S[datacenter]
        if datacenter != "home":
            await machine.node.services.register_service(Service("store", "store"))
    monkeypatch.setattr(UdpSocket, "sendto", sendto)
    await cluster.converge()
    chosen = []
    for _ in range(24):
        await trio.sleep(10)
        result = (await cluster.machines[0].consul("/v1/query/store/execute")).json()
        chosen.append(result["Datacenter"])
    assert set(chosen[12:]) == {"near"}
