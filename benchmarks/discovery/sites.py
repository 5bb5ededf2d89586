"""Two datacenters of either product, joined by a link with real delay. Every agent has its own network namespace.

Both sites have the same layout: Consul's three servers come first, then the client's host. The database's is last.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from shoal.benchmarks.compare.network import SwitchedNetwork
from shoal.benchmarks.discovery.agents import (
    CONSUL_SERVER_COUNT,
    START_BATCH_SIZE,
    START_MAX_S,
    Agent,
    Api,
    open_shoal,
    shared_consul_settings,
    start_consul,
    wait_for_nodes,
)
from shoal.benchmarks.process import Process
from shoal.simulations.machine import ROOT
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until
from shoal.up.fork_server import COMMAND

ROUND_TRIP_S = 0.150
LINK_TIMEOUT = "30s"
HOME, REMOTE = "dc1", "dc2"
DNS_PORT = 8600
CONSUL_HTTP_PORT = 8500
CATCH_ALL_QUERY = {
    "Name": "",
    "Template": {"Type": "name_prefix_match"},
    "Service": {"Service": "${name.full}", "Failover": {"NearestN": 1}},
}
"""Makes Consul answer NAME.query.consul for every service, as Shoal does by default."""
SHOAL_VERDICT = re.compile(rb'"event": ?"member-failed".*?"name": ?"n(\d+)"')
CONSUL_VERDICT = re.compile(rb"serf: EventMemberFailed: n(\d+)")


@dataclass(frozen=True, slots=True)
class Layout:
    """The role of each host. Hosts are numbered from 1, beginning with the home site."""

    site_size: int

    @property
    def hosts(self) -> range:
        return range(1, 2 * self.site_size + 1)

    @property
    def remote_hosts(self) -> range:
        return self.hosts[self.site_size :]

    @property
    def client(self) -> int:
        return CONSUL_SERVER_COUNT + 1

    @property
    def remote_client(self) -> int:
        return self.site_size + self.client

    @property
    def bystander(self) -> int:
        """A host of the home site without a role. It exists if the site has at least six."""
        return self.client + 1

    @property
    def primary(self) -> int:
        return self.site_size

    @property
    def standby(self) -> int:
        return 2 * self.site_size

    def datacenter(self, number: int) -> str:
        """Return the site of a host."""
        return REMOTE if number in self.remote_hosts else HOME


@dataclass(frozen=True, slots=True)
class Sites:
    """Running agents that list each other."""

    layout: Layout
    network: SwitchedNetwork
    agents: Mapping[int, Agent]
    """By host. The primary's pid is that of its first process."""
    directory: Path
    verdict_pattern: re.Pattern[bytes]
    kill_primary: Callable[[], object]
    boot_primary: Callable[[], object]

    def count_verdicts(self) -> Counter[int]:
        """Return, for each host, how often an agent has logged that it failed."""
        logs = (self.directory / f"{agent.name}.log" for agent in self.agents.values())
        return Counter(int(number) for log in logs for number in self.verdict_pattern.findall(log.read_bytes()))


@contextmanager
def running_sites(directory: Path, product: str, layout: Layout) -> Iterator[Sites]:
    """Run "shoal" or "consul", with an instance of the service `db` in each site, until the block ends."""
    run = _running_consul if product == "consul" else _running_shoal
    with closing(SwitchedNetwork(len(layout.hosts))) as network:
        network.namespaces.delay(layout.remote_hosts, ROUND_TRIP_S)
        with run(directory, layout, network) as sites:
            for number in (layout.primary, layout.standby):
                agent = sites.agents[number]
                with closing(Api(agent.port, agent.enter)) as api:
                    api.put("/v1/agent/service/register", {"Name": "db", "Port": 5432})
            yield sites


@contextmanager
def _running_shoal(directory: Path, layout: Layout, network: SwitchedNetwork) -> Iterator[Sites]:
    with open_shoal(directory, ROOT) as shoal:
        for number in layout.hosts:
            process = shoal.make(
                *("--datacenter", layout.datacenter(number)),
                *("--link-timeout", LINK_TIMEOUT),
                *("--dns", f"127.0.0.1:{DNS_PORT}"),
            )
            # Importing Shoal anew after every power cut would load the machine, and delay the other clusters.
            process.command = COMMAND
            process.is_forked = True
            process.bind = process.bind.replace("127.0.0.1", network.host(number))
            process.run_in = process.ask_from = partial(network.inside, number)
        agents = dict(zip(layout.hosts, shoal.start(START_BATCH_SIZE), strict=True))
        primary = shoal.cluster.agent(agents[layout.primary].name)
        boot = partial(primary.start, join=[shoal.cluster.seed.gossip])
        yield Sites(layout, network, agents, directory, SHOAL_VERDICT, primary.kill, boot)


@contextmanager
def _running_consul(directory: Path, layout: Layout, network: SwitchedNetwork) -> Iterator[Sites]:
    directory.mkdir()
    shared = shared_consul_settings("info")
    processes: dict[int, Process] = {}
    agents = {}
    with ExitStack() as stack:

        def boot(number: int) -> None:
            settings = shared | _consul_settings(layout, network, number)
            process = start_consul(directory, f"n{number}", settings, partial(network.inside, number))
            processes[number] = stack.enter_context(process)

        def kill(number: int) -> None:
            processes[number].close()

        for number in layout.hosts:
            boot(number)
            enter = partial(network.inside, number)
            agents[number] = Agent(f"n{number}", processes[number].pid, CONSUL_HTTP_PORT, enter)
        for agent in agents.values():
            wait_for_nodes(agent, layout.site_size)
        _create_query(agents[layout.client])
        kill_primary = partial(kill, layout.primary)
        yield Sites(layout, network, agents, directory, CONSUL_VERDICT, kill_primary, partial(boot, layout.primary))


def _consul_settings(layout: Layout, network: SwitchedNetwork, number: int) -> dict[str, Any]:
    first_of_site = layout.remote_hosts[0] if number in layout.remote_hosts else 1
    settings: dict[str, Any] = {
        "datacenter": layout.datacenter(number),
        "bind_addr": network.host(number),
        "ports": {"http": CONSUL_HTTP_PORT, "dns": DNS_PORT},
        "retry_join": [network.host(first_of_site)],
        # Consul's default. With a lower one, servers on a machine this busy keep losing their leader.
        "performance": {"raft_multiplier": 5},
    }
    if number - first_of_site < CONSUL_SERVER_COUNT:
        settings |= {
            "server": True,
            "bootstrap_expect": CONSUL_SERVER_COUNT,
            "retry_join_wan": [network.host(1), network.host(layout.remote_hosts[0])],
            "retry_interval_wan": "1s",
        }
    return settings


def _create_query(agent: Agent) -> None:
    """Wait until the sites are federated, and create the prepared query."""
    with closing(Api(agent.port, agent.enter)) as api:

        def reaches_remote_site() -> bool:
            return api.request("GET", f"/v1/catalog/nodes?dc={REMOTE}").status == 200

        wait_until(f"Consul's {HOME} reaches {REMOTE}", reaches_remote_site, START_MAX_S, poll_max_s=0.5)
        reply = api.request("POST", "/v1/query", CATCH_ALL_QUERY)
    if reply.status != 200:
        raise ExpectationFailed(f"POST /v1/query returned {reply.status}: {reply.body[:200]!r}")
