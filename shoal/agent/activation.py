"""Socket activation: adopts the listening sockets that systemd keeps open across restarts. See sd_listen_fds(3).

The sockets are taken at once, so that no child process inherits them. They are matched to the listeners only when the
node has started, because a join token can supply the HTTP address. A socket belongs to a listener with the same port;
`shoal.node.runtime.endpoint` handles any difference between their addresses.
"""

import errno
import logging
import os
from collections.abc import Container, Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, SO_ACCEPTCONN, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET, SocketKind, socket

import msgspec
import trio

from shoal.node.config.config import Config
from shoal.node.config.schema import Kind, show_value
from shoal.node.runtime.endpoint import Endpoint, InheritedEndpoint, covers, host_of, receives
from shoal.node.runtime.scheduler import cancel_when
from shoal.protocol.address import Address, each_address, is_loopback, join_addresses

FIRST_DESCRIPTOR = 3
REJECT_PAUSE_S = 0.01
"""Limits the work that the clients of an unused socket can cause."""
TRANSPORTS = {SOCK_STREAM: "TCP", SOCK_DGRAM: "UDP"}

_log = logging.getLogger("shoal.agent")


class Inherited(msgspec.Struct, frozen=True):
    """The inherited sockets, matched to the listeners."""

    endpoints: Mapping[tuple[Address, SocketKind], Endpoint] = msgspec.field(default_factory=dict)
    """By configured address and socket type. A listener that is missing here binds its address as usual."""
    unused: Sequence[socket] = ()

    def split(self, listener: Address | None) -> list[Address]:
        """Return the address of each of a listener's endpoints. Its addresses on an inherited port share one."""
        inherited_ports = {address.port for address, _ in self.endpoints}
        return _group_by_port(listener, inherited_ports)

    async def reject_unused(self, shutdown: trio.Event) -> None:
        """Close the connections to unused sockets, and discard their datagrams, until `shutdown` is set.

        Otherwise the clients would hang, and systemd would start the agent for them again after every stop.
        """
        async with cancel_when(shutdown.wait), trio.open_nursery() as nursery:
            for one in self.unused:
                nursery.start_soon(_reject_clients, one)
            await trio.sleep_forever()


NO_SOCKETS = Inherited()


def take_sockets(config: Config) -> list[socket]:
    """Return the usable sockets in $LISTEN_FDS as non-blocking ones, and warn about the others.

    Child processes inherit neither the sockets nor the variables.
    """
    pid, count, _ = (os.environ.pop(f"LISTEN_{name}", "") for name in ("PID", "FDS", "FDNAMES"))
    taken: list[socket] = []
    if pid != str(os.getpid()) or not count.isdecimal():
        return taken
    for descriptor in range(FIRST_DESCRIPTOR, FIRST_DESCRIPTOR + int(count)):
        try:
            os.set_inheritable(descriptor, False)
            passed = socket(fileno=descriptor)
        except OSError as error:
            _log.warning("ignoring file descriptor %d of LISTEN_FDS: %s", descriptor, error.strerror)
            if error.errno == errno.EBADF:
                break
            continue
        if problem := _find_problem(passed, config):
            _log.warning("not serving the inherited socket %s; remove it from the socket unit", problem)
            passed.detach()  # if the count is too high, the descriptor is one of this process's own
        else:
            passed.setblocking(False)
            taken.append(passed)
    return taken


def match_sockets(sockets: Sequence[socket], config: Config) -> Inherited:
    """Assign each socket to a listener, and warn about mismatches. `config` must include the inherited settings."""
    listeners = _listeners(config)
    owners = {one: _find_owner(one, listeners) for one in sockets}
    inherited_ports = set(map(_port_of, sockets))
    configured_ports = [address.port for listener in listeners.values() for address in each_address(listener)]

    endpoints: dict[tuple[Address, SocketKind], Endpoint] = {}
    for flag, listener in listeners.items():
        owned = [one for one in sockets if owners[one] == flag]
        for address in _group_by_port(listener, inherited_ports):
            if address.port not in inherited_ports:
                continue  # the agent binds this address itself
            shares_port = configured_ports.count(address.port) > 1
            for kind in _kinds(flag):
                endpoints[address, kind] = _make_endpoint(flag, address, kind, owned, ipv6_only=shares_port)

    unused = [one for one in sockets if owners[one] is None]
    for one in unused:
        _warn_unused(one, listeners)
    return Inherited(endpoints, unused)


def _make_endpoint(
    flag: str, address: Address, kind: SocketKind, owned: Sequence[socket], *, ipv6_only: bool
) -> InheritedEndpoint:
    """Return the endpoint for those of a listener's sockets that have this port and kind."""
    matching = [one for one in owned if one.type == kind and _port_of(one) == address.port]
    endpoint = InheritedEndpoint(address, kind, matching, f"{flag} ({TRANSPORTS[kind]})", ipv6_only=ipv6_only)
    for one in filter(endpoint.exceeds_setting, matching):
        _log.warning(
            "the inherited socket %s is wider than %s %s: serving only that address and loopback",
            _describe(one),
            flag,
            show_value(Kind.LISTENER, address),
        )
    return endpoint


def _warn_unused(passed: socket, listeners: Mapping[str, Address | None]) -> None:
    candidates = [flag for flag in listeners if passed.type in _kinds(flag)]
    _log.warning(
        "not serving the inherited socket %s: %s; configure that address, or remove it from the socket unit",
        _describe(passed),
        ", ".join(f"{flag} is {show_value(Kind.LISTENER, listeners[flag])}" for flag in candidates),
    )


def _listeners(config: Config) -> dict[str, Address | None]:
    return {"--dns": config.dns, "--http": config.http, "--consul-http": config.consul_http, "--rpc": config.rpc}


def _group_by_port(listener: Address | None, ports: Container[int]) -> list[Address]:
    """Return a listener's addresses, with those that share one of `ports` joined into one value."""
    groups: dict[int | Address, list[Address]] = {}
    for address in each_address(listener):
        groups.setdefault(address.port if address.port in ports else address, []).append(address)
    return list(map(join_addresses, groups.values()))


def _kinds(flag: str) -> tuple[SocketKind, ...]:
    return (SOCK_DGRAM, SOCK_STREAM) if flag == "--dns" else (SOCK_STREAM,)


def _find_problem(passed: socket, config: Config) -> str:
    """Return the name of a socket and why no listener could use it, or an empty string."""
    if passed.family not in (AF_INET, AF_INET6) or passed.type not in TRANSPORTS:
        return f"{passed.getsockname()!r}: only TCP and UDP are supported"
    with suppress(OSError):  # macOS lacks this option
        if passed.type == SOCK_STREAM and not passed.getsockopt(SOL_SOCKET, SO_ACCEPTCONN):
            return f"{_describe(passed)}: it is not listening, as with Accept=yes"
    if _port_of(passed) == config.bind.port and _find_owner(passed, _listeners(config)) is None:
        return f"{_describe(passed)}: crash detection needs the gossip port to close"
    return ""


def _find_owner(passed: socket, listeners: Mapping[str, Address | None]) -> str | None:
    """Return the flag of the listener on the socket's port whose address fits best, if any can use it."""
    host = host_of(passed)
    candidates = [
        (flag, address.host)
        for flag, listener in listeners.items()
        for address in each_address(listener)
        if address.port == _port_of(passed) and passed.type in _kinds(flag)
    ]
    equal = [flag for flag, setting in candidates if ip_address(setting).packed == ip_address(host).packed]
    wider = [flag for flag, setting in candidates if covers(setting, host)]
    narrower = [flag for flag, setting in candidates if receives(passed, setting)]
    includes_loopback = is_loopback(host) or ip_address(host).is_unspecified
    others = [flag for flag, _ in candidates] if includes_loopback else []
    return next(iter(equal + wider + narrower + others), None)


def _port_of(passed: socket) -> int:
    return int(passed.getsockname()[1])


def _describe(passed: socket) -> str:
    return f"{Address(host_of(passed), _port_of(passed))} ({TRANSPORTS[passed.type]})"


async def _reject_clients(unused: socket) -> None:
    with unused:
        while True:
            await trio.lowlevel.wait_readable(unused)
            with suppress(OSError):
                if unused.type == SOCK_STREAM:
                    unused.accept()[0].close()
                else:
                    unused.recv(1)
            await trio.sleep(REJECT_PAUSE_S)
