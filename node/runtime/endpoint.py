"""The sockets behind one listener's address.

Usually that is one socket. A service manager can pass others, whose addresses need not equal the setting. The setting
still decides what other hosts can reach:

* A wider socket, such as 0.0.0.0 for the setting 10.0.0.1, is filtered by the address that each client used. Loopback
  always passes, because a local process could reach the configured address anyway.
* A narrower socket, such as 127.0.0.1 for the setting 0.0.0.0, is supplemented. The kernel does not bind a wildcard
  beside another socket on the same port, so each of the machine's addresses gets a socket of its own.
"""

import errno
import logging
from collections.abc import Awaitable, Callable, Sequence
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, IPPROTO_IPV6, IPV6_V6ONLY, SocketKind, socket
from typing import Self

import trio
lazy import psutil  # most agents never need it

from shoal.node.runtime.shortage import find_shortage
from shoal.node.runtime.sockets import bind_socket, bound_address, describe_bind_error, is_dual_stack
from shoal.protocol.address import Address, canonical_host, each_address, is_loopback

ACCEPT_PAUSE_S = 0.1
"""The pause after `accept` fails for lack of files or memory, as in `trio.serve_listeners`."""
RESCAN_S = 5.0
"""How soon an address that the machine gains is served, or a failed bind is retried."""
ADDED_MAX = 64
"""Sockets opened beside the inherited ones. A load balancer can have more addresses than a process has files."""
WILDCARDS = {4: "0.0.0.0", 6: "::"}

Reader = Callable[[socket], Awaitable[object]]

_log = logging.getLogger("shoal.agent")


def host_of(bound: socket) -> str:
    """Return the local address of a socket, without a zone."""
    return canonical_host(bound.getsockname()[0].partition("%")[0])


def covers(outer: str, inner: str, *, ipv6_only: bool = False) -> bool:
    """Return whether a socket on `outer` receives what is sent to `inner`. Zones are ignored."""
    wide, narrow = ip_address(outer), ip_address(inner)
    if not wide.is_unspecified:
        return wide.packed == narrow.packed
    includes_ipv4 = wide.version == 6 and not ipv6_only
    return wide.version == narrow.version or includes_ipv4


def receives(bound: socket, host: str) -> bool:
    """Return whether a socket receives what is sent to an address on its port."""
    ipv6_only = bound.family == AF_INET6 and bound.getsockopt(IPPROTO_IPV6, IPV6_V6ONLY)
    return covers(host_of(bound), host, ipv6_only=bool(ipv6_only))


async def accept_stream(listener: trio.SocketListener, log: logging.Logger) -> trio.SocketStream:
    """Accept a connection, and wait out any lack of file descriptors. Trio would log ten tracebacks a second."""
    while True:
        try:
            return await listener.accept()
        except OSError as error:
            if find_shortage(error) is None:
                raise
            log.warning("cannot accept a stream: %s", error.strerror)
        await trio.sleep(ACCEPT_PAUSE_S)


class _BorrowedListener(trio.abc.Listener[trio.SocketStream]):
    """A listener that leaves its socket open, so that its reader can be restarted."""

    def __init__(self, listening: socket) -> None:
        self._listener = trio.SocketListener(trio.socket.from_stdlib_socket(listening))

    async def accept(self) -> trio.SocketStream:
        return await accept_stream(self._listener, _log)

    async def aclose(self) -> None:
        pass


class Endpoint:
    """Non-blocking sockets of one type. They are open inside a `with` block, and closed after it."""

    is_filtered = False
    """Whether `admits` can be false."""

    def __init__(self, address: Address, sockets: Sequence[socket]) -> None:
        self.address = address
        self._sockets = sockets

    @classmethod
    def of(cls, bound: socket, requested: Address | None = None) -> Endpoint:
        """Wrap a socket that this process has bound. `requested` supplies the zone."""
        address = Address(*bound.getsockname()[:2]) if requested is None else bound_address(bound, requested)
        return cls(address, [bound])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close this process's descriptors. `shutdown` is never called, because it would affect every holder."""
        for one in self._sockets:
            one.close()

    def admits(self, local_host: str) -> bool:
        """Return whether to serve a client that used this local address."""
        return True

    async def serve(self, read: Reader) -> None:
        """Run `read` for each socket, until canceled."""
        async with trio.open_nursery() as nursery:
            for one in self._sockets:
                nursery.start_soon(read, one)

    async def serve_streams(
        self, handler: Callable[[trio.SocketStream], Awaitable[None]], handler_nursery: trio.Nursery
    ) -> None:
        """Like `trio.serve_listeners`, for the connections that are admitted. The sockets stay open afterward."""

        async def admit(stream: trio.SocketStream) -> None:
            if self.admits(stream.socket.getsockname()[0]):
                await handler(stream)

        async def accept(listening: socket) -> None:
            listener = _BorrowedListener(listening)
            await trio.serve_listeners(admit, [listener], handler_nursery=handler_nursery)

        await self.serve(accept)


class InheritedEndpoint(Endpoint):
    """A service manager's sockets, and those that it takes to serve the rest of the configured address.

    A failure to bind one of the latter is only a warning. Exiting would take down the inherited sockets too, and each
    of their clients would start the agent again.
    """

    def __init__(
        self, address: Address, kind: SocketKind, sockets: Sequence[socket], name: str, *, ipv6_only: bool = False
    ) -> None:
        """`name` is the listener's, for warnings. With `ipv6_only`, the address `::` leaves IPv4 to another one.

        `address` may hold several addresses with the same port, because one wildcard socket can receive for them all.
        """
        super().__init__(address, sockets)
        self._kind = kind
        self._name = name
        self._configured_hosts = [one.host for one in each_address(address)]
        if any(map(is_dual_stack, each_address(address))) and not ipv6_only:
            self._configured_hosts.append(WILDCARDS[4])
        self._added: dict[str, socket] = {}
        self._problems: set[str] = set()
        self._needs_rescan = False
        self.is_filtered = any(map(self.exceeds_setting, sockets))

    def __enter__(self) -> Self:
        self._bind_missing()
        return self

    def close(self) -> None:
        super().close()
        for one in self._added.values():
            one.close()

    def exceeds_setting(self, inherited: socket) -> bool:
        """Return whether other hosts can reach a socket at an address that the setting does not include."""
        return not self._includes(host_of(inherited))

    def admits(self, local_host: str) -> bool:
        if not self.is_filtered:
            return True
        return self._includes(canonical_host(local_host.partition("%")[0]))

    def _includes(self, host: str) -> bool:
        return is_loopback(host) or any(covers(configured, host) for configured in self._configured_hosts)

    async def serve(self, read: Reader) -> None:
        readers: dict[socket, trio.CancelScope] = {}

        async def read_added(added: socket, scope: trio.CancelScope) -> None:
            with scope:
                await read(added)
            added.close()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(super().serve, read)
            while True:
                current = set(self._added.values())
                for added in current - readers.keys():
                    readers[added] = trio.CancelScope()
                    nursery.start_soon(read_added, added, readers[added])
                for gone in readers.keys() - current:
                    readers.pop(gone).cancel()
                if not self._needs_rescan:
                    return
                await trio.sleep(RESCAN_S)
                self._bind_missing()

    def _bind_missing(self) -> None:
        """Bind the addresses that have no socket, and forget those that the machine has lost."""
        self._needs_rescan = False
        problems = set()
        try:
            hosts = self._missing_hosts()
        except OSError as error:
            hosts = list(self._added)
            problems.add(f"{self._name} cannot list this machine's addresses: {error.strerror}")
        if len(hosts) > ADDED_MAX:
            problems.add(f"{self._name} serves only {ADDED_MAX} addresses: put {self.address} in the socket unit")
        kept, self._added = self._added, {}
        for host in hosts[:ADDED_MAX]:
            address = Address(host, self.address.port)
            try:
                self._added[host] = kept.get(host) or bind_socket(address, self._kind, ipv6_only=True)
            except OSError as error:
                self._needs_rescan = True
                is_tentative = error.errno == errno.EADDRNOTAVAIL and host not in self._configured_hosts
                if not is_tentative:  # a new IPv6 address is listed before it can be bound
                    reason = describe_bind_error(error, address, self._name)
                    problems.add(f"{reason}; retrying, or add that address to the socket unit")
        for problem in sorted(problems - self._problems):
            _log.warning("%s", problem)
        self._problems = problems

    def _missing_hosts(self) -> list[str]:
        """Return the addresses to bind, so that the whole configured address is served."""
        missing = []
        for host in self._configured_hosts:
            if self._is_inherited(host):
                continue
            is_blocked = any(covers(host, host_of(one), ipv6_only=True) for one in self._sockets)
            if is_blocked:
                self._needs_rescan = True
                own_hosts = _machine_hosts(AF_INET6 if ":" in host else AF_INET)
                missing += [own for own in own_hosts if not self._is_inherited(own)]
            else:
                missing.append(host)
        return missing

    def _is_inherited(self, host: str) -> bool:
        return any(receives(one, host) for one in self._sockets)


def _machine_hosts(family: int) -> list[str]:
    entries = (entry for interface in psutil.net_if_addrs().values() for entry in interface)
    return list(dict.fromkeys(entry.address for entry in entries if entry.family == family))
