"""The JSON response types of the native API. The handlers, the client and the OpenAPI document all use them.

Times are RFC 3339 in UTC (`Moment`), and durations are in seconds (`_s`). Fields in Unix seconds remain until 1.0.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Literal, NotRequired, TypedDict

from msgspec import Meta

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.status import Status

Moment = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
"""Not imported from `api.http.encoding`, which would make every client load Trio."""
Deprecated = {"deprecated": True}
UnixTime = Annotated[float, Meta(extra_json_schema=Deprecated)]
UnixMilliseconds = Annotated[int, Meta(extra_json_schema=Deprecated)]


class HealthAnswer(TypedDict):
    """The result of a health probe."""

    ok: bool
    error: NotRequired[str]
    """The reason, if the node is unhealthy."""
    code: NotRequired[str]
    warnings: NotRequired[Sequence[str]]
    """Problems that need attention but do not make the node unhealthy."""


# --- members -----------------------------------------------------------------------------------


class ProtocolAnswer(TypedDict):
    """Versions of the protocol between members."""

    min: int
    max: int
    current: int


class CoordinateAnswer(TypedDict):
    """A network coordinate, for estimating round-trip times. All values except the error are in seconds."""

    vec: Sequence[float]
    error: float
    adjustment: float
    height: float


class InMaintenanceAnswer(TypedDict):
    """Why a node or an instance is in maintenance."""

    scope: Literal["node", "service"]
    """Whether maintenance was enabled for the whole node or for this service."""
    reason: str
    """Empty if none was given."""


class MemberAnswer(TypedDict):
    """One member, as this node sees it now."""

    id: str
    """Permanent ID, 26 characters long."""
    name: str
    """If two live members share a name, the newer one is shown as `name~` followed by the end of its ID."""
    region: str
    datacenter: str
    address: str
    """Gossip address."""
    status: Status
    tags: Mapping[str, str]
    incarnation: int
    """Version of the member's record. It increases whenever the member changes the record."""
    public_key: bytes
    protocol: ProtocolAnswer
    version: str
    license_id: str
    display_name: str
    is_local: bool
    changed_at: Moment
    """When this node observed the last status change."""
    first_seen_at: Moment
    created_at: Moment
    rtt_s: float | None
    """Round-trip time of a recent probe in seconds, or null if none was measured."""
    coordinate: CoordinateAnswer | None
    """Network coordinate, or null if the member has not published one, as is usual when latencies are low."""
    maintenance: NotRequired[InMaintenanceAnswer | None]
    """Null unless the node is in maintenance. Older agents omit it."""
    since: UnixTime
    """`changed_at`, in unix seconds."""
    first_seen: UnixTime
    """`first_seen_at`, in unix seconds."""
    created_at_ms: UnixMilliseconds
    """`created_at`, in unix milliseconds."""


class MembersAnswer(TypedDict):
    """The list of members."""

    cluster_id: str
    local_id: str
    """The ID of the responding node."""
    index: int
    """Start an event stream at this index to receive every later change."""
    generation: int
    """Increases whenever the list changes."""
    is_leaving: bool
    awareness: int
    """This node's awareness score. It is 0 when healthy, and rises when the node misses responses."""
    agreeing: int
    """Number of live members whose state matches this node's, including this node."""
    members: Sequence[MemberAnswer]


class IdentityAnswer(TypedDict):
    """The node's public identity, which another node needs in order to invite it."""

    peer_id: str
    public_key: bytes
    license_id: str
    cluster_id: str
    version: str
    address: str


class TagsAnswer(TypedDict):
    """All tags of this node."""

    tags: Mapping[str, str]


class LeaveAnswer(TypedDict):
    """A leave that was announced."""

    left: bool
    stay: bool
    """Whether the agent keeps running."""


class ReloadAnswer(TypedDict):
    """What a reload of the configuration did."""

    changes: Sequence[str]
    """One line for each change, as in the log: `tags.role: web -> api`, `service web: removed`."""
    restart: Sequence[str]
    """Changed settings that take effect only after a restart."""


class EvictionAnswer(TypedDict):
    """A member that was removed."""

    evicted: str
    """Its name."""


class MaintenanceAnswer(TypedDict):
    """Whether this node is in maintenance mode, which makes all its services critical."""

    enabled: bool
    reason: str


class EvidenceAnswer(TypedDict):
    """The evidence for one event in a member's history."""

    time: Moment
    at: UnixTime
    """`time`, in unix seconds."""
    change: str
    """`member-suspect` and the like, or `accusation`, `confirmation`, `refutation`."""
    status: Status
    """The member's status after the event."""
    incarnation: int
    by: Sequence[str]
    """Who accused it, or evicted it."""
    paths: Sequence[str]
    """Each path that was probed, and its result."""
    rtt_s: float | None
    awareness: int
    """This node's awareness score at the time; 0 is healthy."""
    stall_s: float
    """How long this node had stalled at the time, in seconds."""
    text: str
    """A human-readable summary."""


class MemberRefAnswer(TypedDict):
    """The fields that identify a member."""

    id: str
    name: str
    address: str
    status: Status


class ExplanationAnswer(TypedDict):
    """All evidence that is kept about a member."""

    id: str
    name: str
    status: Status
    forgotten: int
    """How many older entries were dropped."""
    entries: Sequence[EvidenceAnswer]
    namesakes: NotRequired[Sequence[MemberRefAnswer]]
    """Up to eight other listed members with the same name, if there are any."""


class RoundTripAnswer(TypedDict):
    """The round-trip time between two members."""

    source: MemberRefAnswer
    target: MemberRefAnswer
    rtt_s: float | None
    """Null until there is a measurement to base it on."""
    method: Literal["measured", "coordinates", "via_agent"] | None
    """`via_agent` is the sum of this node's round trips to both members, an approximate upper bound."""


class OwnerAnswer(TypedDict):
    """The member that owns a key."""

    key: str
    owner: MemberAnswer
    member_count: int
    """How many live members have the requested tags."""


class LogAnswer(TypedDict):
    """One log record."""

    time: Moment
    level: str
    """`debug`, `info`, `warn` or `error`."""
    logger: str
    message: str
    """A message, or the name of an event such as `member-join`."""
    fields: Mapping[str, Any]


class EventHeader(TypedDict):
    """The fields that all events have."""

    index: int
    time: Moment
    at: UnixTime
    """`time`, in unix seconds."""


class EventAnswer(EventHeader):
    """One membership change."""

    event: str
    """`member-join`, `-suspect`, `-failed`, `-alive`, `-leave`, `-restart`, `-update`, `-conflict` or `-reap`."""
    id: str
    name: str
    address: str
    incarnation: int
    status: Status | None
    """Null if the member was removed from the list."""


class DebugAnswer(TypedDict):
    """A support bundle. It is meant for people, and its contents may change between releases."""

    time: Moment
    name: str
    id: str
    version: str
    platform: str
    started_at: Moment
    health: Mapping[str, Any]
    settings: Mapping[str, Any]
    """Each event handler is replaced by `***`."""
    stats: Mapping[str, Mapping[str, str]]
    metrics: Sequence[Mapping[str, Any]]
    checks: Sequence[Mapping[str, str]]
    """This node's checks, without their output."""
    members: Sequence[MemberAnswer]
    explanations: Sequence[ExplanationAnswer]
    """The evidence about up to 64 suspect and failed members."""
    history: Sequence[EventAnswer]
    log: Sequence[LogAnswer]
    """The last 512 records. Text that could quote a handler, a check or a configuration file is replaced by `***`."""


class ServiceEventAnswer(EventHeader):
    """One change to a service instance, anywhere in the cluster."""

    event: str
    """`service-register`, `service-update` or `service-deregister`."""
    node: str
    service: str
    service_id: str
    address: str
    """Empty if the instance uses the address of its node."""
    port: int
    tags: Sequence[str]
    meta: Mapping[str, str]


class CheckEventAnswer(EventHeader):
    """One change to the status of a check, anywhere in the cluster."""

    event: str
    """`check-status`."""
    node: str
    service: str
    """Empty for a node check, as is `service_id`."""
    service_id: str
    check: str
    check_id: str
    previous: CheckStatus | None
    """Null if the check is new."""
    status: CheckStatus | None
    """Null if the check was removed."""
    output: str
    maintenance: NotRequired[InMaintenanceAnswer | None]
    """Present if the check marks maintenance, which has ended if `status` is null."""


class FiredAnswer(TypedDict):
    """A user event that has been fired."""

    id: str
    """A UUID, which is the same on every member."""
    name: str
    ltime: int
    """The Lamport time, which is above that of every event that the sender had seen."""
    sender: str
    """The name of the member that fired the event."""
    sender_id: str


class UserEventAnswer(EventHeader, FiredAnswer):
    """A user event. `time` is when this node delivered it."""

    event: Literal["user-event"]
    payload: bytes
    coalesce: bool


class EventsLostAnswer(EventHeader):
    """A report of user events that this node can no longer get."""

    event: Literal["user-lost"]
    sender: str
    sender_id: str
    count: int


AnyEventAnswer = EventAnswer | ServiceEventAnswer | CheckEventAnswer | UserEventAnswer | EventsLostAnswer


class HistoryAnswer(TypedDict):
    """The changes since a time, the oldest first."""

    whole_since: Moment
    """The history is complete from this time on. Earlier changes predate the node's start or were discarded."""
    index: int
    """Start an event stream at this index to receive every later change."""
    events: Sequence[EventAnswer]


# --- user events, queries and direct messages ---------------------------------------------------


class UserEventsAnswer(TypedDict):
    """Recent user events, oldest first."""

    index: int
    """Start an event stream at this index to receive every later event."""
    events: Sequence[UserEventAnswer]


class GapAnswer(TypedDict):
    """The reader fell behind the agent's history, or the agent restarted, so events may be missing."""

    event: Literal["gap"]
    since: int
    until: int


class QueryAckAnswer(TypedDict):
    """A member has received the query."""

    event: Literal["ack"]
    member: str
    member_id: str


class QueryResponseAnswer(TypedDict):
    """A member's response to the query."""

    event: Literal["response"]
    member: str
    member_id: str
    payload: bytes


class QueryDoneAnswer(TypedDict):
    """The end of a query. The name of each addressed member is in one of the lists."""

    event: Literal["done"]
    responded: Sequence[str]
    declined: Sequence[str]
    """They have no responder for the query, or their responders declined it."""
    unfinished: Sequence[str]
    """They did not finish before the timeout."""
    unsupported: Sequence[str]
    """They run a release without queries."""


QueryProgressAnswer = QueryAckAnswer | QueryResponseAnswer | QueryDoneAnswer
"""msgspec has no schema for a union of dicts, so the API reference shows `QueryStreamAnswer`."""


class QueryStreamAnswer(TypedDict):
    """One event of a running query: an `ack`, a `response`, or the final `done`."""

    event: Literal["ack", "response", "done"]
    member: NotRequired[str]
    """In `ack` and `response`, as is `member_id`."""
    member_id: NotRequired[str]
    payload: NotRequired[bytes]
    """In `response`."""
    responded: NotRequired[Sequence[str]]
    """In `done`, which names each addressed member in this list or one of the next three."""
    declined: NotRequired[Sequence[str]]
    """Members without a responder for the query, or whose responders declined it."""
    unfinished: NotRequired[Sequence[str]]
    """Members that did not finish before the timeout."""
    unsupported: NotRequired[Sequence[str]]
    """Members that run a release without queries."""


class QueryAnswer(TypedDict):
    """A query that awaits a response from this node."""

    event: Literal["query"]
    id: int
    name: str
    payload: bytes
    sender: str
    sender_id: str
    ltime: int
    timeout_s: float
    """The time that is left to respond."""


class MessageAnswer(TypedDict):
    """A direct message."""

    event: Literal["message"]
    sender: str
    sender_id: str
    payload: bytes


class AcceptedAnswer(TypedDict):
    """A success that has nothing more to report."""

    ok: bool


# --- who may be in the cluster -----------------------------------------------------------------


class KeyAnswer(TypedDict):
    """A cluster key's ID and state. The key itself is never returned."""

    id: str
    state: Literal["held", "primary"]
    """`primary` for the active key, and `held` for any other installed key."""
    shown_count: int
    """Number of live members that have confirmed the key."""
    member_count: int


class KeyChangeAnswer(TypedDict, total=False):
    """The affected key. If a signed change retired the key, only `retired` is present."""

    id: str
    state: Literal["held", "primary"]
    shown_count: int
    member_count: int
    retired: str


class KeysAnswer(TypedDict):
    """The cluster keys installed on this node."""

    keys: Sequence[KeyAnswer]


class RetiredKeyAnswer(TypedDict):
    """A key that no member holds any more."""

    retired: str


class RotationAnswer(TypedDict):
    """The result of a key rotation."""

    key: str
    """The ID of the new key."""
    retired: Sequence[str]
    added: Sequence[str]
    """IDs of keys that members added during the rotation."""
    missing: Sequence[str]
    """Live members that have not yet confirmed the new key."""
    away: Sequence[str]
    """Failed members, which receive the new key when they return."""
    left_out: Sequence[str]
    """Members that joined after the revocation and do not receive the new key."""


class RevocationAnswer(TypedDict):
    """The current revocation state of one ID."""

    id: str
    revoked: bool
    """False if the ID was reinstated."""
    version: int
    issuer: str
    """The id of the member that signed it, or of the operator's key."""
    at: Moment


class RevocationsAnswer(TypedDict):
    """All revocations and reinstatements, by id."""

    revocations: Sequence[RevocationAnswer]


class LicenseTermsAnswer(TypedDict):
    """A license and how much of it is used."""

    license_id: str
    identity: str
    issuer: bytes
    max_nodes: int
    issued_at: Moment
    expires_at: Moment | None
    seats_taken: int
    warnings: Sequence[str]


class LicenseAnswer(TypedDict):
    """The current license."""

    license: LicenseTermsAnswer | None
    """Null for the open license, which has no seat limit."""


class TokenAnswer(TypedDict):
    """A token without its secret."""

    id: str
    name: str
    scopes: Sequence[str]
    created_at: Moment
    expires_at: Moment | None
    last_used_at: Moment | None
    expired: bool


class TokensAnswer(TypedDict):
    """All tokens, the oldest first."""

    tokens: Sequence[TokenAnswer]


class NewTokenAnswer(TypedDict):
    """A token with its secret, which is shown here and never again."""

    token: str
    id: str
    name: str
    scopes: Sequence[str]
    created_at: Moment
    expires_at: Moment | None


class RevokedTokenAnswer(TypedDict):
    """A token that is not accepted any more."""

    revoked: str


class CodeAnswer(TypedDict):
    """A code that a browser exchanges once for a token."""

    code: str
    expires_in_s: float


class SignedInAnswer(TypedDict):
    """A read-only token for the dashboard."""

    token: str
    expires_in_s: float


# --- services ----------------------------------------------------------------------------------


class ServiceAnswer(TypedDict):
    """One service of the cluster; instances are counted by the worst of their checks and their node's."""

    name: str
    tags: Sequence[str]
    instances: int
    passing: int
    warning: int
    critical: int
    maintenance: NotRequired[int]
    """How many of the critical instances are in maintenance. Older agents omit it."""
    maintenance_reasons: NotRequired[Sequence[str]]
    """Up to eight different reasons for their maintenance."""


class ServicesAnswer(TypedDict):
    """The services by name."""

    index: int
    services: Sequence[ServiceAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""


class InstanceCheckAnswer(TypedDict):
    """A check that applies to an instance."""

    id: str
    name: str
    status: CheckStatus
    notes: str
    output: str
    service_id: str
    """Empty for a node check."""
    kind: str


class InstanceAnswer(TypedDict):
    """One instance of a service."""

    node: str
    node_id: str
    address: str
    port: int
    id: str
    tags: Sequence[str]
    meta: Mapping[str, str]
    status: CheckStatus
    checks: Sequence[InstanceCheckAnswer]
    service: NotRequired[str]
    """The name of the service. Older agents omit it, as they do `maintenance`."""
    maintenance: NotRequired[InMaintenanceAnswer | None]
    """Null unless the instance or its node is in maintenance, in which case `status` is critical."""


class NodeHealthAnswer(TypedDict):
    """A summary of one node's services and checks."""

    node: str
    node_id: str
    status: CheckStatus
    """The worst status of all its checks, including those of its services."""
    maintenance: InMaintenanceAnswer | None
    services: int
    failing: int
    """The number of checks that are not passing, not counting maintenance."""
    critical: int
    """How many of the failing checks are critical."""


class NodesAnswer(TypedDict):
    """The nodes of the catalog by name: members that have not left, and external nodes."""

    index: int
    nodes: Sequence[NodeHealthAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""


class NodeAnswer(NodeHealthAnswer):
    """One node with its services and checks."""

    index: int
    checks: Sequence[InstanceCheckAnswer]
    """The checks of the node itself."""
    instances: Sequence[InstanceAnswer]
    """Each instance lists only its own checks, but its status also reflects the node's."""
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""


class RegistrationAnswer(TypedDict):
    """A service that is registered on this node."""

    id: str
    service: str
    address: str
    """Empty if the service uses the address of its node."""
    port: int
    tags: Sequence[str]
    meta: Mapping[str, str]
    status: CheckStatus
    maintenance: InMaintenanceAnswer | None
    checks: Sequence[InstanceCheckAnswer]
    """The service's own checks."""
    warnings: NotRequired[Sequence[str]]
    """After a registration, the keys of its checks that had no effect, and a name that DNS cannot resolve."""


class RegistrationsAnswer(TypedDict):
    """The services that are registered on this node, by ID."""

    registrations: Sequence[RegistrationAnswer]


class DeregistrationAnswer(TypedDict):
    """A service that was removed."""

    deregistered: str
    """Its ID."""


class InstancesAnswer(TypedDict):
    """The instances of one service, by node and id."""

    index: int
    service: str
    instances: Sequence[InstanceAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""
