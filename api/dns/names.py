"""What a name in one of the domains means.

    [TAG.]SERVICE.service[.DC]      _SERVICE._TAG[.service][.DC]      NODE.node[.DC]      HEX.addr[.DC]
    SERVICE.query[.DC]              _SERVICE._TAG.query[.DC]

`.DC.dc` means the same as `.DC`. Tags and node names may contain dots, and a datacenter may be called `service`, so a
name can have several readings. It is a `query` name only if it cannot be read as a `service` or `node` name.
"""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

import msgspec

from shoal.api.dns.records import Labels
from shoal.protocol.catalog.dns import AGENT_SERVICE
from shoal.protocol.catalog.registration import OWN_SERVICE

_OWN_SERVICES: Final = (OWN_SERVICE, AGENT_SERVICE)
"""Their names have no further reading, or `_consul._tcp.service` would find a service `_tcp` with the tag `_consul`."""
_HEX: Final = re.compile(r"[0-9a-f]{8}|[0-9a-f]{32}")


@dataclass(frozen=True, slots=True)
class ServiceName:
    """The healthy instances of a service; all of them if `tag` is empty."""

    service: str
    tag: str
    datacenter: str
    fails_over: bool = False
    """Whether other datacenters are tried if this one has no such instance."""


@dataclass(frozen=True, slots=True)
class NodeName:
    """A member or an external node."""

    node: str
    datacenter: str


class AddressName(msgspec.Struct, frozen=True):
    """An IP address, spelled in hexadecimal."""

    address: bytes


class Branch(msgspec.Struct, frozen=True):
    """An empty non-terminal: a name without records that has names below it.

    It must not get NXDOMAIN, from which resolvers conclude that nothing below it exists (RFC 8020).
    """


Reading = ServiceName | NodeName | AddressName | Branch


def read_name(labels: Labels, own_datacenter: str, datacenters: Collection[str]) -> Iterator[Reading]:
    """Yield the readings of the labels that precede the domain, the preferred one first. All text is lowercase."""
    splits = [(labels, own_datacenter)]
    if labels:
        splits.append((labels[:-1], labels[-1]))
    if len(labels) > 1 and labels[-1] == "dc":
        splits.append((labels[:-2], labels[-2]))
    readings = list(_read_splits(splits, datacenters))
    for reading in readings:
        yield reading
        if isinstance(reading, ServiceName) and reading.service in _OWN_SERVICES:
            return
    if labels == ("dc",):
        yield Branch()
    if all(isinstance(one, Branch) for one in readings):
        for rest, datacenter in splits:
            if rest[-1:] == ("query",) and datacenter in datacenters:
                yield from _read_query(rest[:-1], datacenter)


def _read_splits(splits: list[tuple[Labels, str]], datacenters: Collection[str]) -> Iterator[Reading]:
    for rest, datacenter in splits:
        match rest:
            case ("addr",):
                yield Branch()
            case (digits, "addr") if _HEX.fullmatch(digits):
                yield AddressName(bytes.fromhex(digits))
            case _ if datacenter in datacenters:
                yield from _read_in_datacenter(rest, datacenter)


def _read_query(labels: Labels, datacenter: str) -> Iterator[Reading]:
    match labels:
        case (service, tag) if service.startswith("_") and tag.startswith("_"):
            yield ServiceName(service[1:], "" if tag == "_tcp" else tag[1:], datacenter, fails_over=True)
            if service[1:] in _OWN_SERVICES:
                return
        case (tag,) if tag.startswith("_"):
            yield Branch()
    yield ServiceName(".".join(labels), "", datacenter, fails_over=True) if labels else Branch()


def _read_in_datacenter(labels: Labels, datacenter: str) -> Iterator[Reading]:
    match labels:
        case (service, tag, "service") | (service, tag) if service.startswith("_") and tag.startswith("_"):
            yield ServiceName(service[1:], "" if tag == "_tcp" else tag[1:], datacenter)
        case (tag, "service") | (tag,) if tag.startswith("_"):
            yield Branch()
    match labels:
        case () | ("service",) | ("node",):
            yield Branch()
        case (*tags, service, "service"):
            yield ServiceName(service, ".".join(tags), datacenter)
        case (*parts, "node"):
            yield NodeName(".".join(parts), datacenter)
