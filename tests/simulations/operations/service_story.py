"""Takes services through every kind of state, and samples what one agent, the viewer, reports at the time."""

from typing import NamedTuple

import trio

from tests.simulations.operations import external_steps
from tests.simulations.operations.fleet import VERDICT_S, add_ephemeral

SPREAD_S = 4


class Sample(NamedTuple):
    at: float
    """The Unix time."""
    states: dict[str, str]
    """By service. All are in one datacenter."""


async def add_host(cluster, **settings):
    """Start a machine without the simulator's usual services."""
    machine = cluster.create(**settings)
    machine.services = []
    await machine.start(cluster.running)
    await cluster.converge()
    return machine


async def live_states(machine):
    """Return the states that the Services tab would show now, in the journal's terms."""
    answer = (await machine.http("/v1/cluster/services")).json()
    states = {}
    for one in answer["services"]:
        states[one["name"]] = "in-maintenance" if one["maintenance"] == one["instances"] else "passing"
    states |= {one["name"]: one["state"] for one in answer["problems"]}
    return {name: state for name, state in states.items() if name in ("pg", "pay", "web", "job", "db")}


async def set_check(machine, service_id, status):
    assert (await machine.consul(f"/v1/agent/check/{status}/service:{service_id}", "PUT")).status == 200


async def register_checked(machine, name, **fields):
    body = {"Name": name, "Check": {"TTL": "1h", "Status": "passing"}, **fields}
    assert (await machine.consul("/v1/agent/service/register", "PUT", body)).status == 200


async def run_story(cluster):
    """Return the viewer and its samples. At the end, every service has recovered or been removed."""
    viewer, n2, n3, n4 = [await add_host(cluster) for _ in range(4)]
    samples = []
    expected = {}

    async def sample(wait_s=SPREAD_S, **changes):
        await trio.sleep(wait_s)
        expected.update(changes)
        states = await live_states(viewer)
        assert states == {name: state for name, state in expected.items() if state}
        samples.append(Sample(viewer.host.wall_time(), states))
        await trio.sleep(1)

    async def set_maintenance(machine, enabled):
        assert (await machine.http("/v1/cluster/maintenance", "PUT", {"enabled": enabled})).status == 200

    # Required tags: a passing replica does not make up for the primary.
    await n2.node.register("pg", id="pg", tags=["primary"], required_tags=["primary"], checks=[{"ttl": "1h"}])
    await set_check(n2, "pg", "pass")
    await n3.node.register("pg", tags=["replica"], required_tags=["primary"])
    await sample(pg="passing")
    await set_check(n2, "pg", "fail")
    await sample(11, pg="down")
    await set_check(n2, "pg", "pass")
    await sample(pg="passing")
    await n3.node.deregister("pg")
    await n2.node.deregister("pg")
    await sample(pg=None)

    # Maintenance takes a service down only if it is expected.
    await n2.node.register("pay")
    await set_maintenance(n2, True)
    await sample(pay="in-maintenance")
    assert (await viewer.http("/v1/cluster/expectations/pay", "PUT", {})).status == 200
    await sample(pay="down")
    await set_maintenance(n2, False)
    await sample(pay="passing")
    await n2.node.deregister("pay")
    await sample(pay="down")
    await n2.node.register("pay")
    await sample(pay="passing")

    # An ephemeral host takes its service with it, until another host offers it.
    worker = await add_ephemeral(cluster, "job")
    await sample(job="passing")
    await worker.lose()
    await sample(VERDICT_S, job="down")
    await n3.node.register("job")
    await sample(job="passing")

    # An external node.
    for status, state in (("passing", "passing"), ("critical", "down")):
        await external_steps.register(n2, Check={"CheckID": "ping", "Name": "ping", "Status": status})
        await sample(db=state)
    await external_steps.deregister(n2)
    await sample(db=None)

    # A dead host, which the viewer still knows to be dead after its own restart.
    await n4.node.register("web")
    await n4.node.register("job")
    await sample(web="passing")
    await n4.lose()
    await sample(VERDICT_S, web="down", job="degraded")
    await viewer.stop()
    await n2.node.deregister("pay")
    assert (await n2.http("/v1/cluster/expectations/pay", "DELETE")).status == 200
    await trio.sleep(20)
    await viewer.start()
    await sample(15, pay=None)
    await n4.start()
    await sample(10, web="passing", job="passing")
    await n4.leave()
    await sample(web=None)
    return viewer, samples
