"""Looks up this machine's addresses and routes for the `AddressPolicy`. It sends nothing.

Asking the kernel for a route takes microseconds. Listing the interfaces takes far longer on a host with many
containers, so that is left for the cases that no route settles.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import NamedTuple

lazy import psutil  # slow to import, and most nodes never get here

from shoal.node.runtime.stable_address import find_drawbacks
from shoal.node.transport.resolver import default_route_host, ip_versions, is_own_host, source_host
from shoal.protocol.address import Address, is_loopback
from shoal.protocol.address_policy import Machine


class _Assignment(NamedTuple):
    interface: str
    netmask: str | None


def survey(bound: Address, home: str, others: Iterable[str], members: Sequence[str]) -> Machine:
    """Describe the home, some other hosts, and those on the routes. Raises OSError as `source_host` does."""
    default = next(filter(None, map(default_route_host, ip_versions(bound))), "")

    def is_usable(host: str) -> bool:
        if not _is_assigned(bound, host):
            return False
        # An interface that is down keeps its address, but not its routes.
        is_on_a_route = host == default or host in map(source_host, members)
        return is_on_a_route or _is_running(host)

    def rank(hosts: Iterable[str]) -> dict[str, int]:
        return {host: _rank(host) for host in set(hosts) if is_usable(host)}

    machine = Machine(rank([home, *others]), default)
    if machine.has_lasting(home):  # the rest would not matter
        return machine
    routes = hosts_toward(bound, members)
    return Machine({**machine.ranks, **rank([default, *routes])}, default, routes, _is_in_subnet(home, default))


def hosts_toward(bound: Address, peers: Iterable[str]) -> dict[str, int]:
    """Return this machine's hosts on the routes to some others that it can advertise, with the number of routes."""
    sources = filter(None, map(source_host, peers))
    return Counter(host for host in sources if can_advertise(bound, host))


def can_advertise(bound: Address, host: str) -> bool:
    """Return whether other machines could reach a node at a host. It may be empty, or a damaged stored value."""
    try:
        return ip_address(host).version in ip_versions(bound) and not is_loopback(host)
    except ValueError:
        return False


def _is_assigned(bound: Address, host: str) -> bool:
    # With `ip_nonlocal_bind`, which hosts with floating addresses set, any address can be bound. But the route to one
    # of the machine's own addresses starts there or, for a second address in a subnet, at the first.
    if not (can_advertise(bound, host) and is_own_host(host)):
        return False
    return source_host(host) == host or _find_assignment(host) is not None


def _rank(host: str) -> int:
    """Return a number that sorts as the address's drawbacks do, and is 0 without any."""
    return int.from_bytes(bytes(find_drawbacks(ip_address(host))))


def _is_running(host: str) -> bool:
    assignment = _find_assignment(host)
    with suppress(OSError, KeyError):
        return assignment is None or bool(psutil.net_if_stats()[assignment.interface].isup)
    return True


def _is_in_subnet(host: str, own_host: str) -> bool:
    assignment = _find_assignment(own_host) if host and own_host else None
    if assignment is None or not assignment.netmask:
        return False
    prefix_length = int(ip_address(assignment.netmask)).bit_count()
    return ip_address(host) in ip_network((own_host, prefix_length), strict=False)


def _find_assignment(host: str) -> _Assignment | None:
    with suppress(OSError):
        for name, entries in psutil.net_if_addrs().items():
            for entry in entries:
                if entry.address == host:
                    interface, _, _ = name.partition(":")  # `eth0:1` is an address label, and has the state of eth0
                    return _Assignment(interface, entry.netmask)
    return None
