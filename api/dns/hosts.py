"""Interprets the addresses in the catalog, which may be any text."""

from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final, NamedTuple

from shoal.api.dns.records import Labels, encode_name
from shoal.api.facade.catalog import CatalogNode
from shoal.protocol.catalog.service import Service

TAGGED: Final = {"lan_ipv4": 4, "lan_ipv6": 16}
"""The tagged addresses that supply the other IP version, with their packed sizes."""


class Host(NamedTuple):
    """Where a node or an instance is: at IP addresses or at a host name. An unusable address has neither."""

    addresses: tuple[bytes, ...] = ()
    """Packed, with the main address first."""
    alias: Labels = ()
    """In lowercase."""


def node_host(node: CatalogNode) -> Host:
    """Return a node's location."""
    return read_host(node.address.host, node.tagged_addresses)


def service_host(service: Service) -> Host:
    """Return the location of an instance that has its own address."""
    return read_host(service.address, {network: address for network, address, _ in service.tagged_addresses})


def read_host(text: str, tagged: Mapping[str, str]) -> Host:
    """Return the location that an address and its tagged addresses describe."""
    if not (main := _pack(text)):
        labels = tuple(text.lower().removesuffix(".").split("."))
        return Host(alias=labels) if encode_name(labels) and not labels[-1].isdecimal() else Host()
    others = ((_pack(tagged[network]), size) for network, size in TAGGED.items() if network in tagged)
    return Host((main, *(address for address, size in others if len(address) == size != len(main))))


def _pack(text: str) -> bytes:
    try:
        return ip_address(text).packed
    except ValueError:
        return b""
