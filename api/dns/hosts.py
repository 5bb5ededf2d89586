"""Interprets the addresses in the catalog, which may be any text.

As in Consul, an IPv4-mapped address counts as IPv4, and the tagged addresses `lan_ipv4` and `lan_ipv6` take precedence
for their IP version.
"""

from collections.abc import Mapping
from typing import NamedTuple, Self

from dns.rdatatype import AAAA, A

from shoal.api.dns.records import Labels, address_type, encode_name
from shoal.api.facade.catalog import CatalogNode
from shoal.protocol.address import pack_host
from shoal.protocol.catalog.dns import lan_addresses
from shoal.protocol.catalog.service import Service


class Host(NamedTuple):
    """Where a node or an instance is: at IP addresses, at a host name, or both. An unusable address has neither."""

    addresses: tuple[bytes, ...] = ()
    """Packed, at most one per IP version. SRV targets spell the first."""
    alias: Labels = ()
    """In lowercase."""

    def for_type(self, type: int) -> Self:
        """Return only the addresses or only the host name, whichever answers a query of this type."""
        if not (self.alias and self.addresses):
            return self
        is_missing = type in (A, AAAA) and type not in map(address_type, self.addresses)
        return self._replace(addresses=()) if is_missing else self._replace(alias=())


def node_host(node: CatalogNode) -> Host:
    """Return a node's location."""
    return read_host(node.address.host, node.tagged_addresses)


def service_host(service: Service, node: CatalogNode) -> Host | None:
    """Return an instance's location, or None if that is simply its node's."""
    tagged = {network: address for network, address, _ in service.tagged_addresses}
    if service.address:
        return read_host(service.address, tagged)
    if not (own := lan_addresses(tagged)):
        return None
    inherited = node_host(node)
    return Host((*own.values(), *(one for one in inherited.addresses if len(one) not in own)), inherited.alias)


def read_host(text: str, tagged: Mapping[str, str]) -> Host:
    """Return the location that an address and its tagged addresses describe."""
    lan = lan_addresses(tagged)
    if main := pack_host(text):
        return Host(tuple(({len(main): main} | lan).values()))
    labels = tuple(text.lower().removesuffix(".").split("."))
    is_malformed_ip = len(labels) > 1 and all(map(str.isdecimal, labels))
    return Host(tuple(lan.values()), labels if encode_name(labels) and not is_malformed_ip else ())
