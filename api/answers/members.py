"""Responses about members and the agent itself."""

from collections.abc import Mapping, Sequence
from typing import Any, Literal, NotRequired, TypedDict

from shoal.api.answers.times import Moment
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.status import Status


class HealthAnswer(TypedDict):
    """The result of a health probe."""

    ok: bool
    error: NotRequired[str]
    """The reason, if the node is unhealthy."""
    code: NotRequired[str]
    warnings: NotRequired[Sequence[str]]
    """Problems that need attention but do not make the node unhealthy."""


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
    restarting_until: Moment | None
    """When the member must be back, if it has announced a restart. Its status stays `alive` until then."""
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
    """When the current status began, as far as this node knows. It survives a restart of this node."""
    first_seen_at: Moment
    created_at: Moment
    rtt_s: float | None
    """Round-trip time of a recent probe in seconds, or null if none was measured."""
    coordinate: CoordinateAnswer | None
    """Network coordinate, or null if the member has not published one, as is usual when latencies are low."""
    maintenance: InMaintenanceAnswer | None
    """Null unless the node is in maintenance."""
    is_signer: NotRequired[bool]
    """Present and true if the member has the key of the cluster's CA, and issues certificates."""
    is_ephemeral: NotRequired[bool]
    """Present and true if the member's failure raises no alert."""
    is_dial_only: NotRequired[bool]
    """Present and true if the member accepts no connections. Its `address` is then valid only on its own network."""
    gateways: NotRequired[Sequence[str]]
    """Present with `is_dial_only`: the names of up to two members that it last announced as its gateways."""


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
    partial: NotRequired[bool]
    """Present and true while the node has not synced or is cut off. Members that it lists as failed may be running."""
    isolated: NotRequired[bool]
    """Present with `partial`: whether the node has lost all of two or more peers to silence."""
    missing: NotRequired[Mapping[str, str]]
    """Present with `partial`: the names of the members that the node has yet to hear from, by ID."""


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
    """The result of a configuration reload."""

    changes: Sequence[str]
    """One line for each change, as in the log: `tags.role: web -> api`, `service web: removed`."""
    restart: Sequence[str]
    """Changed settings that take effect only after a restart."""
    overridden_tags: NotRequired[Mapping[str, str]]
    """The configured tags that are not in effect, because they were changed or deleted at run time."""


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
    change: str
    """An event such as `member-suspect`, or a step toward one such as `watch-closed` or `probe-failed`."""
    status: Status
    """The member's status after the event."""
    incarnation: int
    by: Sequence[str]
    """The members that suspected or evicted it."""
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
    address: str
    """The gossip address that this node probes, unless the member is dial-only."""
    status: Status
    forgotten: int
    """How many older entries were dropped."""
    entries: Sequence[EvidenceAnswer]
    watched: bool
    """Whether this node has an open watch connection to the member."""
    path: PathCondition
    """`small_mtu` if the path to the member drops large datagrams, `tcp_only` if it drops all, and otherwise `ok`."""
    fails_in_s: float | None
    """Seconds until a suspect or restarting member is declared failed, unless it responds. It is an estimate."""
    namesakes: NotRequired[Sequence[MemberRefAnswer]]
    """Up to eight other listed members with the same name, if there are any."""
    is_dial_only: NotRequired[bool]
    """Present and true if the member accepts no connections, so that probes go through its gateways."""
    gateways: NotRequired[Sequence[str]]
    """Present with `is_dial_only`: the names of up to two members that it last announced as its gateways."""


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
