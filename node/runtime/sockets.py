"""Socket addresses and TLS contexts, shared by the node and its listeners."""

import errno
import logging
import os
import socket
import ssl
from collections.abc import Callable
from ipaddress import ip_address
from typing import TypeVar

from shoal.protocol.address import Address

T = TypeVar("T")

BACKLOG = 256
"""Connections that the kernel queues until they are accepted."""
ZONE_NEEDED = "a link-local address needs its zone, as in fe80::1%eth0"

_log = logging.getLogger("shoal.agent")


def socket_address(address: Address) -> tuple[str, int] | tuple[str, int, int, int]:
    """Return the argument for `bind`. Python ignores the zone in `fe80::1%eth0` unless it is passed as a scope ID.

    Raises:
        OSError: the zone is not the name or index of a network interface.
    """
    host, _, zone = address.host.partition("%")
    if not zone:
        return host, address.port
    for index, name in socket.if_nameindex():
        if zone in (name, str(index)):
            return host, address.port, 0, index
    raise OSError(errno.ENODEV, f"this machine has no network interface {zone!r}")


def bound_address(bound: socket.socket, requested: Address) -> Address:
    """Return the address of a socket that was bound to `requested`, with its zone and its actual port."""
    host, port = bound.getsockname()[:2]
    return Address(requested.host if "%" in requested.host else host, port)


def is_dual_stack(address: Address) -> bool:
    """Return whether an address is `::`, which stands for every IPv6 and IPv4 address."""
    ip = ip_address(address.host)
    return ip.version == 6 and ip.is_unspecified


def bind_dual_stack(address: Address, bind: Callable[[bool], T]) -> T:
    """Return `bind(ipv6_only)`, preferring both IP versions on `::`.

    If the port is taken for IPv4 alone, as port 53 is by a local stub resolver, log a warning and settle for IPv6.
    """
    if not is_dual_stack(address):
        return bind(True)
    try:
        return bind(False)
    except OSError as error:
        if error.errno != errno.EADDRINUSE or not address.port:
            raise
    bound = bind(True)
    _log.warning("listening on %s for IPv6 only: the port is already in use for IPv4", address)
    return bound


def listen_tcp(address: Address, *, ipv6_only: bool | None = None) -> socket.socket:
    """Return a non-blocking listening socket. After an OSError, nothing is left open.

    Args:
        ipv6_only: Whether `::` excludes IPv4. By default, `bind_dual_stack` decides.
    """
    if ipv6_only is None:
        return bind_dual_stack(address, lambda only: listen_tcp(address, ipv6_only=only))
    is_v6 = ip_address(address.host).version == 6
    listener = socket.socket(socket.AF_INET6 if is_v6 else socket.AF_INET, socket.SOCK_STREAM)
    try:
        listener.setblocking(False)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if is_v6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, ipv6_only)
        listener.bind(socket_address(address))
        listener.listen(BACKLOG)  # with SO_REUSEADDR some systems report only here that the port is in use
    except OSError:
        listener.close()
        raise
    return listener


def explain_listen_error(address: Address, error: OSError) -> str:
    """Explain an error of `listen_tcp` to the operator."""
    reasons = {
        errno.EADDRINUSE: "the port is in use: another agent may be running; choose another port, or 0 for a free one",
        errno.EACCES: "this user is not permitted to bind that port",
        errno.EADDRNOTAVAIL: "no interface on this machine has that address",
        errno.ENODEV: error.strerror,
    }
    if ip_address(address.host).is_link_local and ":" in address.host and "%" not in address.host:
        reasons[errno.EINVAL] = ZONE_NEEDED
    return reasons.get(error.errno or 0) or os.strerror(error.errno or 0).lower()


def tls_context(*, is_server: bool = False, authorities: str | None = None) -> ssl.SSLContext:
    """Return Python's default context, without the strict X.509 checks that Python 3.13 turns on.

    Those checks reject a CA that has no key usage extension, which is what `openssl req -x509` creates. Go and curl
    accept it. `authorities` is PEM text that replaces the system's trusted certificates.
    """
    purpose = ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH
    context = ssl.create_default_context(purpose, cadata=authorities)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
