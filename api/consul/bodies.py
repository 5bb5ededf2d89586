"""The request bodies of the Consul dialect, for OpenAPI. A test compares them with the fields that the handlers read.

Keys match regardless of case and underscores. Null counts as missing. An unknown key is an error, unless
`protocol.catalog.unused_fields` lists it.
"""

from typing import Any, TypedDict

Duration = str
"""`10s`, `1m30s`, or a number of nanoseconds."""


class ConsulTenancyBody(TypedDict, total=False):
    """Fields of every body, service and check."""

    Namespace: str
    """Rejected unless empty or `default`."""
    Partition: str
    """Rejected unless empty or `default`."""
    PeerName: str
    """Rejected unless empty."""
    SamenessGroup: str
    """Rejected unless empty."""


class ConsulConnectBody(TypedDict, total=False):
    """Service mesh settings. They are ignored with a warning."""

    SidecarService: dict[str, Any]
    """No proxy is registered."""


class ConsulWeightsBody(TypedDict, total=False):
    """An instance's relative load-balancing weights, for clients to use."""

    Passing: int
    Warning: int


class ConsulAddressBody(TypedDict, total=False):
    """An address for clients in one network."""

    Address: str
    Port: int


class ConsulServiceCheckBody(ConsulTenancyBody, total=False):
    """A check. Its type is the first of TTL, HTTP, TCP, GRPC, Docker and Args that is set."""

    ID: str
    CheckID: str
    """The same as ID."""
    Name: str
    Notes: str
    Status: str
    """Initial status: `passing`, `warning` or `critical`."""
    Interval: Duration
    Timeout: Duration
    TTL: Duration
    """The check turns critical if the service does not update it within this time."""
    HTTP: str
    """URL to request."""
    Method: str
    Header: dict[str, list[str]]
    Body: str
    DisableRedirects: bool
    """Use the first response instead of following redirects."""
    TLSServerName: str
    """Name to verify the certificate against. The default is the target host."""
    TLSSkipVerify: bool
    TCP: str
    """host:port to connect to."""
    TCPUseTLS: bool
    GRPC: str
    """host:port, optionally followed by `/service` to check one gRPC service."""
    GRPCUseTLS: bool
    Args: list[str]
    """Command to run. Requires `--enable-script-checks`."""
    ScriptArgs: list[str]
    """The same as Args."""
    Script: str
    """Like Args, but as a shell command line."""
    Shell: str
    DockerContainerID: str
    UDP: str
    """Rejected, like H2PING and OSService: these check types are not supported."""
    H2PING: str
    OSService: str
    AliasNode: str
    """Mirror the health of this node."""
    AliasService: str
    """Mirror the health of this service."""
    DeregisterCriticalServiceAfter: Duration
    SuccessBeforePassing: int
    FailuresBeforeWarning: int
    """At most FailuresBeforeCritical."""
    FailuresBeforeCritical: int
    OutputMaxSize: int


class ConsulCheckBody(ConsulServiceCheckBody, total=False):
    """A check of this node, or of one of its services."""

    ServiceID: str
    """Empty for a node check."""


class ConsulInstanceBody(ConsulTenancyBody, total=False):
    """What services of this node and of external nodes have in common."""

    ID: str
    """Defaults to the service name."""
    Tags: list[str]
    RequiredTags: list[str]
    """The tags that must each have a passing instance, or else the service is reported as down. Not in Consul."""
    Address: str
    """Defaults to the node's address."""
    Port: int
    Meta: dict[str, str]
    Weights: ConsulWeightsBody
    TaggedAddresses: dict[str, ConsulAddressBody]
    EnableTagOverride: bool
    Kind: str
    """Ignored with a warning. The kinds of mesh proxies and gateways, such as `connect-proxy`, are rejected."""
    Proxy: dict[str, Any]
    """Ignored with a warning."""
    ProxyDestination: str
    """Ignored with a warning."""
    AI: dict[str, Any]
    """Ignored with a warning."""
    Connect: ConsulConnectBody
    """Ignored with a warning: there is no service mesh."""
    SocketPath: str
    """The Unix socket that the service listens on."""
    Ports: list[dict[str, Any]]
    """Without `Port`, the entry marked `Default`, or else the first, supplies the port. The rest is ignored."""


class ConsulServiceBody(ConsulInstanceBody, total=False):
    """A service of this node."""

    Name: str
    Check: ConsulServiceCheckBody
    Checks: list[ConsulServiceCheckBody]


class ConsulReportBody(ConsulTenancyBody, total=False):
    """A status update for a TTL check."""

    Status: str
    """`passing`, `warning` or `critical`."""
    Output: str


class ConsulExternalServiceBody(ConsulInstanceBody, total=False):
    """A service of an external node."""

    Service: str
    """Its name."""


class ConsulDefinitionBody(TypedDict, total=False):
    """How an outside monitor should run a check. It is stored and returned, but no node runs it."""

    Interval: Duration
    Timeout: Duration
    DeregisterCriticalServiceAfter: Duration
    TTL: Duration
    HTTP: str
    Method: str
    Header: dict[str, list[str]]
    Body: str
    DisableRedirects: bool
    TLSServerName: str
    TLSSkipVerify: bool
    TCP: str
    TCPUseTLS: bool
    UDP: str
    GRPC: str
    GRPCUseTLS: bool
    H2PING: str
    H2PingUseTLS: bool
    OSService: str
    ScriptArgs: list[str]
    Shell: str
    DockerContainerID: str
    AliasNode: str
    AliasService: str
    SessionName: str
    OutputMaxSize: int


class ConsulExternalCheckBody(ConsulTenancyBody, total=False):
    """A check of an external node. No agent runs it, so its status changes only when it is registered again."""

    Node: str
    CheckID: str
    Name: str
    Status: str
    Notes: str
    Output: str
    ServiceID: str
    Type: str
    """By default, the type that the definition implies."""
    Definition: ConsulDefinitionBody


class ConsulRegistrationBody(ConsulTenancyBody, total=False):
    """A node that runs no agent, with a service and checks."""

    Node: str
    ID: str
    Address: str
    Datacenter: str
    TaggedAddresses: dict[str, str]
    NodeMeta: dict[str, str]
    SkipNodeUpdate: bool
    Service: ConsulExternalServiceBody
    Check: ConsulExternalCheckBody
    Checks: list[ConsulExternalCheckBody]


class ConsulDeregistrationBody(ConsulTenancyBody, total=False):
    """A node that runs no agent, or a service or check of it."""

    Node: str
    ID: str
    """The node's ID. When the whole node is deregistered, any other value is rejected."""
    Datacenter: str
    ServiceID: str
    CheckID: str


class ConsulCoordinateBody(TypedDict, total=False):
    """A network coordinate. All values except the error are in seconds."""

    Vec: list[float]
    Error: float
    Adjustment: float
    Height: float


class ConsulPlaceBody(ConsulTenancyBody, total=False):
    """The coordinate of a node that runs no agent."""

    Node: str
    Datacenter: str
    Segment: str
    """Rejected unless empty."""
    Coord: ConsulCoordinateBody
