"""Socket activation: adopts the listening sockets that systemd keeps open across restarts. See sd_listen_fds(3)."""

import logging
import os
from collections.abc import Mapping
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, SOCK_DGRAM, SOCK_STREAM, socket

from shoal.node.config.config import Config
from shoal.protocol.address import Address

FIRST_DESCRIPTOR = 3

Inherited = Mapping[tuple[Address, int], socket]
"""Non-blocking sockets, by configured address and socket type."""
NO_SOCKETS: Inherited = {}

_log = logging.getLogger("shoal.agent")


def inherit_sockets(config: Config) -> Inherited:
    """Return the sockets in $LISTEN_FDS that match a listener, and close the others with a warning.

    Child processes inherit neither the sockets nor the variables.
    """
    pid, count, _ = (os.environ.pop(f"LISTEN_{name}", "") for name in ("PID", "FDS", "FDNAMES"))
    inherited: dict[tuple[Address, int], socket] = {}
    if pid != str(os.getpid()) or not count.isdecimal():
        return inherited
    for descriptor in range(FIRST_DESCRIPTOR, FIRST_DESCRIPTOR + int(count)):
        try:
            os.set_inheritable(descriptor, False)
            passed = socket(fileno=descriptor)
        except OSError as error:
            _log.warning("ignoring LISTEN_FDS from file descriptor %d on: %s", descriptor, error.strerror)
            break
        try:
            inherited[_match(passed, config), passed.type] = passed
            passed.setblocking(False)
        except LookupError as error:
            _log.warning("not serving the inherited socket %s", error)
            passed.close()
    return inherited


def _match(passed: socket, config: Config) -> Address:
    """Return the configured address that a socket is bound to, or raise LookupError with advice."""
    if passed.family not in (AF_INET, AF_INET6) or passed.type not in (SOCK_STREAM, SOCK_DGRAM):
        raise LookupError(f"{passed.getsockname()!r}: only TCP and UDP are supported; remove it from the socket unit")
    host, port = passed.getsockname()[:2]
    is_tcp = passed.type == SOCK_STREAM
    listeners = {"--dns": config.dns} | ({"--http": config.http, "--consul-http": config.consul_http} if is_tcp else {})
    for address in filter(None, listeners.values()):
        if address.port == port and ip_address(address.host).packed == ip_address(host).packed:
            return address
    name = f"{Address(host, port)} ({'TCP' if is_tcp else 'UDP'})"
    if port == config.bind.port:
        raise LookupError(f"{name}: crash detection needs the gossip port to close; remove it from the socket unit")
    settings = ", ".join(f"{flag} is {address or 'off'}" for flag, address in listeners.items())
    raise LookupError(f"{name}: {settings}; configure that address, or remove it from the socket unit")
