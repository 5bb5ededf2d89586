"""Socket addresses and TLS contexts, shared by the node and the HTTP server."""

import errno
import socket
import ssl

from shoal.protocol.address import Address

ZONE_NEEDED = "a link-local address needs its zone, as in fe80::1%eth0"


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


def tls_context(*, is_server: bool = False, authorities: str | None = None) -> "ssl.SSLContext":
    """Return Python's default context, without the strict X.509 checks that Python 3.13 turns on.

    Those checks reject a CA that has no key usage extension, which is what `openssl req -x509` creates. Go and curl
    accept it. `authorities` is PEM text that replaces the system's trusted certificates.
    """
    purpose = ssl.Purpose.CLIENT_AUTH if is_server else ssl.Purpose.SERVER_AUTH
    context = ssl.create_default_context(purpose, cadata=authorities)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
