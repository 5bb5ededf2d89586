"""The external entries of turnover histories, and the requests that write them.

Each datacenter has its own entries. Every registration has an address that no other has, so a lookup tells which write
a node is serving.
"""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

from shoal.simulations.operations.machine import SERVICE_PORT

FIXED_ADDRESS = "10.8.255.1"
"""The node's address for the entries whose service has its own."""


class Entry(NamedTuple):
    """An external node with one service.

    Writes to an odd number change the node's address, or deregister the node. The others do that to the service.
    """

    number: int
    datacenter: str

    @property
    def node(self) -> str:
        """The name of the node, which all datacenters use."""
        return f"ext{self.number}"

    @property
    def service(self) -> str:
        """The name of the service. It is unique, because the native API lists all datacenters together."""
        return f"{self.node}-{self.datacenter}"

    @property
    def dns_name(self) -> str:
        return f"{self.service}.service.{self.datacenter}.consul"


@dataclass(frozen=True, eq=False, slots=True)
class Write:
    """A registration, an update or a deregistration."""

    entry: Entry
    address: str
    """Empty for a deregistration."""
    at: float
    replaces: frozenset[Write] = field(repr=False)
    """The writes to this entry that its node is sure to have had. The order of any other two is open."""

    def __str__(self) -> str:
        what = f"the registration of {self.address}" if self.address else "the deregistration"
        return f"{what} at {self.at:.1f} s"

    @property
    def request(self) -> tuple[str, dict[str, Any]]:
        """The route and the body in Consul's API."""
        entry = self.entry
        changes_node = entry.number % 2 == 1
        body: dict[str, Any] = {"Datacenter": entry.datacenter, "Node": entry.node}
        if not self.address:
            return "/v1/catalog/deregister", body if changes_node else body | {"ServiceID": entry.service}
        service = {"Service": entry.service, "Port": SERVICE_PORT}
        if changes_node:
            return "/v1/catalog/register", body | {"Address": self.address, "Service": service}
        service["Address"] = self.address
        return "/v1/catalog/register", body | {"Address": FIXED_ADDRESS, "Service": service}


def nth_address(number: int) -> str:
    """Return the address for a history's registration with that number."""
    high, low = divmod(number, 256)
    return f"10.8.{high}.{low}"
