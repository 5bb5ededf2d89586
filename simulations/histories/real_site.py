"""Lets a history run on real agents in network namespaces. Needs root, ip and nft.

The oracle is the same as in the simulation, without embedding and watchers. A real node keeps changing while it is
being read, so a view counts only once two reads in a row agree.
"""

import json
import shutil
import signal
import socket
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from functools import partial
from http.client import HTTPConnection
from itertools import count, permutations
from pathlib import Path
from typing import Any

import trio

from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.simulations.histories.history import (
    BYSTANDER_OPERATIONS,
    EPISODE_OPERATIONS,
    NODES_MAX,
    SHARED_SEED_COUNT,
    SITE_OPERATIONS,
    TURNOVER_OPERATIONS,
    History,
    Operation,
)
from shoal.simulations.histories.runner import Runner
from shoal.simulations.histories.view import View, look_up, read_view
from shoal.simulations.operations.front_ends import DnsReply, HttpReply, decode_reply, encode_question
from shoal.simulations.operations.links import TRANSPORTS, Links
from shoal.simulations.operations.machine import SERVICE_PORT, SHARED_SERVICE, Seed, own_service
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside

LOOPBACK = "127.0.0.1"
"""Each agent is queried from inside its own namespace."""
HTTP_PORT, CONSUL_PORT, DNS_PORT = 4646, 8500, 8600
TIMEOUT_S = 30.0
DNS_SIZE_MAX = 512
READS_MAX = 20


def run_on_agents(history: History, directory: Path) -> Runner:
    """Run a history in real time, and return the finished run. Raises `ValueError` if it needs the simulation."""
    simulated = (Operation.SIDECAR, *EPISODE_OPERATIONS, *SITE_OPERATIONS, *TURNOVER_OPERATIONS, *BYSTANDER_OPERATIONS)
    options_in_use = (history.is_skewed, history.catalog_limit, history.in_dc2, history.ephemeral)
    survivor_options = (history.has_balancers, history.without_services)
    has_simulated_option = any(options_in_use) or any(survivor_options) or history.checks_alarms
    if has_simulated_option or any(step.operation in simulated for step in history.steps):
        words = ("skewed", "catalog-limit", "dc2", "ephemeral", "bystander", "drill", "balancers", "no-services")
        raise ValueError(f"these exist only in the simulation: {', '.join((*words, *simulated))}")

    async def main(site: RealSite) -> Runner:
        runner = Runner(history, site)
        await runner.run()
        return runner

    options = ["--profile", history.profile]
    for name, seconds in history.settings.items():
        options += [f"--{name.replace('_', '-')}", f"{seconds:g}s"]
    added_count = sum(step.operation is Operation.ADD for step in history.steps)
    listeners = ("--consul-http", f"{LOOPBACK}:{CONSUL_PORT}", "--dns", f"{LOOPBACK}:{DNS_PORT}")
    with ExitStack() as stack:
        network = NamespaceNetwork(max(history.nodes + added_count, SHARED_SEED_COUNT))
        stack.callback(network.take_down)
        cluster = Cluster(directory, (*options, *listeners))
        stack.callback(cluster.take_down)
        return trio.run(main, RealSite(network, cluster))


class RealSite:
    """A `Site` with one namespace for each machine."""

    def __init__(self, network: NamespaceNetwork, cluster: Cluster) -> None:
        self.links = Links()
        self.network = network
        self.cluster = cluster
        self.spare_addresses = count(NODES_MAX + 1)
        self._machines: dict[str, RealMachine] = {}
        self._rules: set[tuple[int, int, str]] = set()

    def create(self) -> RealMachine:
        machine = RealMachine(self, len(self._machines) + 1)
        self._machines[machine.name] = machine
        return machine

    def apply_links(self) -> None:
        rules: set[tuple[int, int, str]] = {
            (one.number, other.address_number, transport)
            for one, other in permutations(self._machines.values(), 2)
            for transport in TRANSPORTS
            if one.is_off or (one.number > other.number and not self.links.passes(one.name, other.name, transport))
        }
        if not rules >= self._rules:
            self.network.heal()
            self._rules = set()
        for number, address_number, protocol in rules - self._rules:
            self.network.cut([number], [address_number], protocol)
        self._rules = rules

    async def observe(self, names: Sequence[str], services: Sequence[str], *, is_thorough: bool) -> dict[str, View]:
        del is_thorough
        return {name: await self._machines[name].read(services) for name in names if self._machines[name].is_running}


class RealMachine:
    """An agent and its namespace, as an `Operable` and a `Reader`."""

    def __init__(self, site: RealSite, number: int) -> None:
        self.name = f"n{number}"
        self.number = self.address_number = number
        self.is_off = True
        self._site = site
        self._view: View | None = None
        config_dir = site.cluster.directory / f"{self.name}-config"
        config_dir.mkdir()
        services = [{"name": name, "port": SERVICE_PORT} for name in (SHARED_SERVICE, own_service(self.name))]
        (config_dir / "services.json").write_text(json.dumps({"services": services}))
        self._agent = agent = site.cluster.make(self.name, "--config-dir", str(config_dir))
        agent.bind, agent.http_bind = f"0.0.0.0:{DEFAULT_GOSSIP_PORT}", f"{LOOPBACK}:{HTTP_PORT}"
        agent.run_in = agent.ask_from = partial(inside, site.network.hosts[number - 1])
        site.network.lease(number, self.address)

    @property
    def address(self) -> str:
        return address_of(self.address_number)

    @property
    def is_running(self) -> bool:
        return not self._agent.ended

    async def start(self, join: Iterable[Seed]) -> None:
        self.is_off = False
        self._site.apply_links()
        self._agent.spawn(join=[seed.address for seed in join])
        await trio.to_thread.run_sync(self._agent.wait_listening)

    async def stop(self) -> None:
        await self._end(signal.SIGTERM)

    async def leave(self) -> None:
        await self._end(signal.SIGINT)

    async def crash(self) -> None:
        await self._end(signal.SIGKILL)

    async def lose(self) -> None:
        self.is_off = True
        self._site.apply_links()
        await self.crash()

    async def _end(self, number: signal.Signals) -> None:
        self._agent.send_signal(number)
        await trio.to_thread.run_sync(self._agent.wait_end)

    async def pause(self) -> None:
        self._agent.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._agent.send_signal(signal.SIGCONT)

    def wipe(self) -> None:
        shutil.rmtree(self._agent.data_dir)

    def renumber(self) -> None:
        self.address_number = next(self._site.spare_addresses)
        self._site.network.lease(self.number, self.address)

    def add_sidecar(self) -> None:
        raise NotImplementedError("only simulated machines can have a sidecar")

    async def read(self, services: Sequence[str]) -> View:
        """Read the view until it is the same as the one before."""
        for _ in range(READS_MAX):
            view = await read_view(self, {service: await look_up(self, service) for service in services})
            if view == self._view:
                return view
            self._view = view
        raise ExpectationFailed(f"the view of {self.name} changed in each of {READS_MAX} reads")

    async def status(self) -> Any:
        return (await self.http("/v1/cluster/status")).json()

    async def force_leave(self, member: str) -> HttpReply:
        return await self.http("/v1/cluster/force-leave", "POST", {"node": member})

    async def http(self, target: str, method: str = "GET", body: object = None) -> HttpReply:
        return await trio.to_thread.run_sync(self._request, HTTP_PORT, target, method, body)

    async def consul(self, target: str) -> HttpReply:
        return await trio.to_thread.run_sync(self._request, CONSUL_PORT, target)

    async def dig(self, name: str) -> DnsReply:
        with self._agent.ask_from():
            client = trio.socket.socket(type=socket.SOCK_DGRAM)
        with client, trio.fail_after(TIMEOUT_S):
            await client.sendto(encode_question(name, "A"), (LOOPBACK, DNS_PORT))
            return decode_reply(await client.recv(DNS_SIZE_MAX))

    def _request(self, port: int, target: str, method: str = "GET", body: object = None) -> HttpReply:
        headers = {"Authorization": f"Bearer {self._agent.token}", "Content-Type": "application/json"}
        with self._agent.ask_from(), closing(HTTPConnection(LOOPBACK, port, timeout=TIMEOUT_S)) as connection:
            connection.request(method, target, json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            fields = {name.lower(): value for name, value in response.getheaders()}
            return HttpReply(response.status, fields, response.read())
