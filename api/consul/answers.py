"""The response types of the Consul dialect. `serialize` builds them; OpenAPI and the filter fields derive from them."""

from collections.abc import Sequence
from typing import Any, NotRequired, TypedDict


class ConsulMember(TypedDict):
    """A member as Consul lists its agents."""

    Name: str
    Addr: str
    Port: int
    Tags: dict[str, str]
    """The member's tags, plus those that a Consul server would have."""
    Status: int
    """1 alive, 2 leaving, 3 left, 4 failed; a suspect is alive."""
    ProtocolMin: int
    ProtocolMax: int
    ProtocolCur: int
    DelegateMin: int
    DelegateMax: int
    DelegateCur: int


class ConsulEvent(TypedDict):
    """A user event."""

    ID: str
    Name: str
    Payload: bytes | None
    NodeFilter: str
    ServiceFilter: str
    TagFilter: str
    Version: int
    LTime: int
    """The Lamport time; 0 in the response to firing the event."""


class ConsulCoordinate(TypedDict):
    """A network coordinate. The distance between two coordinates estimates the round-trip time in seconds."""

    Vec: Sequence[float]
    Error: float
    Adjustment: float
    Height: float


class ConsulSelf(TypedDict):
    """The responding node. `--loopback-reads` opens only `Config.NodeName` and `Config.Datacenter`."""

    Config: dict[str, Any]
    """All keys of Consul's configuration; unsupported settings are zero or empty."""
    DebugConfig: NotRequired[dict[str, Any]]
    Coord: NotRequired[ConsulCoordinate | None]
    Member: NotRequired[ConsulMember]
    Stats: NotRequired[dict[str, dict[str, str]]]
    Meta: NotRequired[dict[str, str]]


class ConsulHost(TypedDict):
    """Information about the node's host."""

    Memory: dict[str, Any]
    CPU: list[dict[str, Any]]
    Host: dict[str, Any]
    Disk: dict[str, Any]
    CollectionTime: int
    """Unix nanoseconds."""
    Errors: None


class ConsulWeights(TypedDict):
    """An instance's relative load-balancing weights, for clients to use."""

    Passing: int
    Warning: int


class ConsulTaggedAddress(TypedDict):
    """An address for clients in one network."""

    Address: str
    Port: int


class ConsulService(TypedDict):
    """An instance of a service."""

    ID: str
    Service: str
    """Its name."""
    Tags: Sequence[str]
    Meta: dict[str, str]
    Port: int
    Address: str
    """If empty, use the node's address."""
    Weights: ConsulWeights
    EnableTagOverride: bool
    TaggedAddresses: NotRequired[dict[str, ConsulTaggedAddress]]
    SocketPath: NotRequired[str]
    CreateIndex: NotRequired[int]
    """Only in the catalog."""
    ModifyIndex: NotRequired[int]


class ConsulHashedService(ConsulService):
    """An instance, with a hash that changes when anything else does."""

    Datacenter: str
    ContentHash: str


class ConsulCheck(TypedDict):
    """A check."""

    Node: str
    CheckID: str
    Name: str
    Status: str
    """`passing`, `warning` or `critical`."""
    Notes: str
    Output: str
    ServiceID: str
    """Empty for a node check."""
    ServiceName: str
    ServiceTags: Sequence[str]
    Type: str
    Definition: dict[str, Any]
    CreateIndex: int
    ModifyIndex: int


class ConsulLocalHealth(TypedDict):
    """A service of this node with its health."""

    AggregatedStatus: str
    """`passing`, `warning`, `critical` or `maintenance`: the worst of the checks."""
    Service: ConsulService | None
    Checks: list[ConsulCheck] | None


class ConsulNode(TypedDict):
    """A node."""

    ID: str
    Node: str
    """Its name."""
    Address: str
    Datacenter: str
    TaggedAddresses: dict[str, str]
    Meta: dict[str, str]
    CreateIndex: int
    ModifyIndex: int


class ConsulNodeServices(TypedDict):
    """A node with its services by ID."""

    Node: ConsulNode
    Services: dict[str, ConsulService]


class ConsulNodeServiceList(TypedDict):
    """A node and a list of its services. Both are null for an unknown node."""

    Node: ConsulNode | None
    Services: list[ConsulService] | None


class ConsulInstance(TypedDict):
    """An instance of a service, with its node."""

    ID: str
    """The node's ID."""
    Node: str
    Address: str
    """The node's address."""
    Datacenter: str
    TaggedAddresses: dict[str, str]
    NodeMeta: dict[str, str]
    ServiceKind: str
    ServiceID: str
    ServiceName: str
    ServiceTags: Sequence[str]
    ServiceAddress: str
    """If empty, use the node's address."""
    ServiceWeights: ConsulWeights
    ServiceMeta: dict[str, str]
    ServicePort: int
    ServiceEnableTagOverride: bool
    ServiceTaggedAddresses: NotRequired[dict[str, ConsulTaggedAddress]]
    ServiceSocketPath: NotRequired[str]
    CreateIndex: int
    ModifyIndex: int


class ConsulHealthEntry(TypedDict):
    """A service instance with its node and the checks that apply to it."""

    Node: ConsulNode
    Service: ConsulService
    Checks: list[ConsulCheck]


class ConsulQueryFailover(TypedDict):
    """Where a query looks after its own datacenter: in the `NearestN` nearest, or in `Datacenters`."""

    NearestN: int
    Datacenters: list[str] | None


class ConsulQueryService(TypedDict):
    """Which instances a query selects."""

    Service: str
    Failover: ConsulQueryFailover
    OnlyPassing: bool
    IgnoreCheckIDs: None
    Near: str
    Tags: None
    NodeMeta: None
    ServiceMeta: None
    Connect: bool


class ConsulQueryTemplate(TypedDict):
    """Which names a query matches."""

    Type: str
    Regexp: str
    RemoveEmptyTags: bool


class ConsulQuery(TypedDict):
    """A prepared query."""

    ID: str
    Name: str
    Session: str
    Token: str
    Template: ConsulQueryTemplate
    Service: ConsulQueryService
    DNS: dict[str, str]
    CreateIndex: int
    ModifyIndex: int


class ConsulQueryExplanation(TypedDict):
    """The query that a name executes."""

    Query: ConsulQuery
    Index: int
    LastContact: int
    KnownLeader: bool
    ConsistencyLevel: str


class ConsulQueryResult(TypedDict):
    """The healthy instances of a service in the first datacenter that has any."""

    Service: str
    Nodes: list[ConsulHealthEntry]
    DNS: dict[str, str]
    Datacenter: str
    Failovers: int
    Index: int
    LastContact: int
    KnownLeader: bool
    ConsistencyLevel: str


class ConsulPlace(TypedDict):
    """The coordinate of a node."""

    Node: str
    Segment: str
    Coord: ConsulCoordinate


class ConsulDatacenterPlaces(TypedDict):
    """The coordinates of a datacenter's nodes."""

    Datacenter: str
    AreaID: str
    Coordinates: list[ConsulPlace]


class ConsulAllowed(TypedDict):
    """Whether one service may connect to another."""

    Allowed: bool


Members = list[ConsulMember]
LocalServices = dict[str, ConsulService]
LocalChecks = dict[str, ConsulCheck]
LocalHealthList = list[ConsulLocalHealth]
Nodes = list[ConsulNode]
NodeServices = ConsulNodeServices | None
"""null: there is no such node."""
ServiceTags = dict[str, list[str]]
Instances = list[ConsulInstance]
Checks = list[ConsulCheck]
HealthEntries = list[ConsulHealthEntry]
Coordinates = list[ConsulPlace]
DatacenterCoordinates = list[ConsulDatacenterPlaces]
Intentions = dict[str, None]
Texts = list[str]
Empty = list[Any]
"""A list that is always empty."""
