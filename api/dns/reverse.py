"""The index for reverse lookups."""

from ipaddress import ip_address
from typing import Final

from shoal.api.dns.hosts import node_host, service_host
from shoal.api.dns.records import Labels, encode_name
from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.node.runtime.scheduler import Steps

REVERSE_ZONES: Final = (("in-addr", "arpa"), ("ip6", "arpa"))
REVERSE_WATCHES: Final = (TopicWatch("nodes"), TopicWatch("services"))


class ReverseIndex:
    """Maps reverse names to the names of nodes and services. The first lookup after a change rebuilds it."""

    def __init__(self, catalog: CatalogView, domain: Labels) -> None:
        self._catalog = catalog
        self._domain = domain
        self._indexes: list[int] = []
        self._targets: dict[Labels, bytes] = {}

    def find(self, name: Labels) -> Steps[bytes | None]:
        """Return a name's PTR target. It is empty for a network with known addresses, and None for an unknown name."""
        indexes = list(map(self._catalog.index, REVERSE_WATCHES))
        if indexes != self._indexes:
            self._targets = yield from self._build()
            self._indexes = indexes
        return self._targets.get(name)

    def _build(self) -> Steps[dict[Labels, bytes]]:
        """If an address has several names, prefer a node to a service, and then this datacenter to others."""
        best: dict[bytes, tuple[bool, bool, bytes]] = {}
        for node in self._catalog.nodes():
            named = [(False, (*node.name.split("."), "node"), node_host(node))]
            for service in (one.value for one in self._catalog.services_of(node) if one.value.address):
                named.append((True, (service.name, "service"), service_host(service)))
                yield
            for is_service, labels, host in named:
                if target := encode_name((*labels, node.datacenter, *self._domain)):
                    rank = (is_service, node.datacenter != self._catalog.datacenter, target)
                    best |= {address: min(rank, best.get(address, rank)) for address in host.addresses}
                yield
        targets: dict[Labels, bytes] = dict.fromkeys(REVERSE_ZONES, b"")
        for address, (_, _, target) in best.items():
            name = tuple(ip_address(address).reverse_pointer.split("."))
            targets |= {name[start:]: b"" for start in range(1, len(name) - 2)}
            targets[name] = target
            yield
        return targets
