"""Hosts like rented servers: a public interface with the default route and a firewall, and a private interface."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.support.programs import run

PORT = 7946
SETTLE_S = 120.0
"""For a busy machine. An address changes within 3 s of a join, or else after 20 s."""

STATEFUL_FIREWALL = """
add table inet firewall
add chain inet firewall input { type filter hook input priority 0; }
add rule inet firewall input ct state established,related accept
add rule inet firewall input iifname pub0 meta l4proto { tcp, udp } drop
"""
"""As ufw's default. A datagram that the host sends lets those of its recipient in."""
STATELESS_FIREWALL = """
add table inet firewall
add chain inet firewall input { type filter hook input priority 0; }
add rule inet firewall input iifname pub0 meta l4proto { tcp, udp } drop
"""


def private(number: int, version: int = 4) -> str:
    return address_of(number) if version == 4 else f"fd00:77::{number}"


def public(number: int, version: int = 4) -> str:
    return f"198.51.100.{number}" if version == 4 else f"2001:db8:77::{number}"


class RentedHosts:
    """Hosts that are numbered from 1. None of their networks leads anywhere else."""

    def __init__(self, directory: Path, count: int, stack: ExitStack) -> None:
        self.network = NamespaceNetwork(count)
        stack.callback(self.network.take_down)
        self.cluster = Cluster(directory, ("--profile", "lan"))
        stack.callback(self.cluster.take_down)
        switch = ["link add br1 up type bridge"]
        for number, host in enumerate(self.network.hosts, 1):
            switch.append(f"link add p{number} up master br1 type veth peer name pub0 netns {host}")
        run("ip", "-netns", self.network.switch, "-batch", "-", input="\n".join(switch), check=True)
        for number in range(1, count + 1):
            self.configure(
                number,
                "link set pub0 up",
                f"addr add {public(number)}/24 dev pub0",
                f"route add default via {public(254)} metric 100",
            )

    def add_ipv6(self) -> None:
        for number in range(1, len(self.network.hosts) + 1):
            self.configure(
                number,
                f"addr add {public(number, 6)}/64 dev pub0 nodad",
                f"addr add {private(number, 6)}/64 dev eth0 nodad",
                f"route add ::/0 via {public(254, 6)}",
            )

    def configure(self, number: int, *commands: str) -> None:
        """Run `ip` commands on a host."""
        run("ip", "-netns", self.network.hosts[number - 1], "-batch", "-", input="\n".join(commands), check=True)

    def filter(self, rules: str, *numbers: int) -> None:
        """Add nftables rules on some hosts, or by default on all."""
        for number in numbers or range(1, len(self.network.hosts) + 1):
            run(*self.network.launcher(number), "nft", rules, check=True)

    def agent(self, number: int, *options: str, bind: str = f"0.0.0.0:{PORT}"):
        """Return the agent of a host, not yet started."""
        agent = self.cluster.make(f"n{number}", *options)
        agent.bind = bind
        agent.run_in = agent.ask_from = partial(inside, self.network.hosts[number - 1])
        return agent

    def live_addresses(self) -> list[dict[str, str]]:
        """Return the hosts at which each agent lists the members that are alive."""
        return [
            {name: _host(row["address"]) for name, row in agent.rows().items() if row["status"] == "alive"}
            for agent in self.cluster.agents
        ]

    def are_at(self, *hosts: str) -> bool:
        """Return whether every agent lists n1, n2 and so on as alive at these addresses."""
        expected = {f"n{number}": host for number, host in enumerate(hosts, 1)}
        return all(listed == expected for listed in self.live_addresses())

    def moves(self) -> list[str]:
        """Return the changes of address that the agents' current processes have logged."""
        lines = (line for agent in self.cluster.agents for line in agent.messages().splitlines())
        return [line for line in lines if "instead of" in line and "advertising" in line]

    def verdicts(self) -> list:
        return [entry for agent in self.cluster.agents for entry in agent.history("member-failed")]


def _host(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


@contextmanager
def rented_hosts(directory: Path, count: int) -> Iterator[RentedHosts]:
    if reason := why_not():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield RentedHosts(directory, count, stack)
