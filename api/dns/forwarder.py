"""Responds with a recursor's help: for outside names, and for CNAMEs that lead to one.

A reply is relayed as it is. It is repacked only to follow a local CNAME, to drop records in the agent's domains, which
only the catalog may define, or to fit the client's size limit.
"""

import struct
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

import dns.exception
import dns.name
import dns.rdata
from dns.rcode import Rcode
from dns.rdatatype import CNAME

from shoal.api.dns.query import HEADER, Query
from shoal.api.dns.records import FIELDS, Answer, Record, encode_name, encode_record, pointer
from shoal.api.dns.recursors import Recursors
from shoal.api.dns.response import POINTER_MAX, RA, RD, is_answer, is_truncated, rcode_of
from shoal.api.dns.zone import Options
from shoal.node.runtime.scheduler import Steps, run_job

CLIENTS_CACHED_MAX: Final = 1_024
"""Parsing a client's address takes about as long as a cached response."""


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

    async def respond(self, query: Query, local: Answer, is_tcp: bool, size_max: int) -> bytes | Answer:
        """Complete a local answer, or else forward the query. Return a reply to relay, or an answer to pack."""
        sent = query
        if target := local.outside_target:
            question = target + query.question[-4:]
            sent = Query(0, RD, question, target, query.type, packet=HEADER.pack(0, RD, 1, 0, 0, 0) + question)
        reply = await self._recursors.resolve(sent, is_tcp and not target)
        if reply and is_truncated(reply) and (target or not self._truncate or self._mentions_domain(reply)):
            reply = await self._recursors.resolve(sent, is_tcp=True)
        if not reply or (target and not is_answer(reply)):
            return Answer(Rcode.SERVFAIL)
        try:
            must_repack = bool(target) or len(reply) > size_max
            if must_repack or (self._mentions_domain(reply) and await run_job(self._has_own_names, reply)):
                answer: Answer = await run_job(partial(self._repack, query, local), reply)
                return answer
        except (dns.exception.DNSException, struct.error):
            return Answer(Rcode.SERVFAIL)
        return reply[:3] + bytes([reply[3] | RA]) + reply[4:]

    def _mentions_domain(self, reply: bytes) -> bool:
        """Compression cannot split a label, so this search spares most replies from being parsed."""
        return any(map(reply.lower().__contains__, self._first_labels))

    def _is_own(self, name: dns.name.Name) -> bool:
        return any(map(name.is_subdomain, self._domains))

    def _has_own_names(self, reply: bytes) -> Steps[bool]:
        for _, name, _ in _find_records(reply):
            if self._is_own(name):
                return True
            yield
        return False

    def _repack(self, query: Query, local: Answer, reply: bytes) -> Steps[Answer]:
        """Append the reply's answer and authority records to the local aliases. Only owner names are compressed."""
        sections: tuple[list[Record], ...] = (list(local.aliases), [])
        end = HEADER.size + len(query.question) + sum(len(one.wire) for one in local.aliases)
        target = local.outside_target
        pointers = {target: pointer(end - len(target))} if target else {query.name: pointer(HEADER.size)}
        for section, name, at in _find_records(reply):
            yield
            if section < len(sections) and not self._is_own(name):
                type, record_class, ttl, size = FIELDS.unpack_from(reply, at)
                data = size and dns.rdata.from_wire(record_class, type, reply, at + FIELDS.size, size).to_wire()
                owner = name.to_digestable()
                sections[section].append(Record(encode_record(pointers.get(owner, owner), type, ttl, data or b"")))
                end += len(sections[section][-1].wire)
                if data and type == CNAME and not section and end <= POINTER_MAX:
                    pointers[data.lower()] = pointer(end - len(data))
        # The response code for a local name depends only on that name, even if its target does not exist.
        rcode = Rcode.NOERROR if target else Rcode.make(rcode_of(reply))
        return Answer(rcode, tuple(sections[0]), authority=tuple(sections[1]))


def _find_records(reply: bytes) -> Iterator[tuple[int, dns.name.Name, int]]:
    """Yield each record's section, its owner, and the offset of its `FIELDS`."""
    at = HEADER.size + dns.name.from_wire(reply, HEADER.size)[1] + 4
    for section, count in enumerate(HEADER.unpack_from(reply)[3:]):
        for _ in range(count):
            name, size = dns.name.from_wire(reply, at)
            yield section, name, at + size
            at += size + FIELDS.size + FIELDS.unpack_from(reply, at + size)[3]
