"""Builds the responses that need a recursor: for outside names, and for CNAMEs that lead to one."""

from collections.abc import Callable, Iterable
from functools import lru_cache
from ipaddress import IPv6Address, ip_address, ip_network
from typing import Final

import dns.message
import dns.name
import dns.rrset
from dns.flags import CD
from dns.rcode import Rcode
from dns.rdatatype import RdataType

from shoal.api.dns.query import Query
from shoal.api.dns.records import Answer
from shoal.api.dns.recursors import Question, Recursors
from shoal.api.dns.response import AA, DNSSEC_OK, RA, TC, TCP_SIZE_MAX, pack_response
from shoal.api.dns.zone import Options
from shoal.node.runtime.scheduler import yield_if_busy

CLIENTS_CACHED_MAX: Final = 1_024
"""Parsing a client's address takes about as long as a cached response."""


class Forwarder:
    """Decides who may use the recursors, and adds their records to responses."""

    def __init__(self, options: Options) -> None:
        self._recursors = Recursors(options.recursors)
        self._networks = tuple(map(ip_network, options.recursion_networks))
        self._domains = [dns.name.Name((*domain, "")) for domain in options.domains]
        self._truncate = options.truncate
        self.allows: Callable[[str], bool] = lru_cache(CLIENTS_CACHED_MAX)(self._allows)
        """Returns whether the client with this IP address may look up outside names."""

    def _allows(self, client: str) -> bool:
        ip = ip_address(client)
        if isinstance(ip, IPv6Address):
            ip = ip.ipv4_mapped or ip
        return ip.is_loopback or any(ip in network for network in self._networks)

    async def respond(self, query: Query, local: Answer, size_max: int) -> tuple[bytes, Rcode, bool] | None:
        """Complete a local answer, or forward the question if that answer has no outside target.

        Returns:
            The response, its code, and whether records were omitted; or None if no recursor answered.
        """
        name, _ = dns.name.from_wire(local.outside_target or query.name, 0)
        type = RdataType.make(query.type)
        if local.outside_target:  # the chain starts in an unsigned zone, so the client could not validate it
            question = Question(name, type)
        else:
            wants_dnssec = query.edns is not None and bool(query.edns.flags & DNSSEC_OK)
            question = Question(name, type, wants_dnssec, bool(query.flags & CD))
        if (upstream := await self._recursors.resolve(question)) is None:
            return None
        await yield_if_busy()
        # The response code for a local name depends only on that name, even if its target does not exist.
        rcode, flags = (Rcode.NOERROR, RA | AA) if local.outside_target else (upstream.rcode(), RA)
        start, _ = pack_response(query, Answer(rcode, local.aliases), TCP_SIZE_MAX, flags=flags, truncate=False)
        response = dns.message.from_wire(start)
        response.answer += self._without_own_names(upstream.answer)
        response.authority += self._without_own_names(upstream.authority)
        response.additional += self._without_own_names(upstream.additional)
        wire = bytearray(response.to_wire(max_size=size_max, prefer_truncation=True))
        is_cut = bool(wire[2] & TC >> 8)
        if not self._truncate:
            wire[2] &= ~(TC >> 8)
        return bytes(wire), rcode, is_cut

    def _without_own_names(self, section: Iterable[dns.rrset.RRset]) -> list[dns.rrset.RRset]:
        """Drop records in the agent's domains, which only the catalog may define."""
        return [one for one in section if not any(map(one.name.is_subdomain, self._domains))]
