"""This machine's addresses, with the properties by which go-sockaddr selects and sorts them."""

from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from pathlib import Path
from socket import AF_INET, AF_INET6

import msgspec
import psutil

from shoal.node.runtime.stable_address import STABLE, Drawbacks, find_drawbacks

ROUTES = Path("/proc/net/route")
_ANY = "00000000"
_DOCUMENTATION = tuple(map(ip_network, ("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32")))


class HostAddress(msgspec.Struct, frozen=True):
    """One address of an interface."""

    interface: str
    ip: IPv4Address | IPv6Address
    prefix_length: int
    flags: frozenset[str]
    """Those of the interface, such as "up" and "loopback"."""
    drawbacks: Drawbacks = STABLE

    @property
    def is_forwardable(self) -> bool:
        """Whether a router may pass it on."""
        is_local = self.ip.is_loopback or self.ip.is_link_local
        return not (is_local or any(self.ip in network for network in _DOCUMENTATION))

    def is_within(self, text: str) -> bool:
        """Return whether a network contains the whole of this address's own."""
        network = ip_network(text, strict=False)
        return self.ip in network and self.prefix_length >= network.prefixlen


def list_addresses() -> list[HostAddress]:
    """Return the addresses in the order of their interfaces, except link-local IPv6 ones, which need a zone.

    A temporary address is also left out if its network has a better one. It would expire in the imported file.

    Raises:
        ValueError: the interfaces cannot be listed.
    """
    try:
        interfaces = psutil.net_if_addrs()
        flags = {name: frozenset(stats.flags.split(",")) for name, stats in psutil.net_if_stats().items()}
    except OSError as error:
        raise ValueError(f"the network interfaces cannot be listed ({error.strerror})") from None
    found = []
    for label, addresses in interfaces.items():
        name = label.partition(":")[0]  # "eth0:1" is a second address of eth0
        for one in addresses:
            if one.family == AF_INET or (one.family == AF_INET6 and not ip_address(one.address).is_link_local):
                prefix_length = int(ip_address(one.netmask or 0)).bit_count()
                ip = ip_address(one.address)
                found.append(HostAddress(name, ip, prefix_length, flags.get(name, frozenset()), find_drawbacks(ip)))
    return [one for one in found if not _is_superseded(one, found)]


def _is_superseded(address: HostAddress, everything: list[HostAddress]) -> bool:
    if not address.drawbacks.is_temporary:
        return False
    network = ip_network((address.ip, address.prefix_length), strict=False)
    return address not in keep_most_stable([one for one in everything if one.ip in network])


def keep_most_stable(addresses: list[HostAddress]) -> list[HostAddress]:
    """Return the addresses in order, without those for which the same interface and IP version have a better one."""

    def has_better(address: HostAddress) -> bool:
        same_interface = (one for one in addresses if one.interface == address.interface)
        rivals = (one for one in same_interface if one.ip.version == address.ip.version)
        return any(one.drawbacks < address.drawbacks for one in rivals)

    return [one for one in addresses if not has_better(one)]


def default_interface() -> str:
    """Return the interface of the preferred IPv4 default route, or an empty string if there is none.

    Raises:
        ValueError: the routes cannot be read, as on macOS.
    """
    return next(iter(default_interfaces()), "")


def default_interfaces() -> list[str]:
    """Return the interface of every IPv4 default route, with the lowest metric first.

    Raises:
        ValueError: the routes cannot be read.
    """
    try:
        _, *rows = map(str.split, ROUTES.read_text().splitlines())
    except OSError:
        raise ValueError("its template depends on the default route, which Shoal cannot read here") from None
    defaults = [(int(metric), name) for name, _, _, _, _, _, metric, mask, *_ in rows if mask == _ANY]
    return [name for _, name in sorted(defaults)]
