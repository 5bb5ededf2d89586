"""Queries the upstream servers of `--dns-recursor`. Importing this loads dnspython's clients.

Each lookup is a new query with a random ID and source port. Nothing but the question and the DNSSEC flags is taken from
the client.

A forwarding loop cannot be recognized by a marker, because the servers in it may build their own queries. Instead,
identical questions share one lookup, so a query that comes back waits for itself and times out. The failure is then
cached (RFC 9520), so that the other servers' retries cannot start the loop again.
"""

import logging
from collections import OrderedDict
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import dns.asyncbackend
import dns.asyncquery
import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
import trio
from dns.rdatatype import RdataType

from shoal.protocol.address import Address

WAITING_MAX: Final = 64
"""Queries that wait for a recursor. It is below the server's limits, which leaves capacity for local names."""
ATTEMPT_S: Final = 2.0
LOOKUP_S: Final = 4.5
"""The time for all attempts. glibc waits 5 s."""
FAILURE_TTL_S: Final = 5.0
"""Longer than a lookup, so that it outlasts the retries of another agent in a loop."""
FAILURES_MAX: Final = 4_096
PAYLOAD_SIZE: Final = 1_232
"""Avoids IP fragmentation. Larger responses are fetched over TCP."""

_log: Final = logging.getLogger("shoal.dns")


class Question(NamedTuple):
    """Everything that a recursor's response depends on."""

    name: dns.name.Name
    type: RdataType
    wants_dnssec: bool = False
    checking_disabled: bool = False


@dataclass(slots=True)
class _Lookup:
    done: trio.Event = field(default_factory=trio.Event)
    response: dns.message.Message | None = None


class Recursors:
    """Tries servers in order. One that does not respond moves to the end of the list."""

    def __init__(self, servers: Iterable[Address]) -> None:
        self._servers = list(servers)
        self._waiting = 0
        self._lookups: dict[Question, _Lookup] = {}
        self._failed_until: OrderedDict[Question, float] = OrderedDict()

    async def resolve(self, question: Question) -> dns.message.Message | None:
        """Return a NOERROR or NXDOMAIN response, or None after a failure. Callers share it, and must not modify it."""
        if question in self._failed_until:
            if trio.current_time() < self._failed_until[question]:
                return None
            del self._failed_until[question]
        if self._waiting >= WAITING_MAX:
            _log.warning("%d DNS queries are waiting for a recursor: further ones get SERVFAIL", WAITING_MAX)
            return None
        self._waiting += 1
        try:
            if (lookup := self._lookups.get(question)) is None:
                return await self._start_lookup(question)
            await lookup.done.wait()
            return lookup.response
        finally:
            self._waiting -= 1

    async def _start_lookup(self, question: Question) -> dns.message.Message | None:
        lookup = self._lookups[question] = _Lookup()
        try:
            with trio.move_on_after(LOOKUP_S):
                lookup.response = await self._try_servers(question)
        finally:
            del self._lookups[question]
            lookup.done.set()
        if lookup.response is None:
            self._failed_until[question] = trio.current_time() + FAILURE_TTL_S
            if len(self._failed_until) > FAILURES_MAX:
                self._failed_until.popitem(last=False)
        return lookup.response

    async def _try_servers(self, question: Question) -> dns.message.Message | None:
        """Try each server, and then once more each that did not respond, in case a datagram was lost."""
        attempts = [(server, False) for server in self._servers]
        while attempts:
            server, is_retry = attempts.pop(0)
            try:
                with trio.fail_after(ATTEMPT_S):
                    response = await _query(server, question)
            except (trio.TooSlowError, dns.exception.DNSException, OSError, EOFError) as error:
                reason = str(error) or "no response; check that it is reachable and does not forward to this agent"
                _log.warning("the DNS recursor %s failed: %s", server, reason)
                self._servers.remove(server)
                self._servers.append(server)
                if not is_retry:
                    attempts.append((server, True))
                continue
            if response.rcode() in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                return response
            if response.rcode() != dns.rcode.SERVFAIL:  # SERVFAIL usually concerns the name, not the server
                _log.warning("the DNS recursor %s responded with %s", server, dns.rcode.to_text(response.rcode()))
        return None


async def _query(server: Address, question: Question) -> dns.message.Message:
    query = dns.message.make_query(
        question.name, question.type, want_dnssec=question.wants_dnssec, payload=PAYLOAD_SIZE
    )
    if question.checking_disabled:
        query.flags |= dns.flags.CD
    response, _ = await dns.asyncquery.udp_with_fallback(
        query,
        server.host,
        port=server.port,
        ignore_unexpected=True,
        ignore_errors=True,
        one_rr_per_rrset=True,
        backend=dns.asyncbackend.get_backend("trio"),
    )
    return response
