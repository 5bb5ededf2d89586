"""Responds with a recursor's help: for outside names, and for CNAMEs that lead to one.

A reply is relayed as it is. It is repacked only to join it to the catalog's part of a CNAME chain, to drop records in
the agent's domains, which only the catalog may define, or to fit the client's size limit.
"""

import struct
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import lru_cache
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

import dns.exception
import dns.name
from dns.rcode import Rcode

from shoal.api.dns.chain import Chain
from shoal.api.dns.query import HEADER, DnsQuery, Edns
from shoal.api.dns.records import Answer, encode_name
from shoal.api.dns.recursors import Recursors
from shoal.api.dns.response import COPIED_FLAGS, DNSSEC_OK, RA, encode_opt, is_answer, is_truncated
from shoal.api.dns.zone import Options
from shoal.node.runtime.scheduler import run_job

CROSSINGS_MAX: Final = 4
"""Lookups at the recursors for one CNAME chain. This also ends a circular one."""
EDNS_SIZE: Final = 1_232
"""The payload size in the agent's own queries. A larger reply may be fragmented, which makes it easier to forge."""
CLIENTS_CACHED_MAX: Final = 1_024
"""Parsing a client's address takes about as long as a cached response."""

ReadCatalog = Callable[[DnsQuery], Awaitable[Answer]]


class Forwarder:
    """Decides who may use the recursors, and what becomes of their replies."""

    def __init__(self, options: Options, recursors: Recursors) -> None:
        self._recursors = recursors
        self._networks = tuple(map(ip_network, options.recursion_networks))
        self._domains = [dns.name.Name((*domain, "")) for domain in options.domains]
        self._first_labels = [encode_name(domain[:1])[:-1] for domain in options.domains]
        self._truncate = options.truncate
        self.allows: Callable[[str], bool] = lru_cache(CLIENTS_CACHED_MAX)(self._allows)
        """Returns whether the client with this IP address may look up outside names."""

    def _allows(self, client: str) -> bool:
        ip = ip_address(client)
        if isinstance(ip, IPv6Address):
            ip = ip.ipv4_mapped or ip
        return ip.is_loopback or any(ip in network for network in self._networks)

    async def respond(
        self, query: DnsQuery, local: Answer, is_tcp: bool, size_max: int, read: ReadCatalog
    ) -> bytes | Answer:
        """Complete a local answer, or else forward the query. Return a reply to relay, or an answer to pack."""
        chain = Chain(query, self._is_own)
        try:
            if not local.outside_target:
                return await self._forward(query, chain, is_tcp, size_max, read)
            answer = await self._complete(query, chain, await run_job(chain.add_local, local), read)
        except dns.exception.DNSException, struct.error:
            return Answer(Rcode.SERVFAIL)
        # The response code for a local name depends only on that name, even if its target does not exist.
        return replace(answer, rcode=Rcode.NOERROR) if answer.rcode == Rcode.NXDOMAIN else answer

    async def _forward(
        self, query: DnsQuery, chain: Chain, is_tcp: bool, size_max: int, read: ReadCatalog
    ) -> bytes | Answer:
        reply = await self._recursors.resolve(query, is_tcp)
        if reply and is_truncated(reply) and (not self._truncate or self._mentions_domain(reply)):
            reply = await self._recursors.resolve(query, is_tcp=True)
        if not reply:
            return Answer(Rcode.SERVFAIL)
        if len(reply) > size_max or (self._mentions_domain(reply) and await run_job(chain.concerns_catalog, reply)):
            return await self._complete(query, chain, await self._add_reply(query, chain, reply, read), read)
        return reply[:3] + bytes([reply[3] | RA]) + reply[4:]

    async def _complete(self, query: DnsQuery, chain: Chain, answer: Answer, read: ReadCatalog) -> Answer:
        """Look up the outside targets of an answer, until its chain ends."""
        for _ in range(CROSSINGS_MAX):
            if not answer.outside_target:
                break
            sent = _ask_for(chain.name, query)
            reply = await self._recursors.resolve(sent, is_tcp=False)
            if reply and is_truncated(reply):
                reply = await self._recursors.resolve(sent, is_tcp=True)
            if not (reply and is_answer(reply)):
                return Answer(Rcode.SERVFAIL)
            answer = await self._add_reply(query, chain, reply, read)
        return Answer(Rcode.SERVFAIL) if answer.outside_target else answer

    async def _add_reply(self, query: DnsQuery, chain: Chain, reply: bytes, read: ReadCatalog) -> Answer:
        """Add a reply to the chain, and then the catalog's answer if the reply leads there."""
        answer: Answer | None = await run_job(chain.add_reply, reply)
        if answer is not None:
            return answer
        local = await read(_ask_for(chain.name, query))
        if local.rcode == Rcode.SERVFAIL:
            return local
        completed: Answer = await run_job(chain.add_local, local)
        return completed

    def _mentions_domain(self, reply: bytes) -> bool:
        """Compression cannot split a label, so this search spares most replies from being parsed."""
        return any(map(reply.lower().__contains__, self._first_labels))

    def _is_own(self, name: dns.name.Name) -> bool:
        return any(map(name.is_subdomain, self._domains))


def _ask_for(name: bytes, query: DnsQuery) -> DnsQuery:
    """Return a query for another name, with the same type and DNSSEC flags."""
    flags = query.flags & COPIED_FLAGS
    question = name + query.question[-4:]
    wants_signatures = query.edns is not None and query.edns.flags & DNSSEC_OK
    edns = Edns(EDNS_SIZE, 0, DNSSEC_OK) if wants_signatures else None
    opt = encode_opt(EDNS_SIZE, Rcode.NOERROR, DNSSEC_OK) if wants_signatures else b""
    packet = HEADER.pack(0, flags, 1, 0, 0, bool(opt)) + question + opt
    return DnsQuery(0, flags, question, name, query.type, query.record_class, edns, packet)
