"""The address of a network interface."""

from ipaddress import ip_address
from socket import AF_INET, AF_INET6

import psutil

from shoal.node.runtime.stable_address import find_drawbacks


def interface_host(name: str) -> str | None:
    """Return an interface's first IPv4 address, or else its first IPv6 address. None if there is no such interface.

    Link-local addresses are skipped, and a stable IPv6 address is preferred to any other.

    Raises:
        ValueError: the interface has no usable address, or the interfaces cannot be listed.
    """
    try:
        entries = psutil.net_if_addrs().get(name)
    except OSError as error:
        raise ValueError(f"cannot list the network interfaces ({error.strerror}): specify an IP address") from None
    if entries is None:
        return None
    found = [ip_address(entry.address) for entry in entries if entry.family in (AF_INET, AF_INET6)]
    usable = [ip for ip in found if not ip.is_link_local]
    if not usable:
        raise ValueError(f"the interface {name} has no usable IP address: bring it up first, or specify an address")
    return str(min(usable, key=lambda ip: (ip.version, find_drawbacks(ip))))
