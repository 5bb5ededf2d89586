"""Tells which of this machine's IPv6 addresses will last.

With privacy extensions (RFC 8981), an interface has a stable address, and temporary ones that expire within days. Linux
lists the temporary ones first, and prefers them as the source of outgoing traffic. That suits a browser, but other
members keep using the address that a node advertises, so the node needs the stable one.

Only Linux is supported. Elsewhere every address counts as stable, and the system's own choice applies.
"""

import socket
import sys
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from typing import NamedTuple

ADDRESS_TABLE = Path("/proc/net/if_inet6")

# From <linux/in6.h> and <linux/if_addr.h>. Python's socket module has none of these.
_IPV6_ADDR_PREFERENCES = 72
_IPV6_PREFER_SRC_PUBLIC = 0x02
_IFA_F_TEMPORARY = 0x01
_IFA_F_OPTIMISTIC = 0x04
_IFA_F_DADFAILED = 0x08
_IFA_F_DEPRECATED = 0x20
_IFA_F_TENTATIVE = 0x40


class Drawbacks(NamedTuple):
    """The reasons to avoid an address. The worst comes first, as in RFC 6724, so the best address sorts lowest."""

    is_duplicate: bool = False
    """Another host has the same address."""
    is_tentative: bool = False
    """It cannot be bound until duplicate address detection has finished."""
    is_deprecated: bool = False
    is_temporary: bool = False


STABLE = Drawbacks()


def find_drawbacks(ip: IPv4Address | IPv6Address) -> Drawbacks:
    """Return the current drawbacks of one of this machine's addresses. An IPv4 or unknown address has none."""
    flags = _read_flags(ip) if ip.version == 6 else 0
    return Drawbacks(
        is_duplicate=bool(flags & _IFA_F_DADFAILED),
        is_tentative=bool(flags & _IFA_F_TENTATIVE) and not flags & _IFA_F_OPTIMISTIC,
        is_deprecated=bool(flags & _IFA_F_DEPRECATED),
        is_temporary=bool(flags & _IFA_F_TEMPORARY),
    )


def _read_flags(ip: IPv4Address | IPv6Address) -> int:
    wanted = ip.packed.hex()
    with suppress(OSError, ValueError), ADDRESS_TABLE.open(errors="replace") as table:
        for row in table:
            if row.startswith(wanted):
                _address, _index, _prefix_length, _scope, flags, *_ = row.split()
                return int(flags, 16)
    return 0


def prefer_stable_source(unconnected: socket.socket) -> None:
    """Ask the kernel to give an IPv6 socket a stable source address if the route has one (RFC 5014)."""
    if sys.platform == "linux":  # the option's number means something else on other systems
        with suppress(OSError):
            unconnected.setsockopt(socket.IPPROTO_IPV6, _IPV6_ADDR_PREFERENCES, _IPV6_PREFER_SRC_PUBLIC)
