"""Runs an outage on simulated nodes, and records their scrapes."""

import re
from pathlib import Path
from unittest.mock import patch

import trio

from shoal.agent.offering import offer_metrics
from shoal.protocol.address import Address
from shoal.protocol.wire.statement import CAPABILITIES, EXPORTS_CATALOG
from shoal.simulations.operations import Cluster, simulate
from tests.shoal.monitoring.outages import Outage
from tests.shoal.monitoring.scraper import Scraper
from tests.shoal.monitoring.site import Site

WARM_UP_S = 120
"""From the start of the recording to `Site.begin`."""
SLACK_S = {15: 0, 60: 120}
"""The scrape intervals, and how much later an alert may come with each."""


class SimulatedSite(Site):
    def __init__(self, cluster: Cluster, scrapers: list[Scraper], nursery: trio.Nursery) -> None:
        self._cluster = cluster
        self._scrapers = scrapers
        self._started_at = trio.current_time()
        self._scraping = trio.CancelScope()
        nursery.start_soon(self._scrape)

    async def _scrape(self):
        with self._scraping:
            async with trio.open_nursery() as nursery:
                for scraper in self._scrapers:
                    nursery.start_soon(scraper.run)

    async def begin(self):
        await trio.sleep_until(self._started_at + WARM_UP_S + 1)

    async def until_scrape(self, host, ahead_s):
        slowest = self._scrapers[-1]  # its scrapes coincide with those of the others
        due_at = self._started_at + slowest.offset_s(host) - ahead_s
        await trio.sleep((due_at - trio.current_time()) % slowest.interval_s)

    async def call(self, host, method, path, body=None):
        reply = await self._cluster[host].http(path, method, body)
        assert reply.status == 200, reply.body

    async def kill(self, *hosts):
        for host in hosts:
            await self._cluster[host].lose()

    async def leave(self, host):
        await self._cluster[host].leave()

    async def restart(self, host, down_s):
        await self._cluster[host].stop()
        await trio.sleep(down_s)
        await self._cluster[host].start()

    async def crash_embedded_app(self, service):
        app = self._cluster.create()
        app.services = [service]
        await app.start(join=self._cluster.running)
        await trio.sleep(5)
        await app.node.leave(on_error=True)
        await app.lose()

    async def restart_prometheus_with_revoked_token(self):
        self._scraping.cancel()

    async def add_agent(self, **settings):
        await add_agent(self._cluster, **settings)

    async def add_program(self, service, **settings):
        program = self._cluster.create(**settings)
        program.services = [service]
        with patch("shoal.node.startup.CAPABILITIES", CAPABILITIES):
            await program.start(join=self._cluster.running)

    async def expect(self, name, **body):
        await self.call("n1", "PUT", f"/v1/cluster/expectations/{name}", body)

    def split(self, *side):
        self._cluster.links.split(*side)

    def discover_by_name(self):
        """Replace the pinned addresses with a name that always leads to a running agent. Call this first."""
        for scraper in self._scrapers:
            scraper.sources = {"name": lambda: self._cluster.running[0]}


async def add_agent(cluster, address_of="", **settings):
    machine = cluster.create(offer_metrics=True, **settings)
    machine.services = []
    if address_of:
        machine.renumber(cluster[address_of].address)
    await machine.start(join=cluster.running)
    await offer_metrics(machine.node.facade, machine.node.config, Address(machine.address, 4646), None)


def record(outage: Outage, rule_files: list[Path]) -> dict[int, list[dict[str, str]]]:
    """Return the input series that some rules read, as in a promtool test, for each scrape interval."""
    metrics = {"up", *(name for file in rule_files for name in re.findall(r"shoal_\w+", file.read_text()))}

    async def script(cluster):
        for datacenter in outage.datacenters:
            await add_agent(cluster, datacenter=datacenter)
        await cluster.converge()

        scrapers = [Scraper(cluster.machines, interval_s, metrics) for interval_s in SLACK_S]
        with trio.move_on_after(WARM_UP_S + outage.duration_s + max(SLACK_S.values())):
            async with trio.open_nursery() as nursery:
                await outage.script(SimulatedSite(cluster, scrapers, nursery))
                await trio.sleep_forever()
        return {scraper.interval_s: scraper.input_series() for scraper in scrapers}

    # Only agents announce this capability, and a simulated node is an embedded one.
    with patch("shoal.node.startup.CAPABILITIES", CAPABILITIES | EXPORTS_CATALOG):
        return simulate(script)
