"""Binds sockets and creates TLS contexts, for the node and its listeners."""

import errno
import logging
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address

import trio

from shoal.protocol.address import Address

BACKLOG = 256
"""Connections that the kernel queues until they are accepted."""
BIND_ATTEMPTS = 16
"""For port 0: the port that the kernel picks for UDP may be in use for TCP."""
KERNEL_UNSENT_SIZE_MAX = 128 << 10
"""Unsent bytes that the kernel may hold for a connection. It would take megabytes, outside the agent's budgets."""
TCP_NOTSENT_LOWAT = getattr(socket, "TCP_NOTSENT_LOWAT", 25)
"""Builds of Python for old Linux systems, such as conda-forge's, lack the name. Trio then does not set it either."""

_log = logging.getLogger("shoal.agent")


def family_of(host: str) -> socket.AddressFamily:
    """Return the socket family for an IP address."""
    return socket.AF_INET6 if ":" in host else socket.AF_INET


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


def needs_zone(ip: IPv4Address | IPv6Address) -> bool:
    """Return whether an address is only meaningful together with an interface."""
    return ip.version == 6 and ip.is_link_local


def is_dual_stack(address: Address) -> bool:
    """Return whether an address is `::`, which stands for every IPv6 and IPv4 address."""
    ip = ip_address(address.host)
    return ip.version == 6 and ip.is_unspecified


def bind_dual_stack[T](address: Address, bind: Callable[[bool], T]) -> T:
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


def bind_socket(
    address: Address,
    kind: socket.SocketKind,
    ipv6_only: bool,
    backlog: int = BACKLOG,
    create: Callable[[socket.AddressFamily, socket.SocketKind], socket.socket] = socket.socket,
) -> socket.socket:
    """Return a bound, non-blocking socket, which listens if it is for TCP. After an OSError, nothing is left open."""
    opened = create(family_of(address.host), kind)
    try:
        opened.setblocking(False)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
        if ":" in address.host:
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, ipv6_only)
        opened.bind(socket_address(address))
        if kind == socket.SOCK_STREAM:
            opened.listen(backlog)  # with SO_REUSEADDR some systems report only here that the port is in use
    except OSError:
        opened.close()
        raise
    return opened


def limit_unsent(connection: socket.socket | trio.SocketStream) -> None:
    """Make writes wait for a peer that does not read, instead of filling the kernel's buffer."""
    with suppress(OSError):  # not every system has the option
        connection.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, KERNEL_UNSENT_SIZE_MAX)


def bind_both(
    address: Address, bind: Callable[[Address, socket.SocketKind], socket.socket], attempts_max: int = BIND_ATTEMPTS
) -> tuple[socket.socket, socket.socket]:
    """Bind UDP and TCP to one port; with port 0, to one that is free for both."""
    udp = bind(address, socket.SOCK_DGRAM)
    try:
        return udp, bind(bound_address(udp, address), socket.SOCK_STREAM)
    except OSError:
        udp.close()
        if address.port or attempts_max <= 1:
            raise
    return bind_both(address, bind, attempts_max - 1)


def listen_tcp(address: Address, *, ipv6_only: bool = False) -> socket.socket:
    """Return a listening socket. Without `ipv6_only`, `bind_dual_stack` decides whether `::` includes IPv4.

    On a kernel without IPv6, every address means every IPv4 address, so one configuration suits all machines.
    """
    try:
        return bind_dual_stack(address, lambda only: bind_socket(address, socket.SOCK_STREAM, only or ipv6_only))
    except OSError as error:
        if error.errno != errno.EAFNOSUPPORT or ipv6_only or not is_dual_stack(address):
            raise
    return bind_socket(Address("0.0.0.0", address.port), socket.SOCK_STREAM, False)


def grow_receive_buffer(udp: socket.socket, size: int) -> None:
    """Request a receive buffer of `size` bytes, unless that would shrink it.

    The kernel caps the request, whereas systemd may have exceeded the cap. A spare socket shows what would be granted.
    """
    option = (socket.SOL_SOCKET, socket.SO_RCVBUF)
    with suppress(OSError), socket.socket(udp.family, socket.SOCK_DGRAM) as spare:
        spare.setsockopt(*option, size)
        if spare.getsockopt(*option) > udp.getsockopt(*option):
            udp.setsockopt(*option, size)


def describe_bind_error(error: OSError, address: Address, what: str) -> str:
    """Explain why a listener (`what`, such as "gossip" or "HTTP") cannot bind an address."""
    match error.errno:
        case errno.EADDRINUSE:
            reason = "the port is in use: another agent may be running; choose another port, or 0 for a free one"
        case errno.EACCES | errno.EPERM:
            reason = "this user is not permitted to bind that port: use port 1024 or higher"
        case errno.EADDRNOTAVAIL:
            reason = "this machine has no such address"
        case errno.EAFNOSUPPORT:
            reason = "this machine does not support that IP version"
        case errno.EINVAL if needs_zone(ip_address(address.host)):
            reason = "a link-local address needs its zone, as in fe80::1%eth0"
        case errno.EINVAL | errno.ENOPROTOOPT if address.host == "::":
            reason = "this system does not support dual-stack sockets: use one of this machine's addresses"
        case _:
            reason = error.strerror or str(error)
    return f"{what} cannot listen on {address}: {reason}"


TLS_VERSION_MIN = ssl.TLSVersion.TLSv1_2
SERVER_CIPHERS = "@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:!aNULL:!SHA1:!AESCCM"
"""What a listener accepts in TLS 1.2. All have forward secrecy, so a stolen key does not reveal recorded tokens."""


def tls_context(*, is_server: bool = False, authorities: str | None = None) -> ssl.SSLContext:
    """Return Python's default context, without its strict X.509 checks.

    Those checks reject a CA that has no key usage extension, which is what `openssl req -x509` creates. Go and curl
    accept it. `authorities` is PEM text that replaces the system's trusted certificates.
    """
    purpose = ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH
    context = ssl.create_default_context(purpose, cadata=authorities)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # A Python that was built to follow the system's OpenSSL settings, as Debian's is, sets none of these.
    context.minimum_version = TLS_VERSION_MIN
    if is_server:
        context.set_ciphers(SERVER_CIPHERS)
        context.options |= ssl.OP_NO_RENEGOTIATION
    return context
