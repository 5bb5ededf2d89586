"""Reads and readiness while a starting node loads the catalog."""

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.node.transport.connection import StreamConnection
from shoal.protocol.catalog.read_policy import NOT_SYNCED, Api, Result
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

INSTANCES = 300
LAST = f"s{INSTANCES - 1}"


class SlowStreams:
    """Limits the speed of every stream, so that a load takes several seconds."""

    def __init__(self, monkeypatch, bytes_per_s):
        self.is_stalled = False
        send = StreamConnection._send

        async def send_slowly(connection, frame, timeout_s):
            await trio.sleep(len(frame) / bytes_per_s)
            while self.is_stalled:
                await trio.sleep(1)
            await send(connection, frame, timeout_s)

        monkeypatch.setattr(StreamConnection, "_send", send_slowly)


async def fill_catalog(cluster):
    owner = cluster["n1"]
    with running_on(owner.host):
        for number in range(INSTANCES):
            await owner.node.register(f"s{number}", 80, meta={"padding": "x" * 400})
    await cluster.until(lambda: all(machine.node.catalog.shown_ids(LAST) for machine in cluster.machines))


async def read_everywhere(machine):
    """Look up a service through each front end at once, and return the outcomes."""
    outcomes = {}

    async def dig():
        outcomes["dns"] = (await machine.dig(f"{LAST}.service.consul")).rcode

    async def get(name, request, target):
        outcomes[name] = (await request(target)).status

    async with trio.open_nursery() as nursery:
        nursery.start_soon(dig)
        nursery.start_soon(get, "consul", machine.consul, f"/v1/health/service/{LAST}")
        nursery.start_soon(get, "nomad", machine.http, f"/v1/service/{LAST}")
        nursery.start_soon(get, "native", machine.http, f"/v1/cluster/services/{LAST}")
    return outcomes


@pytest.mark.parametrize("delay_s", [0, 3.5])
@simulated(nodes=2)
async def test_reads_wait_for_a_load_that_makes_progress(cluster, monkeypatch, delay_s):
    await fill_catalog(cluster)
    SlowStreams(monkeypatch, 30_000)
    machine = cluster["n2"]
    await machine.restart()
    await trio.sleep(delay_s)
    assert not machine.node.completeness.is_readable
    assert (await machine.dig("outside.test")).rcode == "REFUSED"
    assert await read_everywhere(machine) == {"dns": "NOERROR", "consul": 200, "nomad": 200, "native": 200}


@simulated(nodes=2)
async def test_reads_fail_when_the_load_stalls(cluster, monkeypatch):
    await fill_catalog(cluster)
    streams = SlowStreams(monkeypatch, 30_000)
    machine = cluster["n2"]
    await machine.restart()
    await cluster.until(lambda: len(machine.node.membership.facts) > 20)
    streams.is_stalled = True
    failures = {"dns": "SERVFAIL", "consul": 500, "nomad": 500, "native": 503}
    assert await read_everywhere(machine) == failures
    assert machine.node.completeness.decide(Api.NATIVE, Result.ORDINARY).error == NOT_SYNCED
    with trio.fail_after(0.5):  # on the simulated clock: later reads are not held
        assert await read_everywhere(machine) == failures


@simulated(nodes=3)
async def test_nodes_that_restart_together_do_not_hold_reads_for_a_dead_peer(cluster):
    """Their syncs with each other must not renew the wait."""
    await fill_catalog(cluster)
    await cluster["n1"].lose()
    restarted = [cluster["n2"], cluster["n3"]]
    async with trio.open_nursery() as nursery:
        for machine in restarted:
            nursery.start_soon(machine.restart)
    await cluster.until(lambda: all(machine.node.completeness.is_readable for machine in restarted), 10)


@simulated(nodes=3)
async def test_nodes_that_restart_together_are_ready_only_once_they_serve_the_catalog(cluster, monkeypatch):
    await fill_catalog(cluster)
    SlowStreams(monkeypatch, 30_000)
    unready = [cluster["n2"], cluster["n3"]]
    async with trio.open_nursery() as nursery:
        for machine in unready:
            nursery.start_soon(machine.restart)
    with trio.fail_after(60):
        while unready:
            for machine in [one for one in unready if await one.is_ready()]:
                assert machine.node.completeness.is_readable
                assert all(machine.node.catalog.shown_ids(f"s{number}") for number in range(INSTANCES))
                assert (await machine.dig(f"{LAST}.service.consul")).rcode == "NOERROR"
                unready.remove(machine)
            await trio.sleep(0.1)
