"""Remembers the IP addresses that a node has chosen for itself, so that neither a restart nor a brief loss moves it.

Services are listed at their node's address. Suppose that a machine has Ethernet and a second link, and loses its
Ethernet address for a few seconds. The node takes the other link's address, but that is only a substitute. So the node
keeps a list in order of preference, and advertises the first address on it that the machine has.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import Final

from shoal.node.runtime.stable_address import STABLE, find_drawbacks
from shoal.node.transport.resolver import default_route_host, ip_versions, is_own_host, is_wildcard, source_host
from shoal.protocol.address import Address, is_loopback

HOSTS_MAX: Final = 4
"""An address and its substitutes. A machine that keeps getting new leases forgets the oldest."""
ROUTES_MAX: Final = 16
"""The most recent contacts whose routes are looked up to choose a new address."""


class KnownHosts:
    """The list. It ends with the host in use, and the machine has lost all those before that."""

    def __init__(self, hosts: Iterable[str] = (), save: Callable[[list[str]], None] = lambda _: None) -> None:
        self._hosts = list(hosts)
        self._save = save

    def find_better(self, current: str, bound: Address) -> str | None:
        """Return a host that is preferred to the current one, and that the machine has."""
        return next((host for host in self._before(current) if is_usable(host, bound)), None)

    def use(self, host: str) -> None:
        """Record the host that is now advertised. A new one is a substitute for those on the list."""
        self._set([*self._before(host), host])

    def replace(self, old: str, new: str) -> None:
        """Record that a host has taken the place of one that did not work."""
        kept = [host for host in self._before(new) if host != old]
        self._set([*kept, new])

    def clear(self) -> None:
        """Forget all hosts, because the address is configured."""
        self._set([])

    def _before(self, host: str) -> list[str]:
        return self._hosts[: self._hosts.index(host)] if host in self._hosts else self._hosts

    def _set(self, hosts: list[str]) -> None:
        if hosts != self._hosts:
            self._hosts = hosts[-HOSTS_MAX:]
            self._save(self._hosts)


def is_detected(bound: Address, advertise: Address | None) -> bool:
    """Return whether a node chooses its own address."""
    return advertise is None and is_wildcard(bound)


def route_hosts(bound: Address, sources: Iterable[str | None]) -> list[str]:
    """Given the `source_host` of some routes, return those that a node can advertise, the most common first."""
    counts = Counter(filter(None, sources))
    return [host for host, _ in counts.most_common() if _can_advertise(host, bound)]


def _can_advertise(host: str, bound: Address) -> bool:
    return ip_address(host).version in ip_versions(bound) and not is_loopback(host)


def is_usable(host: str, bound: Address) -> bool:
    """Return whether a node can go back to a host that it has used before."""
    # With `ip_nonlocal_bind`, which hosts with floating addresses set, any address can be bound. But only the route to
    # one of the machine's own addresses starts at that address.
    is_present = is_own_host(host) and source_host(host) == host
    if not is_present or not _can_advertise(host, bound):
        return False
    return find_drawbacks(ip_address(host)) == STABLE and has_link(host)


def has_link(host: str) -> bool:
    """Return whether the interface with an address is running. One whose link is down keeps its address."""
    if host == default_route_host(ip_address(host).version):
        return True
    import psutil  # slow to import, and most nodes never get here

    with suppress(OSError):
        states = psutil.net_if_stats()
        for name, entries in psutil.net_if_addrs().items():
            if name in states and any(entry.address == host for entry in entries):
                return bool(states[name].isup)
    return True
