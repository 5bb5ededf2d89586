"""SRV lookups, which the system's resolver library does not offer through Python. Importing this loads dnspython."""

import dns.asyncbackend
import dns.asyncresolver
import dns.exception
import dns.name
import dns.rdatatype
import dns.resolver

from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address, format_host_port
from shoal.protocol.error import InvalidRequest

EDNS_PAYLOAD = 4_096
"""Without EDNS, Consul returns three records and does not say that there are more."""
LOOKUP_TIMEOUT_S = 5.0


async def lookup_srv(name: str, server: Address | None) -> list[str]:
    """Return the targets of a name's SRV records as host:port, in order of priority.

    A target is replaced by its IP addresses if the response includes them. A truncated response is retried over TCP.

    Args:
        server: The DNS server to query. None means the servers and search domains in resolv.conf.

    Raises:
        NoSuchName: the name does not exist, or has no SRV record.
        InvalidRequest: the lookup failed.
    """
    try:
        resolver = dns.asyncresolver.Resolver(configure=server is None)
        if server is not None:
            resolver.nameservers, resolver.port = [server.host], server.port
        resolver.use_edns(0, payload=EDNS_PAYLOAD)
        backend = dns.asyncbackend.get_backend("trio")
        answer = await resolver.resolve(name, "SRV", search=server is None, lifetime=LOOKUP_TIMEOUT_S, backend=backend)
    except (dns.resolver.NXDOMAIN, dns.resolver.NoAnswer):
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
