"""What the HTTP API needs of a node: values that it shows, and a protocol that the node satisfies.

Everything is text, numbers and values of protocol's leaves and catalog, so a test can replace the node. Synchronous
methods answer from memory, without disk or network, and may be called for every request. Times called `at` or `since`
are wall time, unix seconds.

A request that is not possible (a bad address, a key that not all have shown) raises `protocol.error.InvalidRequest`,
whose text is the one sentence that the client reads with status 400; nothing was changed then.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Final, Literal, Protocol

from shoal.api.facade.catalog import CatalogView, Coordinate
from shoal.api.facade.external import ExternalNodesView
from shoal.api.facade.license import LicensingView
from shoal.api.facade.peers import PeersView
from shoal.api.facade.services import ServicesView
from shoal.api.facade.tokens import TokensView
from shoal.protocol.address import Address
from shoal.protocol.distribution import Distribution
from shoal.protocol.status import Status

OWN_VERSION_KEY: Final = "shoal-version"
"""Shoal's own version is under this key where the dialect allows text of a user's choice."""


@dataclass(frozen=True, slots=True)
class MemberView:
    """One member as this node sees it now."""

    id: str
    """26 letters."""
    name: str
    """The shown name; of two alive members with one name the one of the larger id is `name~last4`."""
    region: str
    datacenter: str
    address: Address
    """Of its gossip listener."""
    status: Status
    serf_status: Status
    """As Serf lists it: never suspect. A member that was accused before this node met it is failed until it answers."""
    tags: Mapping[str, str]
    """The user's tags, without `region` and `dc`."""
    incarnation: int
    public_key: bytes
    protocol_range: tuple[int, int, int]
    """Lowest and highest protocol version spoken, and the one in use."""
    version: str
    license_id: str
    """Empty: the open license."""
    display_name: str
    """Empty: it has none."""
    is_local: bool
    since: float
    """When this node saw the present status begin, unix seconds."""
    first_seen: float
    """When it came onto this node's list, unix seconds: no earlier than this node's start."""
    rtt_s: float | None
    """A recent round trip of a probe; None: not measured, or the node itself."""
    created_at: int
    """The time in the id, unix ms."""
    coordinate: Coordinate | None = None
    """As the member published it; None: it never did, as all are near."""


@dataclass(frozen=True, slots=True)
class JoinReport:
    """The result of a join, by address."""

    joined: int
    """Through how many addresses another member was joined; each repetition counts."""
    errors: tuple[str, ...] = ()
    """One sentence for each address that did not answer."""
    own: tuple[str, ...] = ()
    """The addresses that are this node itself."""

    @property
    def answered(self) -> int:
        """How many addresses answered, as Nomad and Consul count: a node that joins itself has joined one."""
        return self.joined + len(self.own)


@dataclass(frozen=True, slots=True)
class ReloadReport:
    """What a reload of the configuration did."""

    changes: tuple[str, ...] = ()
    """One line for each change, as in the log."""
    restart: tuple[str, ...] = ()
    """Changed settings that take effect only after a restart."""


@dataclass(frozen=True, slots=True)
class Health:
    """Whether the node is healthy, and if not, why in one sentence."""

    ok: bool
    reason: str = ""
    warnings: tuple[str, ...] = ()
    """Notes for an operator of a healthy node, one sentence each."""


@dataclass(frozen=True, slots=True)
class ExplainedChange:
    """The reason for one change of this node's view of a member."""

    at: float
    change: str
    """The event's name (`member-suspect`), or `accusation`, `confirmation`, `refutation`."""
    status: Status
    """The member's status after the event."""
    incarnation: int
    by: tuple[str, ...] = ()
    """Shown names of the accusers, or of the evictor."""
    paths: tuple[str, ...] = ()
    """Each path of the probe with its result, one sentence each."""
    rtt_s: float | None = None
    """The last round trip before the change."""
    awareness: int = 0
    """This node's own local health score then; 0 is healthy."""
    stall_s: float = 0.0
    """How long this node had stalled at the time, in seconds."""
    text: str = ""
    """Human-readable message."""


@dataclass(frozen=True, slots=True)
class Explanation:
    """All evidence that is kept about one member, oldest first."""

    member_id: str
    name: str
    status: Status
    entries: tuple[ExplainedChange, ...]
    forgotten: int = 0
    """How many older entries the bounded log has dropped."""


@dataclass(frozen=True, slots=True, eq=False)
class Event:
    """One change of the member list, numbered; one equals only itself, so that caches of it are quick."""

    index: int
    """Grows by at least 1 with each event of this process, and begins above those of earlier runs."""
    at: float
    event: str
    """`member-join`, `-suspect`, `-failed`, `-leave`, `-restart`, `-update`, `-conflict` or `-reap`."""
    member_id: str
    name: str
    address: Address
    incarnation: int
    status: Status | None
    """None: the member is off the list."""


@dataclass(frozen=True, slots=True)
class EventBatch:
    """Events after an index, oldest first."""

    events: tuple[Event, ...]
    gap: bool = False
    """Some events before these are lost: the ring has moved on, or the index is of another ring."""


@dataclass(frozen=True, slots=True)
class Overview:
    """What answers tell of the member list without listing it."""

    oldest_id: str
    """The smallest id on the list."""
    counts: Mapping[Status, int]
    """Of every status."""
    leaders: Mapping[str, Address | None]
    """By region, of all that have a member: the address of the oldest alive one. The oldest of these comes first."""


@dataclass(frozen=True, slots=True)
class History:
    """The events since a time, oldest first."""

    events: Iterable[Event]
    """To be read once."""
    whole_since: float
    """Since when none is missing, unix seconds."""


@dataclass(frozen=True, slots=True)
class KeyView:
    """One cluster key; never its bytes."""

    id: str
    """8 hex letters."""
    state: Literal["held", "primary"]
    """At most one is primary: the newest that `use` chose."""
    shown_count: int
    """How many alive members have shown that they hold it, this node included."""
    member_count: int
    """How many alive members there are, this node included."""


@dataclass(frozen=True, slots=True)
class ConfigView:
    """The running configuration, without secrets."""

    node_name: str
    region: str
    datacenter: str
    bind: Address
    advertise: Address
    http: Address | None
    """Of the listener that serves the Nomad dialect, as bound; None while it is off."""
    data_dir: str
    log_level: str
    profile: str
    join: tuple[str, ...] = ()
    """As given with --join."""
    config_files: tuple[str, ...] = ()
    certificate: str = ""
    """The path of that for HTTPS; empty: HTTP is without TLS."""
    certificate_key: str = ""
    """The path of the key."""
    client_authorities: str = ""
    """The path of their certificates; empty: clients need none."""
    leave_on_interrupt: bool = True
    leave_on_terminate: bool = False
    rejoin_after_leave: bool = False
    dev_mode: bool = False
    """Whether nothing is stored on disk."""
    retry_interval_s: float = 30.0
    """The longest pause between two attempts to reach a seed."""


@dataclass(frozen=True, slots=True)
class Sample:
    """One value of a metric."""

    value: float
    labels: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Histogram:
    """Observations counted by size."""

    buckets: tuple[tuple[float, int], ...]
    """(upper bound, how many were at or below it): bounds ascend and counts accumulate."""
    count: int
    sum: float
    labels: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def of(cls, distribution: Distribution, labels: Mapping[str, str] | None = None) -> "Histogram":
        """Return a distribution as a histogram."""
        buckets = tuple(zip(distribution.bounds, accumulate(distribution.counts), strict=False))
        return cls(buckets, sum(distribution.counts), distribution.total, labels or {})


@dataclass(frozen=True, slots=True)
class Metric:
    """One family of measurements; a counter's name ends in `_total`."""

    name: str
    help: str
    kind: Literal["gauge", "counter", "histogram"]
    samples: tuple[Sample | Histogram, ...]
    """Histograms for the kind histogram, else Samples."""


class NodeView(Protocol):
    """A running node, as the HTTP API sees it."""

    @property
    def generation(self) -> int:
        """A number that grows with each visible change of the list or of `is_leaving`; round trips do not count."""
        ...

    @property
    def cluster_id(self) -> str:
        """26 letters."""
        ...

    @property
    def version(self) -> str:
        """The software's version."""
        ...

    @property
    def started_at(self) -> float:
        """When the process started, unix seconds."""
        ...

    @property
    def is_leaving(self) -> bool:
        """Whether the node has announced its leave and has not joined again."""
        ...

    @property
    def awareness(self) -> int:
        """The local health score; 0 is healthy."""
        ...

    @property
    def agreeing(self) -> int:
        """How many live members hold what this node holds, itself included, as far as their answers show."""
        ...

    @property
    def peers(self) -> PeersView:
        """The peers of the node."""
        ...

    @property
    def services(self) -> ServicesView:
        """The services and checks that this node owns."""
        ...

    @property
    def catalog(self) -> CatalogView:
        """The services of the whole cluster."""
        ...

    @property
    def external(self) -> ExternalNodesView:
        """The external nodes, to be changed."""
        ...

    @property
    def tokens(self) -> TokensView:
        """The tokens that may use the API."""
        ...

    @property
    def licensing(self) -> LicensingView:
        """The license it runs under."""
        ...

    def local(self) -> MemberView:
        """Return the node itself."""
        ...

    def members(self) -> Iterator[MemberView]:
        """Yield every member on the list, this node included, by id; each as it is by then, if it is still listed."""
        ...

    def member(self, name: str) -> MemberView | None:
        """Find the member that is shown under exactly this name."""
        ...

    def overview(self) -> Overview:
        """Return what is known of the list as a whole."""
        ...

    async def join(self, addresses: Sequence[str], timeout_s: float) -> JoinReport:
        """Join through each of the addresses ("host", "host:port", "[v6]:port"), at once.

        A missing port means this node's own gossip port. Never raises for an address: its error is in the report, and
        so is an attempt that exceeds `timeout_s`.
        """
        ...

    async def force_leave(self, node: str, prune: bool) -> bool:
        """Evict a member given by name, name.region or id; False: there is none.

        An alive one refutes and stays. With `prune` it is off the list at once.
        """
        ...

    def servers(self) -> tuple[str, ...]:
        """Return the addresses that this node joins and reconnects through, sorted, each with its port."""
        ...

    async def replace_servers(self, addresses: Sequence[str], timeout_s: float) -> tuple[str, ...]:
        """Replace these addresses by those of the given ones that resolve and answer; return the new list.

        Raises:
            InvalidRequest: none is left; the text has the reasons and the old list stays.
        """
        ...

    def health(self) -> Health:
        """Return whether the node is ready: joined if it has seeds, not leaving, and able to write to its disk."""
        ...

    def live(self) -> Health:
        """Return whether the engine's timers ran within the last seconds."""
        ...

    def explain(self, node: str) -> Explanation | None:
        """Return the evidence about a member by name, name.region or id; None: there is none."""
        ...

    @property
    def event_index(self) -> int:
        """The index of the newest event, or where the ring begins if there was none yet; above 0."""
        ...

    def events_since(self, index: int, limit: int) -> EventBatch:
        """Return the oldest events with an index above `index`, at most `limit`."""
        ...

    def history(self, since: float) -> History:
        """Return the events that are held since a time, unix seconds."""
        ...

    async def wait_for_event(self, index: int) -> None:
        """Return once `event_index` is above `index`. Waiting costs nothing; cancel freely."""
        ...

    async def leave(self, stay: bool, by: str) -> None:
        """Announce a leave and return when it has spread, or its time was up; `by` names the requester in the log.

        Without `stay` the process ends afterwards, late enough for the answer to be sent.
        """
        ...

    async def reload(self) -> ReloadReport:
        """Read the configuration again, and apply what may change while the node runs.

        Raises:
            InvalidRequest: it is refused, with the reason; nothing changed.
        """
        ...

    def keys(self) -> tuple[KeyView, ...]:
        """List the cluster keys held, oldest first."""
        ...

    async def add_key(self, key: bytes | None) -> KeyView:
        """Add a cluster key of 32 bytes, or a new random one, and spread it.

        Raises:
            InvalidRequest: the ring is full, or holds it already, or the key is not 32 bytes.
        """
        ...

    async def use_key(self, key_id: str, force: bool) -> KeyView | None:
        """Encrypt with this key from now on, in the whole cluster; None: this node does not hold it.

        Raises:
            InvalidRequest: without `force`, some alive member has not shown it.
        """
        ...

    async def retire_key(self, key_id: str, force: bool) -> bool:
        """Remove a key from the whole cluster; False: no such key is held.

        Raises:
            InvalidRequest: it is the key in use.
        """
        ...

    async def apply_key_change(self, statement: bytes, force: bool) -> KeyView | str:
        """Apply a signed change of keys; None: it retired the key.

        Raises:
            InvalidRequest: of another cluster, without effect, or, without `force`, a key that not all have shown.
        """
        ...

    async def set_tags(self, changed: Mapping[str, str], deleted: Sequence[str]) -> Mapping[str, str]:
        """Change the node's own tags and return them all; deleting an unknown one is no error.

        Raises:
            InvalidRequest: a key is reserved, too long or not printable, or there are too many.
        """
        ...

    def config_view(self) -> ConfigView:
        """Return the running configuration."""
        ...

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Return what `info` shows, in groups (gossip, keyring, net ...); all values are text."""
        ...

    def counters(self) -> tuple[Metric, ...]:
        """Return every measurement of the node, for `/metrics`."""
        ...
