"""A running node, as a program embeds it.

    async with open_node(Config.lan(name="n1", join=["10.0.0.1"])) as me:
        print(me.local, me.members())
        async for change in me.changes():
            ...

Synchronous methods answer from memory. What an `async` method has returned from is on disk.
"""

import logging
import time
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from functools import partial

import trio

from shoal.node.catalog_sync import CatalogSync
from shoal.node.clock import unix_ms
from shoal.node.cluster.attempt import Attempt, Dialler
from shoal.node.cluster.caller import Caller
from shoal.node.cluster.display_names import PeerNames
from shoal.node.cluster.invitation import Inviter
from shoal.node.cluster.keyring import ClusterKeys
from shoal.node.cluster.license import ClusterLicense
from shoal.node.cluster.operator_key import operator_key
from shoal.node.cluster.revoker import Revoker
from shoal.node.cluster.seeds import Seeds, try_seed
from shoal.node.config.config import Config
from shoal.node.config.parse import check_tag_count
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.deprecation import warn_deprecated
from shoal.node.event_log import ChangeBatch, EventLog
from shoal.node.process import log
from shoal.node.process.log import log_change, log_revocation
from shoal.node.services.catalog import Catalog
from shoal.node.services.checks.source import CatalogChecks
from shoal.node.services.external_registry import ExternalRegistry
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.external import ExternalStore
from shoal.node.storage.state import State
from shoal.node.storage.tokens import TokenStore
from shoal.node.transport.address_watch import AddressWatch
from shoal.node.transport.driver import Driver
from shoal.node.transport.resolver import Resolver
from shoal.node.transport.tcp import StreamServer
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import (
    Change,
    Changed,
    ChangeKind,
    Cloned,
    DatagramsBlocked,
    DuplicateFound,
    Effect,
    Expelled,
    FactDropped,
    FactMerged,
    ForgetContact,
    JoinEnded,
    KeyChangeReceived,
    LeaveEnded,
    OthersDropped,
    PersistContact,
    PersistPresence,
    PersistReserve,
    Refuted,
    RevocationDropped,
    RevocationMerged,
    SteppedDown,
    Synced,
    Traced,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId

RESERVED_TAGS = frozenset({"region", "dc"})
"""Set by the configuration; the HTTP dialects of all nodes read them."""
JOIN_TIMEOUT_S = 10.0
JOINS_AT_ONCE_MAX = 8
"""Addresses of one join that are tried at once, so that streams remain for other tasks."""
LIVE_AFTER_S = 5.0
"""/livez: how long the engine's timer may be overdue."""

_log = logging.getLogger("shoal.node")


class NodeEnded(Exception):
    """The node cannot go on; the text is one sentence for the operator."""


class Node:
    """One member of the cluster. Created by `open_node`."""

    def __init__(
        self,
        config: Config,
        state: State,
        driver: Driver,
        streams: StreamServer,
        keyring: ClusterKeys,
        licensing: ClusterLicense | None = None,
        *,
        services: ServiceRegistry,
    ) -> None:
        self.config = config
        self.driver = driver
        self.streams = streams
        self.keyring = keyring
        self.licensing = licensing if licensing is not None else ClusterLicense(None, (), state.store)
        self.started_at = time.time()
        self.is_reloaded = True
        """Whether the last reload of the configuration was applied."""
        self.event_log = EventLog(int(self.started_at * 1000))
        self.ended: NodeEnded | None = None
        self.ending = trio.Event()
        """Set when the node left for good, or cannot go on (`ended` has the reason)."""
        self._resolver = Resolver()
        self.caller = Caller(driver, streams)
        self.dialler = Dialler(self.caller.join)
        self.seeds = Seeds(self.resolve, self.dialler, self._live_addresses, self._knows_members)
        self.record_lock = trio.Lock()
        """Held from check to change by each change of this node's record: name and tags share its room."""
        self.address_watch = AddressWatch(driver, config.advertise, self.record_lock)
        self.peer_names = PeerNames(driver, state, self.record_lock)
        self.revoker = Revoker(driver, state, operator_key(config))
        flush = partial(state.flush, "the peer is in the cluster")
        self.inviter = Inviter(driver, self.caller, self.dialler, self.resolve, self.revoker, self.event_log, flush)
        self.services = services
        services.publish = self.publish
        self.catalog = Catalog(driver.engine.membership, int(self.started_at * 1000))
        self.catalog_sync = CatalogSync(driver.engine.context, self._handle_sync_change)
        """Whether the catalog is complete enough to be read."""
        self.seeds.on_first = self._handle_only_own_seeds
        services.mirror_from(CatalogChecks(self.catalog, driver.engine.membership, self.catalog_sync))
        own_id = driver.engine.membership.own_id
        external_store = ExternalStore(state.store)
        self.external = ExternalRegistry(external_store, self.catalog.external, self.publish, self._live_ids, own_id)
        self._changes = 1
        self._members_changed = trio.Event()
        self._state = state
        self._leave_ended = trio.Event()
        driver.connect(streams.perform, self._perform)
        driver.on_members_changed = self._handle_members_changed
        self.follow_log_level()

    def follow_log_level(self) -> None:
        """Make the engine report its routine steps while the log has the level `debug`, and only then."""
        self.engine.context.traces = log.is_tracing()

    # --- state ----------------------------------------------------------------------------------

    @property
    def engine(self) -> Engine:
        """The SWIM engine of this node; read it, and change it through the driver only."""
        return self.driver.engine

    @property
    def membership(self) -> Membership:
        """The member list, with everything that is known of each member."""
        return self.engine.membership

    @property
    def local(self) -> Member:
        """This node's member entry."""
        return self.engine.own_member

    @property
    def address(self) -> Address:
        """The gossip address that this node advertises."""
        return self.engine.local.profile.address

    @property
    def is_leaving(self) -> bool:
        """Whether this node has announced its leave, and not returned."""
        return self.engine.local.has_left

    @property
    def is_waiting(self) -> bool:
        """Whether this node had left before it started, and waits for `shoal join` or an invitation."""
        return self.engine.reconnector.waits

    @property
    def away_reason(self) -> str:
        """Why this node is no member of its cluster now; empty while it is."""
        if self.membership.revocations.is_revoked(self.membership.own_id):
            return "this node was revoked: an operator must reinstate it"
        return "this node has left its cluster" if self.is_leaving else ""

    @property
    def storage_failure(self) -> str:
        """Why this node cannot store its state now; empty while it can."""
        return self._state.failure

    @property
    def storage_failure_count(self) -> int:
        """How many writes have failed since the start."""
        return self._state.store.failure_count

    @property
    def unjoined_reason(self) -> str:
        """Why this node has not joined others, though it should; empty if it has, or is the first."""
        refusals = "" if self.membership.live_count > 1 else self.streams.refusals.reason
        return "; ".join(filter(None, (self.seeds.unjoined_reason, refusals)))

    @property
    def alone_note(self) -> str:
        """Why this node is alone, if that is not an error; empty if it is not alone."""
        if self.is_waiting:
            return "alone since it left: `shoal join ADDRESS` brings it back to its former peers"
        return self.seeds.alone_note

    @property
    def generation(self) -> int:
        """A number that grows with each visible change, of others or of this node itself."""
        return self._changes + self.membership.generation

    async def wait_members_changed(self) -> None:
        """Wait for the next member event, or the next change of the member list that raises none."""
        await self._members_changed.wait()

    def members(self, *statuses: Status) -> list[Member]:
        """Return all members, or those of some statuses, in order of id (of age)."""
        return sorted((m for m in self.membership if not statuses or m.status in statuses), key=lambda m: m.id)

    def unix_time(self, at: float) -> float:
        """Return a time of the engine's clock as unix seconds."""
        return time.time() - (self.driver.now - at)

    def is_live(self) -> bool:
        """Return whether the engine's timers are served."""
        due = self.engine.next_deadline()
        return due is None or self.driver.now - due < LIVE_AFTER_S

    async def changes(self, after: int | None = None) -> AsyncIterator[ChangeBatch]:
        """Yield batches of changes, from now on or after an index; `gap` if some were missed."""
        async for batch in self.event_log.follow(self.event_log.index if after is None else after):
            yield batch

    # --- joining --------------------------------------------------------------------------------

    async def resolve(self, text: str) -> list[Address]:
        """Return the addresses of "host", "host:port" or "[v6]:port"; the port defaults to 7946, not to this node's."""
        return await self._resolver.resolve(text, DEFAULT_GOSSIP_PORT)

    async def join(self, addresses: Sequence[str], timeout_s: float = JOIN_TIMEOUT_S) -> list[Attempt]:
        """Join through each of the addresses, eight at a time; return the result of each, in their order.

        Raises:
            StoreError: joined, and the disk is full or failing: after a restart the node may stay out.
        """
        attempts = [Attempt(reason=f"{text} was not tried within {timeout_s:g} s") for text in addresses]
        waiting = iter(enumerate(addresses))

        async def run() -> None:
            for index, text in waiting:
                attempts[index] = Attempt(reason=f"{text} did not answer within {timeout_s:g} s")
                attempts[index] = await try_seed(text, self.resolve, self.dialler)

        with trio.move_on_after(timeout_s):
            async with trio.open_nursery() as nursery:
                for _ in range(JOINS_AT_ONCE_MAX):
                    nursery.start_soon(run)
        if any(attempt.joined for attempt in attempts):
            self.seeds.answered = True
            self.seeds.resume()
            await self._state.flush("this node has joined")
        return attempts

    def choose_seeds(self) -> tuple[str, ...]:
        """Return the seeds of this start: the configured ones, else those of its former run, unless it had left."""
        return self.config.join or (() if self.is_leaving or self.is_waiting else tuple(self.stored_seeds))

    async def run_seeds(self, *, is_interactive: bool = False) -> None:
        """Join through the seeds of this start until cancelled; as `Seeds.run`.

        Raises:
            JoinRefused: every seed refused for good, and no member is known.
        """
        self.seeds.replace(self.choose_seeds())
        await self.seeds.run(is_interactive=is_interactive)

    def start_catalog_sync(self) -> None:
        """Hold back cluster-wide reads until the first sync, unless this node is alone by design."""
        is_out = self.away_reason or self.seeds.is_paused
        if not is_out and (self.choose_seeds() or self._seeks_former_members):
            self.catalog_sync.expect_peers(self.engine.context.book.ids())

    @property
    def _seeks_former_members(self) -> bool:
        return self.knows_anybody and not self.is_waiting

    def _handle_only_own_seeds(self) -> None:
        if not self._seeks_former_members:
            self.catalog_sync.handle_alone()

    def _handle_sync_change(self) -> None:
        """Invalidate cached responses and wake blocking queries: the known-leader header may have changed."""
        self._changes += 1
        self.catalog.topics.touch_all()

    def _live_addresses(self) -> frozenset[Address]:
        """Return the addresses of the other live members."""
        return frozenset(member.address for member in self.membership if member.is_live and member.id != self.local.id)

    def _live_ids(self) -> tuple[MemberId, ...]:
        return () if self.is_leaving else self.membership.live_ids()

    def _knows_members(self) -> bool:
        """Return whether another member is on the list, even a failed one: a node without a network goes on."""
        return len(self.membership) > 1

    # --- leaving, publishing, tags --------------------------------------------------------------

    async def leave(self, *, stay: bool = False, why: str = "its program asked for it") -> None:
        """Announce a leave and return when it has spread (5 s at most); unless `stay`, the node then ends.

        `why` is for the log: who requested it, and how.
        """
        _log.info("leaving%s: %s", ", and staying out" if stay else "", why)
        if self._leave_ended.is_set():  # else one is under way, and who began it waits for the same event
            self._leave_ended = trio.Event()
        self.seeds.pause()
        if not stay:
            self.catalog_sync.stop()
        self.driver.perform(self.engine.leave(self.driver.now))
        await self._leave_ended.wait()
        try:
            await self._state.flush("this node has left")
        finally:
            if not stay:
                self.ending.set()

    async def force_leave(self, node: str, *, prune: bool = False) -> bool:
        """List a failed member as left, or remove it (`prune`); False if no member has that name or id."""
        member = self.membership.find(node)
        if member is None:
            return False
        self.driver.perform(self.engine.force_leave(self.driver.now, member.id, prune=prune))
        await self._state.flush("that member is off the list" if prune else "that member is listed as left")
        return True

    def publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        """Publish a value under a key of this node to all members; None deletes the key.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        self.driver.perform(self.engine.put_fact(self.driver.now, unix_ms(), key, value, metadata))

    async def set_tags(self, changed: dict[str, str], deleted: Sequence[str] = ()) -> dict[str, str]:
        """Change this node's tags, for all members and across restarts; return the tags as they are now.

        Raises:
            InvalidRequest: reserved, or out of bounds; nothing changed.
            StoreError: the disk is full or failing; nothing changed.
        """
        for key in (*changed, *deleted):
            if key in RESERVED_TAGS:
                flag = "--region" if key == "region" else "--datacenter"
                raise InvalidRequest(f"the tag {key!r} is set with {flag} alone")
        async with self.record_lock:  # what was checked holds until it is done
            check_tag_count(len(self.tags().keys() - set(deleted) | changed.keys()))
            self.engine.check_tags(changed, tuple(deleted))
            with trio.CancelScope(shield=True):  # else they could be on the disk, and not published
                await self._state.save_tags(changed, deleted)
            self.driver.perform(self.engine.set_tags(self.driver.now, changed, tuple(deleted)))
        return self.tags()

    def prepare_tags(self, configured: Mapping[str, str]) -> Callable[[], None]:
        """Check configured tags, and return the function that applies them; the caller holds `record_lock` until then.

        Tags changed while the node ran override them.

        Raises:
            InvalidRequest: out of bounds.
        """
        wanted = self._state.changed_tags(configured)
        gone = tuple(key for key in self.tags() if key not in wanted)
        check_tag_count(len(wanted))
        self.engine.check_tags(wanted, gone)
        return lambda: self.driver.perform(self.engine.set_tags(self.driver.now, wanted, gone))

    def tags(self) -> dict[str, str]:
        """Return this node's tags, without the reserved ones."""
        return {k: v for k, v in self.engine.local.profile.tags.items() if k not in RESERVED_TAGS}

    @property
    def stored_seeds(self) -> list[str]:
        """The addresses that this node joined through in its former run."""
        return self._state.seeds

    @property
    def knows_anybody(self) -> bool:
        """Whether there are nodes to join: members, or contacts from a former run."""
        return self.membership.live_count > 1 or len(self.engine.context.book) > 0

    @property
    def tokens(self) -> TokenStore:
        """The tokens of this node's HTTP; the secret of the admin token is in `admin.token` on the disk."""
        return self._state.tokens

    async def replace_seeds(self, seeds: Sequence[str]) -> None:
        """Replace and store the seeds."""
        await self._state.save_seeds(seeds)
        self.seeds.replace(seeds)

    # --- effects --------------------------------------------------------------------------------

    def _perform(self, effect: Effect) -> None:
        match effect:
            case Changed(change):
                self._note_change(change)
            case Traced(about=id) | DatagramsBlocked(id=id):
                self._log_about(effect, id)
            case FactMerged() | FactDropped():
                self._note_fact(effect)
            case Synced(peer):
                self.catalog_sync.handle_synced(peer)
            case JoinEnded():
                self.caller.handle_join_ended(effect)
            case PersistReserve() | PersistContact() | ForgetContact() | PersistPresence() | RevocationDropped():
                self._changes += 1
                self._state.put(effect)
                if isinstance(effect, PersistPresence):
                    self._handle_presence(has_left=effect.left)
            case KeyChangeReceived():
                self._state.put_keyring(self.driver.keyring)
            case OthersDropped():
                self._changes += 1
                self.catalog.rebuild()
                self.event_log.cut(time.time())
            case LeaveEnded():
                self._leave_ended.set()
            case RevocationMerged():
                self._handle_revocation(effect)
            case Expelled() | SteppedDown():
                self._handle_exclusion(effect)
            case Refuted() | Cloned() | DuplicateFound():
                self._handle_accusation(effect)
            case _:
                pass

    def _handle_members_changed(self, ids: list[MemberId] | None) -> None:
        """Update what is derived from the member list, including after changes that raise no event."""
        if ids is None:
            self.catalog.rebuild()
        for id in ids or ():
            self.catalog.update_member(id)
        self._wake_member_readers()

    def _wake_member_readers(self) -> None:
        self._members_changed.set()
        self._members_changed = trio.Event()

    def _handle_exclusion(self, effect: Expelled | SteppedDown) -> None:
        """Stop looking for other members: this node was revoked, or lost its seat."""
        self.seeds.pause()
        self.catalog_sync.handle_alone()
        if isinstance(effect, Expelled):
            self.revoker.expelled.set()
        else:
            _log.error("NODE_LIMIT_EXCEEDED: another node took the license's last seat; this node leaves")

    def _handle_presence(self, *, has_left: bool) -> None:
        """Update what follows from this node's own leave or return."""
        if has_left:  # it does not join its seeds by itself
            self.seeds.pause()
            self.catalog_sync.handle_alone()
        else:
            self.seeds.resume()
            self.catalog_sync.expect_peers(())
            self.inviter.arrivals.note_return()

    def _log_about(self, effect: Traced | DatagramsBlocked, id: MemberId | None) -> None:
        member = None if id is None else self.membership.get(id)
        name = "" if member is None else self.membership.shown_name(member)
        if isinstance(effect, Traced):
            log.log_trace(effect, name)
        elif member is not None:
            _log.warning(
                "%s answers by TCP only: open UDP between %s and %s, the address that this node advertises",
                name,
                member.record.address,
                self.address,
            )

    def _note_change(self, change: Change) -> None:
        self._changes += 1
        if change.kind is ChangeKind.JOIN:
            self.streams.refusals.clear()
            self.inviter.handle_join(change.id)
        elif change.kind is ChangeKind.REAP:
            self.peer_names.forget(change.id)
        log_change(change)
        self.event_log.add(self.unix_time(change.at), change)
        self._wake_member_readers()
        self.catalog.handle_change(change)
        self.catalog_sync.handle_member_change()
        self.external.handle_change()

    def _note_fact(self, effect: FactMerged | FactDropped) -> None:
        if isinstance(effect, FactDropped):
            self.catalog.drop_fact(effect.fact)
        else:
            self.catalog.apply_fact(effect.owner, effect.fact)
        self.external.handle_fact(effect.fact)

    def _handle_accusation(self, effect: Refuted | Cloned | DuplicateFound) -> None:
        """End if another process with this identity goes on; else log that there is one."""
        if isinstance(effect, Refuted):
            self.address_watch.note_refuted()
            return
        where = "" if effect.address is None else f" at {effect.address}"
        if isinstance(effect, Cloned):
            self.end(
                f"another process{where} runs with this node's identity, and goes on: its data directory was copied or "
                "moved there; start this one with another --data-dir"
            )
        else:
            _log.warning(
                "another process%s has this node's identity: its data directory was copied or moved there; this one "
                "goes on, the other is refused",
                where,
            )

    def _handle_revocation(self, effect: RevocationMerged) -> None:
        revocation = effect.revocation
        self._changes += 1
        self._state.put(effect)
        if revocation.revoked:
            self.driver.cipher.forget_peer(revocation.subject)
            if self.driver.keys.drop_keys_of(self.driver.now, revocation.subject):
                self._state.put_keyring(self.driver.keyring)
            self.peer_names.forget(revocation.subject)
        log_revocation(revocation)

    def end(self, reason: str) -> None:
        """End this node; `reason` is for its operator."""
        if self.ended is None:
            self.ended = NodeEnded(reason)
        self.ending.set()

    async def wait_ended(self) -> None:
        """Wait until the node has left, or cannot go on.

        Raises:
            NodeEnded: it cannot go on.
        """
        await self.ending.wait()
        if self.ended is not None:
            raise self.ended

    # --- deprecated names -----------------------------------------------------------------------

    async def invite_address(self, address: Address) -> Attempt:
        """Invite the node at a gossip address to join. Deprecated name for `caller.invite`."""
        warn_deprecated("Node.invite_address", "Node.caller.invite")
        return await self.caller.invite(address)

    def say(self, key: bytes, value: bytes | None) -> None:
        """Publish a value. Deprecated name for `publish`."""
        warn_deprecated("Node.say", "Node.publish")
        self.publish(key, value)

    async def configure_tags(self, configured: Mapping[str, str]) -> None:
        """Replace the tags that came from the configuration; those of `set_tags` still override them. Deprecated.

        Raises:
            InvalidRequest: out of bounds; nothing changed.
        """
        warn_deprecated("Node.configure_tags", "Node.set_tags or Node.prepare_tags")
        async with self.record_lock:
            self.prepare_tags(configured)()

    async def raise_end(self) -> None:
        """Wait until the node ends. Deprecated name for `wait_ended`."""
        warn_deprecated("Node.raise_end", "Node.wait_ended")
        await self.wait_ended()

    @property
    def journal(self) -> EventLog:
        """Deprecated name for `event_log`."""
        warn_deprecated("Node.journal", "Node.event_log")
        return self.event_log

    @property
    def record_turn(self) -> trio.Lock:
        """Deprecated name for `record_lock`."""
        warn_deprecated("Node.record_turn", "Node.record_lock")
        return self.record_lock
