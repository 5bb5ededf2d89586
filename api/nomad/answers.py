"""The response types of the Nomad dialect. OpenAPI and the filter fields derive from them."""

from collections.abc import Sequence
from typing import Any, NotRequired, TypedDict


class NomadMember(TypedDict):
    """A member as Nomad lists its servers."""

    Name: str
    """In the form `name.region`."""
    Addr: str
    Port: int
    Tags: dict[str, str]
    """The member's tags, plus those that a Nomad server would have."""
    Status: str
    """`alive`, `leaving`, `left` or `failed`; a suspect is alive."""
    ProtocolMin: int
    ProtocolMax: int
    ProtocolCur: int
    DelegateMin: int
    DelegateMax: int
    DelegateCur: int


class NomadMembers(TypedDict):
    """The members of all regions."""

    ServerName: str
    ServerRegion: str
    ServerDC: str
    Members: list[NomadMember]


class NomadSelf(TypedDict):
    """The responding node."""

    config: dict[str, Any]
    """All keys of Nomad's configuration; unsupported settings are zero or empty."""
    member: NomadMember
    stats: dict[str, dict[str, str]]


class NomadHalf(TypedDict):
    """The result of the `client` or `server` health check."""

    ok: bool
    message: str


class NomadHealth(TypedDict):
    """The node's health: `client` reports liveness, and `server` reports readiness."""

    client: NotRequired[NomadHalf]
    server: NotRequired[NomadHalf]


class NomadJoin(TypedDict):
    """The result of a join."""

    num_joined: int
    """How many of the addresses responded."""
    error: str
    num_self: NotRequired[int]
    """How many of them are this node itself."""
    warning: NotRequired[str]


class NomadTaggedService(TypedDict):
    """A service with the tags of all its instances."""

    ServiceName: str
    Tags: list[str]


class NomadServices(TypedDict):
    """The services of the only namespace."""

    Namespace: str
    Services: list[NomadTaggedService]


class NomadRegistration(TypedDict):
    """An instance of a service."""

    ID: str
    ServiceName: str
    Namespace: str
    NodeID: str
    Datacenter: str
    JobID: str
    """Empty, as there are no jobs or allocations."""
    AllocID: str
    Tags: Sequence[str]
    Address: str
    Port: int
    CreateIndex: int
    ModifyIndex: int


class NomadNode(TypedDict):
    """A member as Nomad describes a client node."""

    ID: str
    Name: str
    Datacenter: str
    NodePool: str
    Attributes: dict[str, str]
    Meta: dict[str, str]
    """The member's tags."""
    Status: str
    """`ready` or `down`."""
    SchedulingEligibility: str
    """`eligible`, or `ineligible` during node maintenance."""
    Drain: bool
    CreateIndex: int
    ModifyIndex: int


class NomadEventPayload(TypedDict):
    """The subject of an event, under the name of its topic."""

    Service: NotRequired[NomadRegistration]
    Node: NotRequired[NomadNode]


class NomadEvent(TypedDict):
    """A change of a service instance or a node."""

    Topic: str
    Type: str
    Key: str
    """The ID of the instance or node."""
    Namespace: str
    FilterKeys: list[str] | None
    """Further keys that `?topic=` matches: the job ID, which is empty, and the service name."""
    Index: int
    Payload: NomadEventPayload


class NomadEvents(TypedDict):
    """One line of the event stream; a heartbeat has no fields."""

    Index: NotRequired[int]
    Events: NotRequired[list[NomadEvent]]


class NomadLogFrame(TypedDict):
    """One frame of the log stream; a heartbeat has no fields."""

    Data: NotRequired[str]
    """Log lines in base64."""
    FileEvent: NotRequired[str]


NomadServicesList = list[NomadServices]
NomadRegistrations = list[NomadRegistration]
Texts = list[str]
