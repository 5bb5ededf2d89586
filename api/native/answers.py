"""The JSON of our own routes: answers are made as these types, and the documentation is made of them.

Times are RFC 3339 in UTC (`Moment`), durations are in seconds (`_s`). Fields with unix seconds remain until 1.0.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Literal, NotRequired, TypedDict

from msgspec import Meta

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.status import Status

Moment = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
Deprecated = {"deprecated": True}
UnixTime = Annotated[float, Meta(extra_json_schema=Deprecated)]
UnixMilliseconds = Annotated[int, Meta(extra_json_schema=Deprecated)]


class RefusalAnswer(TypedDict):
    """Why a request was refused; nothing was changed then."""

    error: str
    """One sentence for a person."""
    code: str
    """The same for a program."""


class HealthAnswer(TypedDict):
    """Whether the node is well."""

    ok: bool
    error: NotRequired[str]
    """Why not."""
    code: NotRequired[str]
    warnings: NotRequired[Sequence[str]]
    """What an operator of a healthy node should know."""


# --- members -----------------------------------------------------------------------------------


class ProtocolAnswer(TypedDict):
    """Versions of the protocol between members."""

    min: int
    max: int
    current: int


class CoordinateAnswer(TypedDict):
    """A point; the distance of two predicts their round trip. All in seconds but the error."""

    vec: Sequence[float]
    error: float
    adjustment: float
    height: float


class MemberAnswer(TypedDict):
    """One member, as this node sees it now."""

    id: str
    """26 letters; it never changes."""
    name: str
    """Of two live members with one name the younger is shown as `name~` and the end of its id."""
    region: str
    datacenter: str
    address: str
    """Of its gossip."""
    status: Status
    tags: Mapping[str, str]
    incarnation: int
    """Rises with each change that the member makes to its own record."""
    public_key: bytes
    protocol: ProtocolAnswer
    version: str
    license_id: str
    display_name: str
    is_local: bool
    changed_at: Moment
    """When this node saw the present status begin."""
    first_seen_at: Moment
    created_at: Moment
    rtt_s: float | None
    """A recent round trip of a probe; null: none was measured."""
    coordinate: CoordinateAnswer | None
    """null: the member never published one, as all are near."""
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
    """The id of the node that answers."""
    index: int
    """A stream of events that begins here continues this list without a hole."""
    generation: int
    """Rises with each change of the list."""
    is_leaving: bool
    awareness: int
    """How much this node doubts its own health: 0 is well."""
    agreeing: int
    """How many live members hold what this node holds, itself included."""
    members: Sequence[MemberAnswer]


class IdentityAnswer(TypedDict):
    """What a stranger needs to introduce itself to this node."""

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
    """Whether the process goes on."""


class ReloadAnswer(TypedDict):
    """What a reload of the configuration did."""

    changes: Sequence[str]
    """One line for each change, as in the log: `tags.role: web -> api`, `service web: removed`."""
    restart: Sequence[str]
    """Settings that differ from those in force, and take a restart."""


class EvictionAnswer(TypedDict):
    """A member that was removed."""

    evicted: str
    """Its name."""


class MaintenanceAnswer(TypedDict):
    """Whether this node is in maintenance: all its services are critical then."""

    enabled: bool
    reason: str


class EvidenceAnswer(TypedDict):
    """The reason for one change of a member."""

    time: Moment
    at: UnixTime
    """`time`, in unix seconds."""
    change: str
    """`member-suspect` and the like, or `accusation`, `confirmation`, `refutation`."""
    status: Status
    """After the change."""
    incarnation: int
    by: Sequence[str]
    """Who accused it, or evicted it."""
    paths: Sequence[str]
    """Each way on which it was probed, with the result."""
    rtt_s: float | None
    awareness: int
    """How much this node doubted its own health then."""
    stall_s: float
    """How late this node's own timers were then."""
    text: str
    """All of it in one sentence."""


class ExplanationAnswer(TypedDict):
    """All evidence that is kept about a member."""

    id: str
    name: str
    status: Status
    forgotten: int
    """How many older entries were dropped."""
    entries: Sequence[EvidenceAnswer]


class EventAnswer(TypedDict):
    """One change of the list of members."""

    index: int
    time: Moment
    at: UnixTime
    """`time`, in unix seconds."""
    event: str
    """`member-join`, `-suspect`, `-failed`, `-alive`, `-leave`, `-restart`, `-update`, `-conflict` or `-reap`."""
    id: str
    name: str
    address: str
    incarnation: int
    status: Status | None
    """null: it is off the list."""


class HistoryAnswer(TypedDict):
    """The changes since a time, the oldest first."""

    whole_since: Moment
    """Since when none is missing: the node has just started, or had too many changes to keep."""
    index: int
    """A stream of events that begins here continues this list without a hole."""
    events: Sequence[EventAnswer]


# --- who may be in the cluster -----------------------------------------------------------------


class KeyAnswer(TypedDict):
    """One cluster key, never its bytes."""

    id: str
    state: Literal["held", "primary"]
    """`primary`: members encrypt with it."""
    shown_count: int
    """How many live members have shown that they hold it."""
    member_count: int


class KeyChangeAnswer(TypedDict, total=False):
    """The key that a change was about; of one that a signed change retired, `retired` alone."""

    id: str
    state: Literal["held", "primary"]
    shown_count: int
    member_count: int
    retired: str


class KeysAnswer(TypedDict):
    """The cluster keys that this node holds."""

    keys: Sequence[KeyAnswer]


class RetiredKeyAnswer(TypedDict):
    """A key that no member holds any more."""

    retired: str


class RotationAnswer(TypedDict):
    """A cluster key that replaced the others."""

    key: str
    """The id of the new one."""
    retired: Sequence[str]
    added: Sequence[str]
    """Ids of keys that members added meanwhile."""
    missing: Sequence[str]
    """Live members that have not shown it yet."""
    away: Sequence[str]
    """Failed members, which get it when they return."""
    left_out: Sequence[str]
    """Members that joined since a node was revoked, and do not get it."""


class RevocationAnswer(TypedDict):
    """What counts for one id."""

    id: str
    revoked: bool
    """false: it may join again."""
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
    """The license in force."""

    license: LicenseTermsAnswer | None
    """null: the open license, for any number of members."""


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
    """A token that reads, for a browser."""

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


class ServicesAnswer(TypedDict):
    """The services by name."""

    index: int
    services: Sequence[ServiceAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""


class InstanceCheckAnswer(TypedDict):
    """A check that counts for an instance."""

    id: str
    name: str
    status: CheckStatus
    notes: str
    output: str
    service_id: str
    """Empty: it is a check of the node."""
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


class InstancesAnswer(TypedDict):
    """The instances of one service, by node and id."""

    index: int
    service: str
    instances: Sequence[InstanceAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because no other member has answered."""
