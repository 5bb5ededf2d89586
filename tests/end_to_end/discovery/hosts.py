"""Hosts in network namespaces that can lose power, or have their gossip port blocked. The first one runs Traefik."""

from contextlib import ExitStack
from functools import partial
from pathlib import Path

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside
from tests.end_to_end.discovery.backends import backend
from tests.end_to_end.discovery.load_balancer import MODES, offer, traefik, traffic
from tests.support.programs import run

GOSSIP_PORT = 7946
OPTIONS = ("--profile", "lan", "--consul-http", "127.0.0.1:8500")
REQUEST_INTERVAL_S = 0.1


class Host:
    """An agent with its own address. Its HTTP listeners are on the loopback interface of its namespace."""

    def __init__(self, site: Site, number: int, options: tuple[str, ...], command: tuple[str, ...] = ()) -> None:
        self._site = site
        self._number = number
        self._address = address_of(number)
        self._inside = partial(inside, site.network.hosts[number - 1])
        self.agent = site.cluster.make(f"n{number}", *options)
        if command:
            self.agent.command = command
        self.agent.bind = f"{self._address}:{GOSSIP_PORT}"
        self.agent.http_bind = "127.0.0.1:4646"
        self.agent.run_in = self.agent.ask_from = self._inside

    def start(self) -> None:
        """Start the agent, with the first host as its seed."""
        seed = self._site.cluster.seed
        self.agent.start(join=[] if self.agent is seed else [seed.bind])

    def serve(self, service: str = "web", path: str = "/") -> str:
        """Run and register a backend. Return the text that it responds with, such as "web@n1"."""
        text = f"{service}@{self.agent.name}"
        with self._inside():
            port = self._site.stack.enter_context(backend(text, self._address))
            # Unlike a TTL check, this one passes again after a power cut without a report from the backend.
            check = {"TCP": f"{self._address}:{port}", "Interval": "10s", "Status": "passing"}
            offer(self.agent, port, service, self._address, path, check)
        return text

    def power_off(self) -> None:
        """Drop all of the host's packets and then kill its agent, so that no peer sees a connection close or fail."""
        everyone = range(1, len(self._site.network.hosts) + 1)
        self._site.network.cut([self._number], everyone)
        self.agent.kill()

    def power_on(self) -> None:
        self.unblock()
        self.start()

    def block_gossip(self) -> None:
        """Drop TCP and UDP on the gossip port in both directions. The backends stay reachable."""
        self._nft("add table ip firewall")
        for chain in ("input", "output"):
            self._nft(f"""
                add chain ip firewall {chain} {{ type filter hook {chain} priority 0; }}
                add rule ip firewall {chain} meta l4proto {{ tcp, udp }} th sport {GOSSIP_PORT} drop
                add rule ip firewall {chain} meta l4proto {{ tcp, udp }} th dport {GOSSIP_PORT} drop
            """)

    def unblock(self) -> None:
        self._nft("flush ruleset")

    def block_gossip_except(self, *others: Host) -> None:
        """Like `block_gossip`, but the given hosts stay in contact with this one."""
        self.block_gossip()
        for other in others:
            self._nft(f"insert rule ip firewall input ip saddr {other._address} accept")
            self._nft(f"insert rule ip firewall output ip daddr {other._address} accept")

    def _nft(self, commands: str) -> None:
        run(*self._site.network.launcher(self._number), "nft", commands, check=True)


class Site:
    """Some hosts. The calling thread is on the first of them until `stack` closes, which also ends everything."""

    def __init__(self, directory: Path, stack: ExitStack, size: int = 4) -> None:
        self.stack = stack
        self.network = NamespaceNetwork(size)
        stack.callback(self.network.take_down)
        self.cluster = Cluster(directory, OPTIONS)
        stack.callback(self.cluster.take_down)
        stack.enter_context(inside(self.network.hosts[0]))
        self._traefik_ports: dict[str, int] = {}

    def add(self, *options: str, command: tuple[str, ...] = ()) -> Host:
        """Start the agent of the next host. `command` runs another release of Shoal."""
        host = Host(self, len(self.cluster.agents) + 1, options, command)
        host.start()
        return host

    def start_traefik(self) -> None:
        """Start one Traefik for each mode on the first host."""
        for mode in MODES:
            started = traefik(mode, self.cluster.seed, self.cluster.directory)
            self._traefik_ports[mode] = self.stack.enter_context(started)

    def send_traffic(self, path: str = "/"):
        """Send requests to each Traefik from now on. Return the `Results` by mode."""
        return {
            mode: self.stack.enter_context(traffic(port, path, REQUEST_INTERVAL_S))
            for mode, port in self._traefik_ports.items()
        }
