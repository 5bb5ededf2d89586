"""Reads the records for a name and type from the catalog.

A service resolves to the instances that /v1/health/service lists as not critical, except that a node in doubt serves
the former list in place of a remnant (`api.facade.lookup`). The response code depends only on the name: one that exists
gets NOERROR for every type, with the SOA record if it has no records of that type.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from random import choice
from typing import Final

import msgspec
from dns.rcode import Rcode
from dns.rdatatype import ANY, CNAME, NS, PTR, SOA, SRV, TXT

from shoal.api.dns import records
from shoal.api.dns.endpoints import NODES_MIN, Endpoint, EndpointCache
from shoal.api.dns.hosts import Host, node_host, service_host
from shoal.api.dns.names import AddressName, Branch, NodeName, Reading, ServiceName, read_name
from shoal.api.dns.query import HEADER
from shoal.api.dns.records import Answer, Labels, Record, encode_glue, encode_name, encode_record, pointer
from shoal.api.dns.reverse import REVERSE_WATCHES, REVERSE_ZONES, find_pointer
from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode, TopicWatch
from shoal.api.facade.failover import FAILOVER_WATCHES
from shoal.api.facade.lookup import Lookup, filter_offers, restore_remnant, state_of
from shoal.api.facade.service_health import HealthFilter, Instance
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.address import Address
from shoal.protocol.catalog.dns import AGENT_SERVICE, GOSSIP_TAG, METRICS_ID
from shoal.protocol.catalog.read_policy import Api, ReadState, Result, decide
from shoal.protocol.catalog.registration import OWN_SERVICE
from shoal.protocol.memo import Memo

ALIASES_MAX: Final = 4
"""CNAME records in one answer. This also ends a loop."""
GLUE_MAX: Final = 8
"""Additional addresses for an SRV target that is itself the name of a service."""

_ADDRESSES: Final = -1
"""An internal query type that selects both A and AAAA."""


@dataclass(frozen=True, slots=True)
class Options:
    """The `dns_*` settings. Names are lowercase, and TTLs are in seconds."""

    domains: tuple[Labels, ...]
    node_ttl: int
    service_ttls: Mapping[str, int]
    negative_ttl: int
    only_passing: bool
    a_record_limit: int
    truncate: bool
    recursors: tuple[Address, ...] = ()
    recursion_networks: tuple[str, ...] = ()
    cached_nodes_min: int = NODES_MIN
    """The number of nodes from which a service's endpoints are cached. It has no setting, and changes no response."""

    def service_ttl(self, service: str) -> int:
        """Return the TTL for a service's exact name, or else for its longest prefix."""
        keys = (service, *(f"{service[:length]}*" for length in range(len(service), -1, -1)))
        return next((self.service_ttls[key] for key in keys if key in self.service_ttls), 0)


class Sources(msgspec.Struct):
    """The parts of the catalog that an answer was built from."""

    indexes: dict[TopicWatch, int] = msgspec.field(default_factory=dict)
    """The index of each topic before it was read."""
    is_cacheable: bool = True


@dataclass(frozen=True, slots=True)
class _Lookup:
    """One name to resolve: the question's, or the target of a CNAME or SRV record."""

    type: int
    domain: Labels
    owner: bytes
    """The owner name to give the records."""
    sources: Sources


class _Found(msgspec.Struct, frozen=True):
    """What a name that exists has for one type: records, an alias or nothing."""

    records: tuple[Record, ...] = ()
    alias: Labels = ()
    ttl: int = 0
    """The TTL of the CNAME record for `alias`, in seconds."""
    limit: int = 0


class Zone:
    """The records of all domains and of the reverse zones."""

    def __init__(self, facade: Facade, options: Options) -> None:
        self._facade = facade
        self._catalog = facade.catalog
        self._options = options
        self._domains = sorted((*options.domains, *REVERSE_ZONES), key=len, reverse=True)
        self._datacenters: Memo[set[str]] = Memo()
        self._endpoints = EndpointCache(facade.catalog, options.cached_nodes_min)

    def domain_of(self, name: Labels) -> Labels:
        """Return the longest domain that contains a name, or nothing."""
        return next((domain for domain in self._domains if name[-len(domain) :] == domain), ())

    def answer(self, wire_name: bytes, type: int, sources: Sources) -> Steps[Answer]:
        """Resolve a name in one of the domains, following aliases within them. Adds what it reads to `sources`."""
        name = records.decode_name(wire_name)
        lookup = _Lookup(type, self.domain_of(name), pointer(HEADER.size), sources)
        self._watch(sources, TopicWatch("nodes"))
        if name == lookup.domain and type in (SOA, NS, ANY):
            return self._answer_apex(lookup)
        found = yield from self._find(name, lookup)
        if found is None:
            if self._may_be_missing(name):
                return Answer(Rcode.SERVFAIL)
            return Answer(Rcode.NXDOMAIN, authority=(self._soa(lookup.domain),))
        aliases: list[Record] = []
        end = HEADER.size + len(wire_name) + 4
        visited = {name}
        while found.alias:
            name = found.alias
            target = encode_name(found.alias)
            aliases.append(Record(encode_record(lookup.owner, CNAME, found.ttl, target)))
            end += len(aliases[-1].wire)
            if type not in (CNAME, ANY) and not self.domain_of(name):
                return Answer(aliases=tuple(aliases), outside_target=target)
            if type in (CNAME, ANY) or len(aliases) == ALIASES_MAX or name in visited:
                return Answer(aliases=tuple(aliases))
            visited.add(name)
            lookup = replace(lookup, domain=self.domain_of(name), owner=pointer(end - len(target)))
            found = yield from self._find(name, lookup)
            if found is None and self._may_be_missing(name):
                return Answer(Rcode.SERVFAIL)
            found = found or _Found()
        authority = () if found.records else (self._soa(lookup.domain),)
        return Answer(Rcode.NOERROR, tuple(aliases), found.records, authority, found.limit)

    def _may_be_missing(self, name: Labels) -> bool:
        """Return whether a name that was not found may belong to a member that this node is missing."""
        return any(decide(Api.DNS, Result.NOTHING, state).error for state in self._states_of(name))

    def _states_of(self, name: Labels) -> list[ReadState]:
        """Return what this node knows of the datacenters in which each reading of a name would be."""
        completeness = self._catalog.completeness
        if not completeness.is_partial:  # the datacenter makes no difference
            return [completeness.state()]
        states = []
        for reading in self._readings(name):
            if isinstance(reading, ServiceName):
                states.append(state_of(self._facade, self._wanted(reading)))
            elif isinstance(reading, NodeName):
                states.append(completeness.state(reading.datacenter))
        # Without a reading, it is an address, or may be in a datacenter whose members are all missing.
        return states or [completeness.state()]

    def _watch(self, sources: Sources, *watches: TopicWatch) -> None:
        for watch in watches:
            sources.indexes.setdefault(watch, self._catalog.index(watch))

    def _readings(self, name: Labels) -> Iterator[Reading]:
        domain = self.domain_of(name)
        if domain not in self._options.domains:
            return iter(())
        datacenters = self._datacenters.get(self._catalog.index(TopicWatch("nodes")), self._read_datacenters)
        return read_name(name[: -len(domain)], self._catalog.datacenter.lower(), datacenters)

    def _read_datacenters(self) -> set[str]:
        return set(map(str.lower, self._catalog.datacenters()))

    def _find(self, name: Labels, lookup: _Lookup) -> Steps[_Found | None]:
        """Return what the first reading with records or an alias has, or None if the name does not exist."""
        if lookup.domain in REVERSE_ZONES:
            return (yield from self._find_reverse(name, lookup))
        result = None
        for reading in self._readings(name):
            found: _Found | None
            match reading:
                case ServiceName(service) if service == AGENT_SERVICE:
                    found = yield from self._find_agents(reading, lookup)
                case ServiceName():
                    found = yield from self._find_service(reading, lookup)
                case NodeName():
                    found = yield from self._find_node(reading, lookup)
                case AddressName(address):
                    found = _Found(_address_records([address], self._options.node_ttl, lookup))
                case Branch():
                    found = _Found()
            if found is not None and (found.records or found.alias):
                return found
            result = result or found
        return result

    def _find_reverse(self, name: Labels, lookup: _Lookup) -> Steps[_Found | None]:
        self._watch(lookup.sources, *REVERSE_WATCHES)
        target = yield from find_pointer(self._catalog, name, self._options.domains[0])
        if target and lookup.type in (PTR, ANY):
            return _Found((Record(encode_record(lookup.owner, PTR, self._options.node_ttl, target)),))
        return None if target is None else _Found()

    # --- nodes ----------------------------------------------------------------------------------

    def _node(self, name: str, datacenter: str) -> CatalogNode | None:
        """Find a node by its lowercase name only. The catalog also accepts IDs and `name.region`."""
        node = self._catalog.node(name, datacenter)
        return node if node is not None and node.name.lower() == name else None

    def _find_node(self, name: NodeName, lookup: _Lookup) -> Steps[_Found | None]:
        node = self._node(name.node, name.datacenter)
        ttl = self._options.node_ttl
        if node is None or node.datacenter.lower() != name.datacenter:
            for other in self._catalog.nodes_under(name.node):
                if other.datacenter.lower() == name.datacenter:
                    return _Found()
                yield
            return None
        host = node_host(node).for_type(lookup.type)
        if host.alias:
            return _Found(alias=host.alias, ttl=ttl)
        meta = node.meta.items() if lookup.type in (TXT, ANY) else ()
        texts = dict.fromkeys(records.txt_record(lookup.owner, ttl, key, value) for key, value in meta)
        return _Found((*_address_records(list(host.addresses), ttl, lookup), *texts))

    def _node_target(self, node: CatalogNode, host: Host, domain: Labels) -> tuple[bytes, tuple[bytes, ...]]:
        """Return a name that resolves to a node with an IP address, and the addresses of that name."""
        target = _qualify((*node.name.split("."), "node"), node.datacenter, domain)
        # Names may differ only in case.
        owner = node if node.name.islower() else self._node(node.name.lower(), node.datacenter)
        if target and owner is not None and owner.member_id == node.member_id:
            return target, host.addresses
        return _address_target(host, node.datacenter, domain)

    # --- services -------------------------------------------------------------------------------

    def _find_agents(self, name: ServiceName, lookup: _Lookup) -> Steps[_Found | None]:
        """Resolve the service `shoal`, adding the tag that seeds use to find the members' gossip ports.

        A user who registers instances under that name decides alone what it means: they may be another cluster's seeds.
        """
        found = yield from self._find_service(name, lookup)
        if found is not None or name.tag not in ("", GOSSIP_TAG):
            return found
        wanted = self._wanted(name)
        for node, services in self._catalog.instances(name.service):
            if wanted.covers(node) and any(one.value.id != METRICS_ID for one in services):
                return None
            yield
        members = yield from self._find_service(replace(name, service=OWN_SERVICE, tag=""), lookup)
        return members if name.tag or members is None else _Found()

    def _wanted(self, name: ServiceName) -> Lookup:
        tags = frozenset([name.tag] if name.tag else [])
        health = HealthFilter.for_dns(only_passing=self._options.only_passing)
        return Lookup(name.service, tags, health, name.datacenter, name.fails_over)

    def _find_service(self, name: ServiceName, lookup: _Lookup) -> Steps[_Found | None]:
        wanted = self._wanted(name)
        self._watch(lookup.sources, *wanted.candidate_watches)
        is_srv = lookup.type == SRV
        locate = partial(self._locate, is_srv=is_srv, domain=lookup.domain)
        endpoints = yield from self._endpoints.find(wanted, locate, (is_srv, lookup.domain))
        if name.fails_over:
            endpoints, state = self._fail_over(endpoints, wanted, lookup.sources)
        else:
            state = state_of(self._facade, wanted)
        if endpoints and (former := (yield from restore_remnant(self._facade, wanted))) is not None:
            endpoints = yield from gather(map(locate, former.instances))
        if not endpoints:
            return _Found() if (yield from self._is_branch(name)) else None
        is_partial = decide(Api.DNS, Result.ORDINARY, state).is_partial
        ttl = 0 if is_partial else self._options.service_ttl(name.service)
        return (yield from self._service_records(endpoints, ttl, lookup))

    def _fail_over(
        self, endpoints: list[Endpoint], wanted: Lookup, sources: Sources
    ) -> tuple[list[Endpoint], ReadState]:
        """Return the endpoints of the datacenter that serves a lookup, and what the choice was based on."""
        chosen = self._facade.failover.choose({one.datacenter for one in endpoints}, wanted.datacenter)
        if not chosen.is_local:
            self._watch(sources, *FAILOVER_WATCHES)
        if not chosen.is_found:
            return [], chosen.state
        return [one for one in endpoints if one.datacenter == chosen.datacenter], chosen.state

    def _is_branch(self, name: ServiceName) -> Steps[bool]:
        """Return whether a name lies above one that resolves, as `b.web.service` does for the tag `a.b`."""
        if not name.tag:
            return False
        untagged = self._wanted(replace(name, tag=""))
        offers = self._catalog.offers(name.service)
        suffix = f".{name.tag}"
        below = (
            (node, [one for one in services if any(tag.lower().endswith(suffix) for tag in one.value.tags)])
            for node, services in offers
        )
        return bool((yield from filter_offers(self._catalog, untagged, below)))

    def _service_records(self, endpoints: list[Endpoint], ttl: int, lookup: _Lookup) -> Steps[_Found]:
        if lookup.type == SRV:
            return _Found((yield from self._srv_records(endpoints, ttl, lookup)))
        addresses: list[bytes] = []
        aliases: set[Labels] = set()
        for endpoint in endpoints:
            host = endpoint.host.for_type(lookup.type)
            addresses += host.addresses
            if host.alias:
                aliases.add(host.alias)
            yield
        if addresses or not aliases:
            return _Found(_address_records(addresses, ttl, lookup), limit=self._options.a_record_limit)
        lookup.sources.is_cacheable &= len(aliases) == 1  # a name can have only one CNAME, so each query picks anew
        return _Found(alias=choice(list(aliases)), ttl=ttl)

    def _locate(self, instance: Instance, *, is_srv: bool, domain: Labels) -> Endpoint:
        """Return where an instance is. One that has no address, or names itself, is where its node is."""
        node = instance.node
        service = instance.service.value
        own = service_host(service, node)
        depends_on_other_nodes = False
        if own is not None and own.alias and not own.addresses:
            depends_on_other_nodes = bool(self.domain_of(own.alias))  # its readings depend on which datacenters exist
            if self._names_itself(instance, own.alias):
                own = None
        host = own or node_host(node)
        target = b""
        addresses: tuple[bytes, ...] = ()
        if is_srv and host.addresses:
            if own is None:
                target, addresses = self._node_target(node, host, domain)
                depends_on_other_nodes |= not node.name.islower()  # another node may own the lowercase name
            else:
                target, addresses = _address_target(host, node.datacenter, domain)
        weight = service.weight_when(instance.status) if is_srv else 0
        return Endpoint(node.datacenter.lower(), host, service.port, weight, target, addresses, depends_on_other_nodes)

    def _names_itself(self, instance: Instance, alias: Labels) -> bool:
        readings = self._readings(alias)
        return any(isinstance(one, ServiceName) and _matches(instance, self._wanted(one)) for one in readings)

    def _srv_records(self, endpoints: list[Endpoint], ttl: int, lookup: _Lookup) -> Steps[tuple[Record, ...]]:
        found: dict[Record, None] = {}
        alias_glue: dict[Labels, tuple[bytes, ...]] = {}
        for endpoint in endpoints:
            yield
            host = endpoint.host
            if host.addresses:
                target = endpoint.target
                glue = encode_glue(endpoint.target_addresses, ttl)
            elif host.alias:
                if host.alias not in alias_glue:
                    alias_glue[host.alias] = yield from self._alias_glue(host.alias, lookup.sources)
                target = encode_name(host.alias)
                glue = alias_glue[host.alias]
            else:
                continue
            found[records.srv_record(lookup.owner, ttl, endpoint.weight, endpoint.port, target, glue)] = None
        return tuple(found)

    def _alias_glue(self, name: Labels, sources: Sources) -> Steps[tuple[bytes, ...]]:
        """Return the address records of an SRV target, if it is in one of the domains."""
        domain = self.domain_of(name)
        found = (yield from self._find(name, _Lookup(_ADDRESSES, domain, b"", sources))) if domain else None
        return () if found is None else tuple(record.wire for record in found.records[:GLUE_MAX])

    # --- the domain itself ----------------------------------------------------------------------

    def _name_server(self, domain: Labels) -> tuple[bytes, tuple[bytes, ...]]:
        """Return this node's name and addresses."""
        domain = self._options.domains[0] if domain in REVERSE_ZONES else domain
        node = self._catalog.node(self._facade.members.local_id)
        if node is None:  # it has left the cluster, and is no longer in the catalog
            config = self._facade.config
            host = Host(((config.advertise or config.bind).packed_host(),))
            return _address_target(host, config.datacenter, domain)
        return self._node_target(node, node_host(node), domain)

    def _soa(self, domain: Labels) -> Record:
        server, _ = self._name_server(domain)
        mailbox = encode_name(("hostmaster", *domain))
        return records.soa_record(encode_name(domain), self._options.negative_ttl, server, mailbox, int(wall_time()))

    def _answer_apex(self, lookup: _Lookup) -> Answer:
        lookup.sources.is_cacheable = False  # the serial number is the current time
        server, addresses = self._name_server(lookup.domain)
        ttl = self._options.node_ttl
        ns = records.ns_record(lookup.owner, ttl, server, encode_glue(addresses, ttl))
        if lookup.type == SOA:
            return Answer(records=(self._soa(lookup.domain),), authority=(ns,))
        return Answer(records=(ns,) if lookup.type == NS else (self._soa(lookup.domain), ns))


def _matches(instance: Instance, wanted: Lookup) -> bool:
    is_named = instance.service.value.name.lower() == wanted.service
    return is_named and wanted.covers(instance.node) and wanted.has_tags(instance)


def _address_records(addresses: list[bytes], ttl: int, lookup: _Lookup) -> tuple[Record, ...]:
    """Return one record for each distinct address of the requested type."""
    return tuple(
        Record(encode_record(lookup.owner, type, ttl, address))
        for address in dict.fromkeys(addresses)
        if lookup.type in (type := records.address_type(address), ANY, _ADDRESSES)
    )


def _address_target(host: Host, datacenter: str, domain: Labels) -> tuple[bytes, tuple[bytes, ...]]:
    """Return the `HEX.addr` name of a host's main address, and the addresses of that name."""
    return _qualify((host.addresses[0].hex(), "addr"), datacenter, domain), host.addresses[:1]


def _qualify(labels: Labels, datacenter: str, domain: Labels) -> bytes:
    """Encode a name in a datacenter. A datacenter's name can be one character too long for a label; then omit it."""
    return encode_name((*labels, datacenter, *domain) if encode_name((datacenter,)) else (*labels, *domain))
