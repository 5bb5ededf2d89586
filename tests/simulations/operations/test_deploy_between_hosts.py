"""Services that move to another host are never empty, because a registration waits no longer than a deletion."""

from collections import defaultdict

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.simulations.histories import bounds
from shoal.simulations.histories.deploys import REGISTRATIONS
from shoal.simulations.operations import simulate

SERVICES = [f"moved-{number}" for number in range(14)]


async def register(machine):
    for service in SERVICES:
        assert (await machine.http(REGISTRATIONS, "PUT", {"name": service, "port": 80})).status == 200


async def deregister(machine):
    for service in reversed(SERVICES):  # the last registration has the smallest lead
        assert (await machine.http(f"{REGISTRATIONS}/{service}", "DELETE")).status == 200


@pytest.mark.slow
@pytest.mark.parametrize(("nodes", "pause_s"), [(3, 0.1), (12, 0.1), (3, 0.005)])
def test_services_that_move_between_hosts_are_never_empty(nodes, pause_s):
    answers = defaultdict(list)

    async def watch(machine, service):
        with running_on(machine.host):
            async for instances in machine.node.watch_service(service, passing=True):
                answers[machine.name, service].append({instance.host for instance in instances})

    async def script(cluster):
        first, second, third = cluster.machines[:3]
        await register(first)
        await trio.sleep(bounds.SPREAD)
        async with trio.open_nursery() as watchers:
            for machine in cluster.machines:
                for service in SERVICES:
                    watchers.start_soon(watch, machine, service)
            for old, new in ((first, second), (second, third), (third, first)):
                await register(new)
                await trio.sleep(pause_s)
                await deregister(old)
                await trio.sleep(bounds.DELIVERY)
                assert all(hosts[-1] == {new.address} for hosts in answers.values())
            watchers.cancel_scope.cancel()

    simulate(script, nodes)
    assert len(answers) == nodes * len(SERVICES)
    emptied = [watcher for watcher, hosts in answers.items() if not all(hosts)]
    assert not emptied
