"""What the HTTP API needs of a node to list the nodes, services and checks of the whole cluster.

Everything comes from this node's own memory. Each answer has an index: it is above 0, never falls while the process
lives, and grows whenever what that answer shows may have changed. `TopicWatch` names what an answer shows.

An iterator reads each node when it comes to it, and goes on whatever changed meanwhile: it leaves out nodes that have
gone, and may leave out those that have come.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, Protocol

from shoal.protocol.address import Address
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service

Coordinate = tuple[tuple[float, ...], float, float, float]
"""Serf's: eight dimensions, error, adjustment, height; seconds."""


@dataclass(frozen=True, slots=True)
class CatalogNode:
    """A member that has not left, or an external node, as the catalog lists it."""

    id: str
    """A UUID with the bytes of the member's id, as Consul's clients expect one; an external node's as registered, or
    empty."""
    member_id: str
    """26 letters; an external node's are a hash of its name."""
    name: str
    address: Address
    """Of its gossip; answers show the host. An external node's port is 0."""
    datacenter: str
    meta: Mapping[str, str]
    """The member's tags."""
    is_failed: bool
    coordinate: Coordinate | None
    create_index: int
    modify_index: int
    is_external: bool = False
    """Whether it runs no agent: it was registered, and nobody probes it."""
    tagged_addresses: Mapping[str, str] = field(default_factory=dict)
    """Of an external node, as registered; a member's are made of its address."""


Offer = tuple[CatalogNode, Sequence[Indexed[Service]]]
"""A node and some of its services, by id."""


@dataclass(frozen=True, slots=True)
class TopicWatch:
    """What an answer shows, so that only changes of that wake the tasks that wait for it."""

    kind: Literal["nodes", "services", "service", "node", "checks", "coordinates", "availability"]
    """`availability` changes when a node fails or returns, and when maintenance begins or ends."""
    name: str = ""
    """Of `service` and `checks` a service's name ("" in `checks`: all checks), of `node` a node's; in any case."""


class SyncView(Protocol):
    """The state of the node's first catalog sync. `NodeView.generation` and every index grow when it changes."""

    @property
    def unreadable_reason(self) -> str:
        """Why cluster-wide reads must fail now; empty if they may be served."""
        ...

    @property
    def is_partial(self) -> bool:
        """Whether the catalog may lack whole nodes, because the node expects peers and has not synced with them."""
        ...

    async def wait_readable(self) -> None:
        """Wait while the node waits for its first sync."""
        ...


class CatalogView(Protocol):
    """The cluster's services, by node and by name."""

    @property
    def datacenter(self) -> str:
        """This node's own."""
        ...

    def datacenters(self) -> tuple[str, ...]:
        """Return the data centres of all nodes, this node's first, the others by name."""
        ...

    def nodes(self) -> Iterator[CatalogNode]:
        """Yield all nodes by name, failed ones too."""
        ...

    def node(self, name: str) -> CatalogNode | None:
        """Find a node by name, id or "name.region"; if none has exactly this name, by one that differs in case."""
        ...

    def services(self) -> Iterator[Sequence[Indexed[Service]]]:
        """Yield the services of each node, in any order; cheaper than `nodes` with `services_of`."""
        ...

    def services_of(self, node: CatalogNode) -> Sequence[Indexed[Service]]:
        """Return a node's services by id."""
        ...

    def instances(self, service: str) -> Iterator[Offer]:
        """Yield the nodes of a service by name, each with its instances, whose names may differ in case."""
        ...

    def checks_of(self, node: CatalogNode) -> Sequence[ListedCheck]:
        """Return a node's checks by id, in any case; serfHealth is critical while this node holds the member failed."""
        ...

    @property
    def newest(self) -> int:
        """The largest index of any answer so far; a larger one is of another node, or of an earlier run."""
        ...

    def index(self, watch: TopicWatch) -> int:
        """Return the index of an answer; of a service that does not exist (yet) too."""
        ...

    async def wait(self, watch: TopicWatch, index: int) -> None:
        """Return once the index of an answer is above `index`. Waiting costs an event; cancel freely."""
        ...

    @property
    def sync(self) -> SyncView:
        """Whether the catalog may be served."""
        ...

    def leader(self, datacenter: str) -> str:
        """Return "ip:port" of the alive member with the smallest id in a data centre; empty: there is none."""
        ...

    def has_leader(self) -> bool:
        """Return whether the catalog has synced and any member is alive; the known-leader headers report this."""
        ...

    def alive_addresses(self, datacenter: str) -> Sequence[str]:
        """Return "ip:port" of all alive members in a data centre, sorted."""
        ...
