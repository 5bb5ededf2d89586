"""Servers and home routers on one switch, with a device behind each router. No packet leaves these namespaces.

    s1 ---+--- router --- d1    192.168.1.10
    s2 ---+--- router --- d2    192.168.1.10
    s3 ---+

A router masquerades with random ports and accepts nothing from outside, so no hole can be punched through it.
"""

import itertools
import json
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import ASKER, NamespaceNetwork, address_of, inside, why_not
from shoal.up.fork_server import COMMAND
from tests.support.polling import wait_until
from tests.support.programs import run

PRIVATE = "192.168.1.10"
ROUTER = "192.168.1.1"
SETTLE_S = 90.0
"""For a busy machine."""

MASQUERADE = """
add table ip router
add chain ip router out { type nat hook postrouting priority srcnat; }
add rule ip router out oifname eth0 masquerade random,fully-random
add chain ip router in { type filter hook prerouting priority 0; }
add rule ip router in iifname eth0 ct state new drop
add rule ip router in ct state invalid drop
"""
"""Linux would forward an invalid packet, such as a FIN after a flush, with its private source address. The server's
kernel would then send a reset there."""
ONE_TO_ONE = f"""
add table ip router
add chain ip router out {{ type nat hook postrouting priority srcnat; }}
add rule ip router out oifname eth0 masquerade
add chain ip router in {{ type nat hook prerouting priority dstnat; }}
add rule ip router in iifname eth0 dnat to {PRIVATE}
"""
"""As the public address of a machine in a cloud."""
COUNT_PRIVATE = """
add table ip watch
add counter ip watch private
add chain ip watch out { type filter hook output priority 0; }
add rule ip watch out ip daddr 192.168.0.0/16 counter name private
"""
"""This includes loopback, where a packet for another member with the sender's own address would go."""
POWER_CUT = """
add table ip power
add chain ip power in { type filter hook input priority 0; policy drop; }
add chain ip power out { type filter hook output priority 0; policy drop; }
"""


class Host(AgentProcess):
    """An agent that has a namespace to itself, and so listens on the default addresses."""

    namespace = ""
    router = ""
    """The namespace of its router, if it has one."""
    public = ""
    """The address that its packets come from."""

    def arguments(self, bind, http, flags, join):
        seeds = [word for seed in join for word in ("--join", seed)]
        return ["agent", "--name", self.name, "--data-dir", str(self.data_dir), *flags, *seeds]

    @property
    def url(self):
        return "http://127.0.0.1:4646"

    def type(self, *arguments):
        """Run a `shoal` command that must succeed, and return its output."""
        done = self.shoal(*arguments)
        assert done.returncode == 0, f"{self.name}: shoal {' '.join(arguments)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def gateways(self):
        """Return the names of the gateways that it has announced."""
        return self.rows()[self.name]["gateways"]

    def cut_power(self):
        """Stop the agent without a last packet."""
        _nft(self.namespace, POWER_CUT)
        self.kill()

    def restore_power(self):
        _nft(self.namespace, "delete table ip power")

    def stop(self):
        self.send_signal(signal.SIGTERM)
        assert self.wait_end(SETTLE_S) == 0

    def flush_mappings(self):
        """Make its router forget every connection, as in a reboot."""
        with inside(self.router):
            run("conntrack", "--flush", check=True)

    def change_public_address(self, address):
        _ip(self.router, "address flush dev eth0", f"address add {address}/24 dev eth0")
        self.public = address

    def count_private_packets(self):
        """Return how many packets it has sent to a private address."""
        with inside(self.namespace):
            listed = run("nft", "--json", "list counter ip watch private", check=True).stdout
        return json.loads(listed)["nftables"][-1]["counter"]["packets"]


class Internet:
    """Adds hosts, starts their agents, and reads their logs."""

    def __init__(self, directory: Path, namespace_count: int, stack: ExitStack) -> None:
        self._network = NamespaceNetwork(namespace_count)
        stack.callback(self._network.take_down)
        self._numbers = itertools.count(1)
        self.cluster = Cluster(directory)
        stack.callback(self.cluster.take_down)
        self.servers: list[Host] = []
        self.devices: list[Host] = []

    @property
    def hosts(self) -> list[Host]:
        return [*self.servers, *self.devices]

    def add_server(self, *, is_mapped: bool = False) -> Host:
        """Add a server. A mapped one has the devices' private address, and advertises its public one."""
        name = f"s{len(self.servers) + 1}"
        if is_mapped:
            server = self._add_behind_router(name, PRIVATE, ONE_TO_ONE)
            server.options += ("--advertise", server.public)
        else:
            number = next(self._numbers)
            server = self._add(name, number, public=address_of(number))
            _ip(server.namespace, f"route add default via {ASKER}")
        self.servers.append(server)
        return server

    def add_device(self, address: str = PRIVATE) -> Host:
        device = self._add_behind_router(f"d{len(self.devices) + 1}", address, MASQUERADE)
        device.options += ("--dial-only",)
        self.devices.append(device)
        return device

    def _add(self, name: str, number: int, public: str) -> Host:
        host = Host(name, self.cluster.directory, ("--event-handler", f"query:name=echo {name}"))
        host.namespace, host.public = self._network.hosts[number - 1], public
        host.run_in = host.ask_from = partial(inside, host.namespace)
        _nft(host.namespace, COUNT_PRIVATE)
        self.cluster.agents.append(host)
        return host

    def _add_behind_router(self, name: str, address: str, rules: str) -> Host:
        router, number = next(self._numbers), next(self._numbers)
        host = self._add(name, number, public=address_of(router))
        host.router = self._network.hosts[router - 1]

        # Move the host's cable from the switch to the router.
        cable = f"v{number}"
        _ip(self._network.switch, f"link set {cable} netns {host.router}")
        _ip(host.router, f"link set {cable} up", f"address add {ROUTER} peer {address} dev {cable}")
        _ip(
            host.namespace,
            "address flush dev eth0",
            f"address add {address}/32 dev eth0",
            f"route add default via {ROUTER} dev eth0 onlink",
        )
        with inside(host.router):
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        _nft(host.router, rules)
        return host

    def start(self, seed: Host | None = None) -> None:
        """Start each agent in turn, with a key file and one seed, and wait for the cluster to settle."""
        seed = seed or self.servers[0]
        for host in self.hosts:
            host.options += ("--key-file", str(self.cluster.key_file))
            if host is not seed:
                host.options += ("--join", seed.public)
        seed.start()
        for host in self.hosts:
            if host is not seed:
                host.start()
        self.settle()

    def settle(self) -> None:
        """Wait until everyone lists everyone as alive, and each device has announced its gateways."""
        self.cluster.wait_all_alive(SETTLE_S)
        count = min(2, sum(server.command == COMMAND for server in self.servers))
        wait_until(
            "each device has gateways", lambda: all(len(one.gateways()) == count for one in self.devices), SETTLE_S
        )

    def accusations(self, event: str, *, excused=()) -> list[str]:
        """Return every `member-suspect` or `member-failed` in the logs, except those about the excused hosts."""
        names = {host.name for host in excused}
        entries = ((host, entry) for host in self.hosts for entry in host.history(event))
        return [f"{host.name}: {entry}" for host, entry in entries if entry["name"] not in names]

    def warnings(self) -> list[str]:
        entries = ((host, entry) for host in self.hosts for entry in host.history())
        return [f"{host.name}: {entry}" for host, entry in entries if entry["level"] not in ("info", "debug")]

    def private_packets(self) -> dict[str, int]:
        """Return how many packets went to a private address, for each host that has sent any."""
        return {host.name: count for host in self.hosts if (count := host.count_private_packets())}


def _ip(namespace: str, *commands: str) -> None:
    run("ip", "-netns", namespace, "-batch", "-", input="\n".join(commands), check=True)


def _nft(namespace: str, rules: str) -> None:
    with inside(namespace):
        run("nft", rules, check=True)


@contextmanager
def open_internet(directory: Path, namespace_count: int) -> Iterator[Internet]:
    """Open an empty network. A server takes one namespace, and a host behind a router takes two."""
    if reason := why_not():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Internet(directory, namespace_count, stack)
