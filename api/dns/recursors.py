"""Relays queries to the servers of `--dns-recursor`, always in the configured order.

A forwarding loop cannot be recognized by a marker, because the servers in it may build their own queries. Instead,
a query waits for an earlier one with its question, so one that comes back waits for itself and times out. The
failure is then cached (RFC 9520), so that the other servers' retries cannot start the loop again.
"""

import logging
from collections import OrderedDict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio
from dns.rcode import Rcode

from shoal.api.dns.query import HEADER, Query
from shoal.api.dns.response import rcode_of
from shoal.api.dns.upstream import Attempt, Port, exchange_over_tcp
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.protocol.address import Address
from shoal.protocol.bounded import put_bounded

WAITING_MAX: Final = 2_048
"""Queries that wait for a recursor. It is below the server's limit, which leaves capacity for local names."""
PORTS_MAX: Final = 64
"""UDP sockets. Beyond this, only a server that has none gets another."""
STREAMS_MAX: Final = 128
ATTEMPT_S: Final = 2.0
LOOKUP_S: Final = 4.5
"""The time for all attempts. glibc waits 5 s."""
FAILURE_TTL_S: Final = 5.0
"""Longer than a lookup, so that it outlasts the retries of another agent in a loop."""
FAILURES_MAX: Final = 4_096

_log: Final = logging.getLogger("shoal.dns")


@dataclass(slots=True)
class _Lookup:
    query: Query
    is_tcp: bool
    done: trio.Event = field(default_factory=trio.Event)
    reply: bytes = b""
    answered_by: Address | None = None


class Recursors:
    """The lookups in flight, and their sockets."""

    def __init__(self, servers: Sequence[Address]) -> None:
        self._servers = servers
        self._attempt_s = min(ATTEMPT_S, LOOKUP_S / len(servers))
        self._waiting = 0
        self._lookups: dict[Hashable, _Lookup] = {}
        self._failed_until: OrderedDict[Hashable, float] = OrderedDict()
        self._ports: list[Port] = []
        self._streams = trio.Semaphore(STREAMS_MAX)

    async def resolve(self, query: Query, is_tcp: bool) -> bytes:
        """Return a recursor's reply, with the query's ID and spelling of the name; or nothing after a failure."""
        key = (query.name, query.type, query.record_class, query.flags, query.edns, is_tcp)
        if key in self._failed_until:
            if trio.current_time() < self._failed_until[key]:
                return b""
            del self._failed_until[key]
        if self._waiting >= WAITING_MAX:
            _log.warning("%d DNS queries are waiting for a recursor: further ones get SERVFAIL", WAITING_MAX)
            return b""
        lookup, end = _Lookup(query, is_tcp), HEADER.size + len(query.question)
        self._waiting += 1
        try:
            if (first := self._lookups.setdefault(key, lookup)) is lookup:
                await self._lead(key, lookup)
            else:
                await first.done.wait()
                await yield_if_busy()
                if first.query.packet[end:] == query.packet[end:]:
                    lookup = first
                elif first.answered_by:  # other EDNS options, such as a cookie, need a reply of their own
                    await self._try_servers(lookup, [first.answered_by])
        finally:
            self._waiting -= 1
        reply = lookup.reply
        return reply and query.packet[:2] + reply[2 : HEADER.size] + query.question + reply[end:]

    async def _lead(self, key: Hashable, lookup: _Lookup) -> None:
        try:
            await self._try_servers(lookup, self._servers)
        finally:
            del self._lookups[key]
            lookup.done.set()
        if lookup.answered_by is None:
            put_bounded(self._failed_until, key, trio.current_time() + FAILURE_TTL_S, FAILURES_MAX)

    async def _try_servers(self, lookup: _Lookup, servers: Sequence[Address]) -> None:
        """Try each server, and then once more each that did not respond, in case a datagram was lost."""
        deadline = trio.current_time() + LOOKUP_S
        remaining = [(server, False) for server in servers]
        while remaining and (now := trio.current_time()) < deadline:
            server, is_retry = remaining.pop(0)
            attempt = Attempt(lookup.query, trio.move_on_at(min(deadline, now + self._attempt_s)))
            reason = "no response; check that it is reachable and does not forward to this agent"
            try:
                with attempt.scope:
                    await self._exchange(server, attempt, lookup.is_tcp)
            except (OSError, EOFError, trio.BrokenResourceError) as error:
                reason = str(error) or reason
            if not attempt.reply:
                await yield_if_busy()
                _log.warning("the DNS recursor %s failed: %s", server, reason)
                if not is_retry:
                    remaining.append((server, True))
            elif (rcode := rcode_of(attempt.reply)) in (Rcode.REFUSED, Rcode.NOTIMP):
                _log.warning("the DNS recursor %s responded with %s", server, Rcode(rcode).name)
            else:
                lookup.reply = attempt.reply
                if rcode != Rcode.SERVFAIL:
                    lookup.answered_by = server
                    return

    async def _exchange(self, server: Address, attempt: Attempt, is_tcp: bool) -> None:
        """A port serves as many queries as there are open ports: one at low load, and up to 64 for 2,048 in flight."""
        if is_tcp:
            async with self._streams:
                return await exchange_over_tcp(server, attempt)
        port = next((one for one in reversed(self._ports) if one.server is server), None)
        if port is None or (len(self._ports) <= port.use_count and len(self._ports) < PORTS_MAX):
            self._ports.append(port := Port(server))
        try:
            return await port.exchange(attempt)
        finally:
            if not port.attempts:
                self._ports.remove(port)
                port.socket.close()
