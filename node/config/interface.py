"""The addresses of a network interface, from getifaddrs(3), which the standard library does not wrap."""

import ctypes
import os
import socket
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address, IPv6Address, ip_address

_ADDRESS_BYTES = {int(socket.AF_INET): (4, 8), int(socket.AF_INET6): (8, 24)}
"""Where the address starts and ends in `sockaddr_in` and `sockaddr_in6`."""


class _Entry(ctypes.Structure):
    """The leading fields of `struct ifaddrs`, which are the same on Linux and macOS."""

    _fields_ = (
        ("next", ctypes.c_void_p),
        ("name", ctypes.c_char_p),
        ("flags", ctypes.c_uint),
        ("address", ctypes.c_void_p),
    )


def interface_host(name: str) -> str | None:
    """Return an interface's first IPv4 address, or else its first IPv6 address. None if there is no such interface.

    Link-local addresses are skipped.

    Raises:
        ValueError: the interface has no usable address, or the interfaces cannot be listed.
    """
    found = [ip for interface, ip in _list_addresses() if interface == name]
    if not found:
        return None
    usable = [ip for ip in found if ip is not None and not ip.is_link_local]
    if not usable:
        raise ValueError(f"the interface {name} has no usable IP address: bring it up first, or give an address")
    return str(min(usable, key=lambda ip: ip.version))


def _list_addresses() -> Iterator[tuple[str, IPv4Address | IPv6Address | None]]:
    libc, head = ctypes.CDLL(None, use_errno=True), ctypes.c_void_p()
    if libc.getifaddrs(ctypes.byref(head)):
        raise ValueError(f"cannot list the network interfaces ({os.strerror(ctypes.get_errno())}): give an IP address")
    try:
        pointer = head.value
        while pointer:
            entry = _Entry.from_address(pointer)
            yield os.fsdecode(entry.name), _read_sockaddr(entry.address) if entry.address else None
            pointer = entry.next
    finally:
        libc.freeifaddrs(head)


def _read_sockaddr(pointer: int) -> IPv4Address | IPv6Address | None:
    header = ctypes.string_at(pointer, 2)  # on BSD, a length byte and a family byte
    family = int.from_bytes(header, sys.byteorder) if sys.platform == "linux" else header[1]
    if family not in _ADDRESS_BYTES:
        return None
    start, end = _ADDRESS_BYTES[family]
    return ip_address(ctypes.string_at(pointer, end)[start:])
