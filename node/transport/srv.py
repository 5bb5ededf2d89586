"""SRV lookups, which the system's resolver library does not offer through Python. Importing this loads dnspython."""

import re
from contextlib import suppress
from copy import copy

import dns.asyncbackend
import dns.asyncresolver
import dns.exception
import dns.name
import dns.rdatatype
import dns.resolver
import trio

from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address, format_host_port
from shoal.protocol.catalog.dns import AGENT_SERVICE, GOSSIP_TAG
from shoal.protocol.error import InvalidRequest

EDNS_PAYLOAD = 4_096
"""Without EDNS, Consul returns three records and does not say that there are more."""
LOOKUP_TIMEOUT_S = 5.0
"""For each name server, over all search domains."""
NEXT_SERVER_DELAY_S = 1.0
"""How long a name server may stay silent before the next one is queried as well."""

_ABSENT = (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer)
_AGENT_SERVICE_NAME = re.compile(
    rf"(?:{AGENT_SERVICE}|_{AGENT_SERVICE}\._tcp)\.service\.(.+)|_{AGENT_SERVICE}\._tcp\.((?:.+\.)?(?:consul|shoal)\.?)",
    re.IGNORECASE,
)
"""The forms of `shoal.service.consul`. Either group is the optional datacenter and the domain."""


async def lookup_srv(name: str, server: Address | None) -> list[str]:
    """Return the targets of a name's SRV records as host:port, in order of priority.

    A target is replaced by its IP addresses if the response includes them. A truncated response is retried over TCP.

    In an agent's DNS, `shoal.service.consul` lists HTTP ports, so `gossip.shoal.service.consul` is tried before it.

    Args:
        server: The DNS server to query. None means the servers and search domains in resolv.conf.

    Raises:
        NoSuchName: the name does not exist, or has no SRV record.
        InvalidRequest: the lookup failed.
    """
    if match := _AGENT_SERVICE_NAME.fullmatch(name):
        with suppress(InvalidRequest):  # other servers need not have that name
            return await _lookup(f"{GOSSIP_TAG}.{AGENT_SERVICE}.service.{match[1] or match[2]}", server)
    return await _lookup(name, server)


async def _lookup(name: str, server: Address | None) -> list[str]:
    try:
        resolver = dns.asyncresolver.Resolver(configure=server is None)
        if server is not None:
            resolver.nameservers, resolver.port = [server.host], server.port
        resolver.use_edns(0, payload=EDNS_PAYLOAD)
        answer = await _query_servers(resolver, name, search=server is None)
    except _ABSENT:
        raise NoSuchName(f"the name {name!r} has no SRV record") from None
    except (dns.exception.DNSException, OSError) as error:
        raise InvalidRequest(f"the SRV lookup of {name!r} failed: {error}") from None
    hosts: dict[dns.name.Name, list[str]] = {}
    for records in answer.response.additional:
        if records.rdtype in (dns.rdatatype.A, dns.rdatatype.AAAA):
            hosts.setdefault(records.name, []).extend(record.to_text() for record in records)
    return [
        format_host_port(host, record.port)
        for record in sorted(answer, key=lambda record: record.priority)
        if record.port and record.target != dns.name.root  # RFC 2782: the target "." means that there is no service
        for host in hosts.get(record.target) or [record.target.to_text()]
    ]


async def _query_servers(resolver: dns.asyncresolver.Resolver, name: str, *, search: bool) -> dns.resolver.Answer:
    """Query the name servers in order, with overlapping attempts, and return the first answer that has records.

    dnspython alone would wait for a silent server once per search domain, and run out of time. A negative answer stops
    further attempts, but does not cancel those in progress: a slow private server may know what a public one does not.
    """
    backend = dns.asyncbackend.get_backend("trio")
    answers: list[dns.resolver.Answer] = []
    errors: list[Exception] = []

    async def query(single: dns.asyncresolver.Resolver, failed: trio.Event) -> None:
        try:
            answers.append(await single.resolve(name, "SRV", search=search, lifetime=LOOKUP_TIMEOUT_S, backend=backend))
            nursery.cancel_scope.cancel()
        except (dns.exception.DNSException, OSError) as error:
            errors.append(error)
            failed.set()

    async with trio.open_nursery() as nursery:
        for server in resolver.nameservers:
            single = copy(resolver)
            failed = trio.Event()
            single.nameservers = [server]
            nursery.start_soon(query, single, failed)
            with trio.move_on_after(NEXT_SERVER_DELAY_S):
                await failed.wait()
            if any(isinstance(error, _ABSENT) for error in errors):
                break
    if answers:
        return answers[0]
    raise max(errors, key=lambda error: isinstance(error, _ABSENT))
