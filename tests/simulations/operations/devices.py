"""Servers and dial-only devices, with a record of every verdict that any of them reaches."""

from functools import partial
from random import Random

import trio

from shoal.node.transport.driver import MembersChanged
from shoal.protocol.status import Status
from shoal.simulations.operations import simulate

SETTLE_INTERVALS = 8


class Site:
    """`verdicts` has the time at which each machine first listed each member as failed, by both names."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.servers = []
        self.devices = []
        self.verdicts = {}

    async def add(self, private_address=None, **settings):
        machine = self.cluster.create(**settings)
        if private_address:
            machine.renumber(private_address)
        machine.on_start.append(partial(self._record_verdicts, machine))
        await machine.start(self.servers)
        (self.devices if machine.is_behind_nat else self.servers).append(machine)
        return machine

    def _record_verdicts(self, machine):
        node = machine.node

        def record(_):
            for member in node.membership if machine.runs(node) else ():
                if member.status is Status.FAILED:
                    self.verdicts.setdefault((machine.name, member.record.name), trio.current_time())

        node.driver.subscribe(record, MembersChanged)

    @property
    def failed(self):
        """The names of the members that anyone has ever listed as failed."""
        return {name for _, name in self.verdicts}

    def gateways_of(self, device):
        ids = device.node.uplinks.gateways
        return [server for id in ids for server in self.servers if server.is_running and server.node.local.id == id]

    async def pass_intervals(self, count):
        await trio.sleep(count * self.cluster.running[0].node.engine.context.settings.probe_interval_s)

    async def expect_recovery(self, timeout_intervals=20):
        """Wait until the running members list each other, and every running device can be dialed."""
        interval_s = self.cluster.running[0].node.engine.context.settings.probe_interval_s
        await self.cluster.converge(timeout_intervals * interval_s)
        await self.pass_intervals(SETTLE_INTERVALS)
        servers = [server for server in self.servers if server.is_running]
        for device in self.devices:
            if device.is_running:
                assert len(self.gateways_of(device)) == min(2, len(servers))
                for server in servers:
                    await expect_message(server, device, bytes(5_000))


async def expect_message(sender, receiver, payload):
    await sender.node.send(receiver.node.local.name, payload)
    with trio.fail_after(1):
        assert (await anext(receiver.node.messages())).payload == payload


def run(script, seed=1, *, servers=3, devices=2, **options):
    """Run a script on a settled site, at a phase of the probe interval that the seed chooses.

    All devices have the same private address, and the run fails if anyone sends to it.
    """

    async def main(cluster):
        site = Site(cluster)
        for _ in range(servers):
            await site.add()
        for _ in range(devices):
            await site.add(dial_only=True)
        await cluster.converge()
        await site.pass_intervals(SETTLE_INTERVALS + Random(seed).random())
        result = await script(site)
        assert not cluster.strays, cluster.strays
        return result

    return simulate(main, seed=seed, **options)
