"""`api.facade.node.NodeView` over `node.node.Node`."""

import platform
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from functools import lru_cache

from shoal.api.facade.node import (
    ConfigView,
    Event,
    EventBatch,
    Explanation,
    Health,
    History,
    JoinReport,
    KeyView,
    MemberView,
    Metric,
    Overview,
    ReloadReport,
)
from shoal.node.agent.catalog import AgentCatalog, show_coordinate
from shoal.node.agent.explain import explain
from shoal.node.agent.external import AgentExternalNodes
from shoal.node.agent.licensing import AgentLicensing
from shoal.node.agent.metrics import measure, measure_certificate
from shoal.node.agent.peers import AgentPeers
from shoal.node.agent.reload import Reloaded
from shoal.node.agent.services import AgentServices
from shoal.node.agent.stored import stored
from shoal.node.agent.tokens import AgentTokens
from shoal.node.cluster.keyring import parse_key_id
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.events.bus import RING_MAX
from shoal.node.events.event import Event as LoggedChange
from shoal.node.node import RESERVED_TAGS, Node
from shoal.node.services.node_list import datacenter_of
from shoal.node.version import VERSION
from shoal.protocol.address import Address, format_host_port, split_host_port
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import format_ulid, ulid_time_ms
from shoal.protocol.version import common_version

RETRY_INTERVAL_S = 30.0

HOLDERS_SHOWN = 5
"""Members with an older protocol that `shoal info` names."""


class AgentView:
    """One node as the HTTP API sees it; `http` is where it listens, once that is known."""

    def __init__(
        self,
        node: Node,
        http: Address | None,
        reason_not_ready: Callable[[], str],
        reload: Callable[[], Awaitable[Reloaded]] | None = None,
    ) -> None:
        self._node = node
        self.peers = AgentPeers(node)
        self.services = AgentServices(node)
        self.catalog = AgentCatalog(node)
        self.external = AgentExternalNodes(node)
        self.tokens = AgentTokens(node.tokens)
        self.licensing = AgentLicensing(node.licensing, lambda: node.membership.seats_taken)
        self.http = http
        self.certificate_expires_at: float | None = None
        """Unix seconds; None: there is no TLS."""
        self._reason_not_ready = reason_not_ready
        self._reload = reload
        self._overview: tuple[int, Overview] | None = None
        """With the generation at which it was counted."""

    # --- the node -------------------------------------------------------------------------------

    @property
    def generation(self) -> int:
        """A number that grows with each visible change."""
        return self._node.generation

    @property
    def cluster_id(self) -> str:
        """The cluster's id, 26 letters."""
        return format_ulid(self._node.driver.keyring.cluster_id)

    @property
    def version(self) -> str:
        """The software's version."""
        return VERSION

    @property
    def started_at(self) -> float:
        """Unix seconds."""
        return self._node.started_at

    @property
    def is_leaving(self) -> bool:
        """Whether this node has announced its leave."""
        return self._node.is_leaving

    @property
    def awareness(self) -> int:
        """The local health score."""
        return self._node.engine.context.awareness.score

    @property
    def agreeing(self) -> int:
        """How many live members hold what this node holds."""
        return self._node.engine.context.agreeing_count()

    def local(self) -> MemberView:
        """Return the node itself."""
        return self._member(self._node.local)

    def members(self) -> Iterator[MemberView]:
        """Yield every member by id, each as it is by then."""
        members = map(self._node.membership.get, [member.id for member in self._node.members()])
        return (self._member(member) for member in members if member is not None)

    def member(self, name: str) -> MemberView | None:
        """Find the member that is shown under exactly this name."""
        member = self._node.membership.find(name)
        return None if member is None or self._node.membership.shown_name(member) != name else self._member(member)

    def overview(self) -> Overview:
        """Return what is known of the list as a whole; counted again after a change."""
        if self._overview is None or self._overview[0] != self.generation:
            self._overview = (self.generation, _overview(self._node.members()))
        return self._overview[1]

    def _member(self, member: Member) -> MemberView:
        node, record = self._node, member.record
        tags = dict(record.tags)
        return MemberView(
            id=format_ulid(member.id),
            name=node.membership.shown_name(member),
            region=tags.get("region", "global"),
            datacenter=datacenter_of(member),
            address=record.address,
            status=member.status,
            serf_status=member.serf_status,
            tags={key: value for key, value in record.tags if key not in RESERVED_TAGS},
            incarnation=record.incarnation,
            public_key=record.public_key,
            protocol_range=record.protocol_range,
            version=record.version,
            license_id=record.license_id,
            display_name=record.display_name,
            is_local=member.id == node.membership.own_id,
            since=node.unix_time(member.since),
            first_seen=node.unix_time(member.first_seen),
            rtt_s=node.engine.round_trip_s(member.id),
            created_at=ulid_time_ms(member.id),
            coordinate=show_coordinate(node.catalog.of(member.id).coordinate),
        )

    # --- joining and leaving --------------------------------------------------------------------

    async def join(self, addresses: Sequence[str], timeout_s: float) -> JoinReport:
        """Join through each of the addresses at once."""
        attempts = await stored(self._node.join(addresses, timeout_s))
        return JoinReport(
            joined=sum(attempt.joined for attempt in attempts),
            errors=tuple(attempt.reason for attempt in attempts if not (attempt.joined or attempt.is_self)),
            own=tuple(text for text, attempt in zip(addresses, attempts, strict=True) if attempt.is_self),
        )

    async def force_leave(self, node: str, prune: bool) -> bool:
        """Evict a member by name, name.region or id."""
        return await stored(self._node.force_leave(node, prune=prune))

    def servers(self) -> tuple[str, ...]:
        """Return the seeds, each with its port; this node's own address where there are none."""
        return tuple(sorted({_with_port(seed) for seed in self._node.seeds.seeds or (str(self._node.address),)}))

    async def replace_servers(self, addresses: Sequence[str], timeout_s: float) -> tuple[str, ...]:
        """Replace the seeds by those that resolve and answer."""
        attempts = await stored(self._node.join(addresses, timeout_s))
        answered = [attempt.joined or attempt.is_self for attempt in attempts]  # all nodes may have one list
        kept = [text for text, answers in zip(addresses, answered, strict=True) if answers]
        if not kept:
            raise InvalidRequest("; ".join(attempt.reason for attempt in attempts))
        await stored(self._node.replace_seeds([_with_port(text) for text in kept]))
        return self.servers()

    async def leave(self, stay: bool, by: str) -> None:
        """Announce a leave; without `stay` the process ends a moment later."""
        await stored(self._node.leave(stay=stay, why=by))

    async def reload(self) -> ReloadReport:
        """Read the configuration again."""
        if self._reload is None:
            raise InvalidRequest("this node was started without a configuration that it could read again")
        done = await self._reload()
        return ReloadReport(done.changes, done.restart)

    # --- health ---------------------------------------------------------------------------------

    def health(self) -> Health:
        """Return whether the node is ready."""
        reasons = (
            self._node.away_reason or self._reason_not_ready() or self._node.catalog_sync.unready_reason,
            self._node.storage_failure,
        )
        reason = "; ".join(filter(None, reasons))
        note = self._node.alone_note
        return Health(not reason, reason, (*((note,) if note else ()), *self.licensing.warnings()))

    def live(self) -> Health:
        """Return whether the engine's timers run."""
        if self._node.is_live():
            return Health(True)
        return Health(False, "the engine's timers have not run for some seconds")

    # --- evidence and events --------------------------------------------------------------------

    def explain(self, node: str) -> Explanation | None:
        """Return the evidence about a member."""
        member = self._node.membership.find(node)
        return explain(self._node, member) if member is not None else None

    @property
    def event_index(self) -> int:
        """The index of the newest event."""
        return self._node.event_log.index

    def events_since(self, index: int, limit: int) -> EventBatch:
        """Return the oldest events above an index."""
        batch = self._node.event_log.since(index, limit)
        return EventBatch(tuple(_event(entry) for entry in batch.entries), batch.gap)

    def history(self, since: float) -> History:
        """Return the events that are held since a time."""
        log = self._node.event_log
        return History(map(_event, log.after(since)), log.whole_since())

    async def wait_for_event(self, index: int) -> None:
        """Return once there is an event above an index."""
        await self._node.event_log.wait_above(index)

    # --- keys and tags --------------------------------------------------------------------------

    def keys(self) -> tuple[KeyView, ...]:
        """Return the cluster keys, oldest first."""
        listing = sorted(self._node.keyring.keyring.listing(), key=lambda key: key.stamp)
        return tuple(self._key(key.key_id) for key in listing)

    def _key(self, key_id: bytes) -> KeyView:
        cluster_keyring = self._node.keyring
        return KeyView(
            key_id.hex(),
            "primary" if key_id == cluster_keyring.keyring.primary else "held",
            len(cluster_keyring.shown_by(key_id)),
            self._node.membership.live_count,
        )

    async def add_key(self, key: bytes | None) -> KeyView:
        """Add a cluster key and spread it."""
        return self._key(await stored(self._node.keyring.add(key)))

    async def use_key(self, key_id: str, force: bool) -> KeyView | None:
        """Encrypt with this key from now on."""
        wanted = self._held_key(key_id)
        if wanted is None:
            return None
        await stored(self._node.keyring.use(wanted, force=force))
        return self._key(wanted)

    async def retire_key(self, key_id: str, force: bool) -> bool:
        """Remove a key from the whole cluster."""
        wanted = self._held_key(key_id)
        if wanted is None:
            return False
        await stored(self._node.keyring.retire(wanted, force=force))
        return True

    async def apply_key_change(self, statement: bytes, force: bool) -> KeyView | str:
        """Apply a change of keys that the operator's key signed; return the key, or the id of one that it retired."""
        change = await stored(self._node.keyring.apply_statement(statement, force=force))
        return self._key(change.key_id) if change.key_id in self._node.keyring.keyring.key_ids else change.key_id.hex()

    def _held_key(self, text: str) -> bytes | None:
        try:
            key_id = parse_key_id(text)
        except InvalidRequest:
            return None
        return key_id if key_id in self._node.keyring.keyring.key_ids else None

    async def set_tags(self, changed: Mapping[str, str], deleted: Sequence[str]) -> Mapping[str, str]:
        """Change the node's own tags."""
        return await stored(self._node.set_tags(dict(changed), deleted))

    # --- figures --------------------------------------------------------------------------------

    def config_view(self) -> ConfigView:
        """Return the running configuration."""
        config = self._node.config
        return ConfigView(
            node_name=config.name,
            region=config.region,
            datacenter=config.datacenter,
            bind=self._node.driver.datagrams.address,
            advertise=self._node.address,
            http=self.http,
            data_dir=str(config.data_dir),
            log_level=config.log_level,
            profile=config.profile,
            join=config.join,
            config_files=tuple(map(str, config.files)),
            certificate=str(config.http_tls_cert or ""),
            certificate_key=str(config.http_tls_key or ""),
            client_authorities=str(config.http_tls_client_ca or ""),
            leave_on_terminate=config.leave_on_terminate,
            rejoin_after_leave=config.rejoin_after_leave,
            retry_interval_s=RETRY_INTERVAL_S,
        )

    def stats(self) -> Mapping[str, Mapping[str, str]]:
        """Return what `info` shows."""
        node = self._node
        context, counters, traffic = node.engine.context, node.engine.counters, node.driver.datagrams.traffic
        statuses = [member.status for member in node.membership]
        keyring = node.driver.keyring
        return {
            "gossip": {
                "members": str(len(statuses)),
                "alive": str(statuses.count(Status.ALIVE)),
                "suspect": str(statuses.count(Status.SUSPECT)),
                "failed": str(statuses.count(Status.FAILED)),
                "left": str(statuses.count(Status.LEFT)),
                "awareness": str(context.awareness.score),
                "incarnation": str(node.engine.local.incarnation),
                "view_hash": f"{context.membership.hash.hint:016x}",
                "broadcast_queue": str(len(node.engine.gossip.queue)),
                "rumor_queue": str(len(node.engine.gossip.queue)),  # deprecated name
                "address_book": str(len(context.book)),
                "probes": str(counters.probes),
                "probe_failures": str(counters.probe_failures),
                "suspicions": str(counters.suspicions),
                "refutations": str(counters.refutations),
                "syncs": str(counters.syncs),
                "stalls": str(counters.stalls),
                "profile": node.config.profile,
            },
            "protocol": self._protocol(),
            "keyring": {"keys": str(len(keyring.key_ids)), "primary": keyring.primary.hex()},
            "net": {
                "datagrams_in": str(traffic.datagrams_in),
                "datagrams_out": str(traffic.datagrams_out),
                "bytes_in": str(traffic.bytes_in),
                "bytes_out": str(traffic.bytes_out),
                "dropped": str(sum(node.driver.drops.values())),
            },
            "runtime": {"python": platform.python_version(), "kernel": platform.system().lower()},
        }

    def _protocol(self) -> dict[str, str]:
        """Return the versions of this node and of all live members, and who has none later than that."""
        own = self._node.local.record.protocol_range
        older = (member for member in self._node.membership if member.record.protocol_range.current < own.current)
        records = sorted((member.record for member in older if member.is_live), key=lambda record: record.id)
        common = common_version((own, *(record.protocol_range for record in records)))
        behind = [record.name for record in records if record.protocol_range.current == common]
        shown = {"version": str(own.current), "lowest": str(own.lowest), "highest": str(own.highest)}
        if common < own.current:
            shown["held_back_by"] = ", ".join(behind[:HOLDERS_SHOWN]) + (", ..." if len(behind) > HOLDERS_SHOWN else "")
        return shown | {"common": str(common)}

    def counters(self) -> tuple[Metric, ...]:
        """Return every measurement."""
        return (*measure(self._node), *measure_certificate(self.certificate_expires_at))


def _with_port(text: str) -> str:
    try:
        return format_host_port(*split_host_port(text, DEFAULT_GOSSIP_PORT))
    except ValueError as error:
        raise InvalidRequest(str(error)) from None


def _overview(members: Sequence[Member]) -> Overview:
    """Count members that are ordered by id."""
    statuses = [member.status for member in members]
    regions = [dict(member.record.tags).get("region", "global") for member in members]
    leaders: dict[str, Address | None] = {}
    for member, region in zip(members, regions, strict=True):
        if region not in leaders and member.serf_status is Status.ALIVE:
            leaders[region] = member.address
    return Overview(
        oldest_id=format_ulid(members[0].id) if members else "",
        counts={status: statuses.count(status) for status in Status},
        leaders=leaders | dict.fromkeys(set(regions) - set(leaders)),
    )


@lru_cache(RING_MAX)
def _event(entry: LoggedChange) -> Event:
    change = entry.change
    return Event(
        index=entry.index,
        at=entry.at,
        event=change.kind.value,
        member_id=format_ulid(change.id),
        name=change.name,
        address=change.address,
        incarnation=change.incarnation,
        status=None if change.kind is ChangeKind.REAP else change.status,
    )
