"""Shares lookups between equal queries, and ends forwarding loops.

A forwarding loop cannot be recognized by a marker, because the servers in it may build their own queries. Instead,
a query waits for an earlier one with its question, so one that comes back waits for itself. A query that comes back
after its lookup is over starts the loop again, until that recursor has failed the question for long enough to be
skipped. A brief failure is no evidence of a loop, and neither is a refusal.
"""

import logging
from collections.abc import Hashable, Sequence
from typing import Final

import trio

from shoal.api.dns.lookup import Lookup
from shoal.api.dns.query import HEADER, DnsQuery
from shoal.api.dns.upstream import create_recursors
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.address import Address

WAITING_MAX: Final = 2_048
"""Queries that wait for a recursor. It is below the server's limit, which leaves capacity for local names."""

_log: Final = logging.getLogger("shoal.dns")


class Recursors:
    """The lookups in flight."""

    _nursery: trio.Nursery

    def __init__(self, servers: Sequence[Address], supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._recursors = create_recursors(servers)
        self._waiting = 0
        self._lookups: dict[Hashable, Lookup] = {}

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        """Host the lookups' attempts until canceled. Start this before calling `resolve`."""
        async with trio.open_nursery() as self._nursery:
            task_status.started()
            await trio.sleep_forever()

    async def resolve(self, query: DnsQuery, is_tcp: bool) -> bytes:
        """Return a recursor's reply, with the query's ID and spelling of the name; or nothing after a failure."""
        await trio.lowlevel.checkpoint_if_cancelled()  # when the server is canceled, `run` may be the first to end
        key = (query.name, query.type, query.record_class, query.flags, query.edns, is_tcp)
        if self._waiting >= WAITING_MAX:
            _log.warning("%d DNS queries are waiting for a recursor: further ones get SERVFAIL", WAITING_MAX)
            return b""
        self._waiting += 1
        try:
            if first := self._lookups.get(key):
                reply = await self._follow(first, query, is_tcp)
            else:
                reply = await self._lead(key, query, is_tcp)
        finally:
            self._waiting -= 1
        end = HEADER.size + len(query.question)
        return reply and query.packet[:2] + reply[2 : HEADER.size] + query.question + reply[end:]

    async def _lead(self, key: Hashable, query: DnsQuery, is_tcp: bool) -> bytes:
        lookup = Lookup(query, is_tcp, [one for one in self._recursors if key not in one.failures], self._supervisor)
        self._lookups[key] = lookup
        try:
            await lookup.run(self._nursery)
        finally:
            del self._lookups[key]
        if lookup.answered_by:
            lookup.answered_by.failures.forget(key)
        for recursor in lookup.suspects():
            recursor.failures.record(key, lookup.started_at)
        return lookup.reply

    async def _follow(self, first: Lookup, query: DnsQuery, is_tcp: bool) -> bytes:
        await first.done.wait()
        await yield_if_busy()
        end = HEADER.size + len(query.question)
        if first.query.packet[end:] == query.packet[end:]:
            return first.reply
        if first.answered_by is None:
            return b""
        await trio.lowlevel.checkpoint_if_cancelled()  # as in `resolve`
        # Other EDNS options, such as a cookie, need their own reply.
        own = Lookup(query, is_tcp, [first.answered_by], self._supervisor)
        await own.run(self._nursery)
        return own.reply
