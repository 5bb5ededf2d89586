"""The `Node` class: the public interface of a running node.

    async with open_node(Config.lan(name="n1", join=["10.0.0.1"])) as node:
        print(node.local, node.members())
        async for batch in node.changes():
            ...

The logic lives in the components, which `components` creates and connects.
"""

from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence

import trio

from shoal.node.arguments import (
    as_addresses,
    as_count,
    as_seconds,
    as_statuses,
    as_tags,
    as_texts,
)
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.presence import JOIN_TIMEOUT_S
from shoal.node.components import Components
from shoal.node.components import NodeEnded as NodeEnded  # noqa: PLC0414
from shoal.node.config.config import Config
from shoal.node.config.inherited import inherit_settings
from shoal.node.deprecation import warn_deprecated
from shoal.node.events.bus import EventBus
from shoal.node.events.event import ChangeBatch, parse_kinds
from shoal.node.process import log
from shoal.node.storage.tokens import TokenStore
from shoal.protocol.address import Address
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import format_ulid

LIVE_AFTER_S = 5.0
"""How long the engine's timer may be overdue before `/livez` fails."""


class Node(Components):
    """A running cluster member. Use `open_node` to create one.

    Synchronous methods read from memory and never block. When an async method returns, its changes are on disk. Like
    other Trio objects, a node is not thread-safe.

    Attributes:
        config: The node's `Config`.
        started_at: The Unix time at which the node started.
        services: Registers and deregisters this node's services and checks.
        catalog: The services and checks of the whole cluster.
        event_log: The event bus. Most programs use `changes` instead.
        history: The journal on disk, which `shoal history` reads.
        fire, subscribe: Fire and receive user events. These and the next four are the methods of `messaging`.
        query, respond: Ask members, and answer their queries.
        send, messages: Send and receive direct messages.
        ending: A `trio.Event` that is set once the node has left for good or cannot continue.
        ended: The `NodeEnded` error if the node cannot continue, otherwise None.
    """

    def inherit(self, config: Config) -> Config:
        """Return a configuration with the settings added that this node received for its join token."""
        inheritance = self._state.inheritance
        return config if inheritance is None else inherit_settings(config, inheritance.settings)

    # --- members and events ---------------------------------------------------------------------

    @property
    def engine(self) -> Engine:
        """The SWIM engine. Treat it as read-only."""
        return self.driver.engine

    @property
    def membership(self) -> Membership:
        """The live member table. Treat it as read-only."""
        return self.driver.engine.membership

    @property
    def local(self) -> Member:
        """This node's own entry in the member list."""
        return self.engine.own_member

    @property
    def address(self) -> Address:
        """The gossip address that this node advertises."""
        return self.engine.local.profile.address

    @property
    def generation(self) -> int:
        """A counter that increases whenever the member list or this node's own state changes."""
        return self._changes + self.event_log.member_count + self.driver.engine.membership.generation

    def members(self, *statuses: str | Iterable[str]) -> list[Member]:
        """Return the members, including this node, oldest ID first.

        Args:
            statuses: If given, return only the members that have one of these statuses, such as "alive".

        Raises:
            InvalidRequest: if a status is unknown.
        """
        wanted = as_statuses(statuses)
        return [member for member in self.member_list.members() if not wanted or member.status in wanted]

    async def changes(
        self, after: int | None = None, *, kinds: str | Iterable[str] = "member"
    ) -> AsyncIterator[ChangeBatch]:
        """Iterate over events, in batches.

        Each batch has a tuple of `entries`, and each entry has an `index`, a Unix time `at` and a `change`: a `Change`
        for a member, a `ServiceChange` or a `CheckChange`. A slow reader never blocks the node. If it falls more than
        4,096 events of one kind behind, its next batch has `gap` set and it should read the current state again.

        Args:
            after: Start after the event with this index. By default, start with the next event.
            kinds: Any of "member", "service", "check" and "user". `subscribe` is the simpler way to read user events.

        Raises:
            InvalidRequest: if a kind is unknown.
        """
        after = None if after is None else as_count("after", after)
        wanted = parse_kinds(kinds)
        async for batch in self.event_log.follow(self.event_log.last_index(wanted) if after is None else after, wanted):
            yield batch

    async def wait_members_changed(self) -> None:
        """Wait for the next change to the member list, including changes that are not reported as events."""
        await self.event_log.wait_members_changed()

    # --- health ---------------------------------------------------------------------------------

    def is_live(self) -> bool:
        """Return False if the failure detector's timers are more than five seconds overdue."""
        return self.driver.now - self.driver.next_deadline < LIVE_AFTER_S

    @property
    def is_leaving(self) -> bool:
        """True if this node has announced its leave and has not rejoined."""
        return self.engine.local.has_left

    @property
    def is_waiting(self) -> bool:
        """True if this node left in an earlier run, and stays alone until it joins or is invited."""
        return self.engine.reconnector.waits

    @property
    def is_isolated(self) -> bool:
        """True if this node has lost all of two or more peers to silence, and is probably cut off from them."""
        return self.completeness.is_isolated

    @property
    def is_partial(self) -> bool:
        """True if this node may be missing live members and their services: it has not synced yet, or is cut off."""
        return self.completeness.is_partial

    @property
    def knows_anybody(self) -> bool:
        """True if this node knows another live member, or remembers one from an earlier run."""
        return self.presence.knows_anybody

    @property
    def away_reason(self) -> str:
        """Why this node is not a member (it left or was revoked), or an empty string if it is one."""
        return self.presence.away_reason

    @property
    def unjoined_reason(self) -> str:
        """Why this node has failed to join so far, or an empty string once it has joined or started a cluster."""
        return self.presence.unjoined_reason

    @property
    def alone_note(self) -> str:
        """Why this node is alone, if that is not an error. Otherwise an empty string."""
        if self.is_waiting:
            return "this node has been alone since it left: run `shoal join ADDRESS` to rejoin its former peers"
        return self.seeds.alone_note or ("" if self.unjoined_reason else self.presence.join_failure)

    @property
    def storage_failure(self) -> str:
        """Why writes to the data directory are failing, or an empty string if they succeed."""
        return self._state.failure

    @property
    def storage_failure_count(self) -> int:
        """The number of failed writes to the data directory since the node started."""
        return self._state.store.failure_count

    @property
    def journal_failure(self) -> str:
        """Why writes to the journal are failing, or an empty string if they succeed."""
        return self.history.failure

    @property
    def tokens(self) -> TokenStore:
        """The access tokens for this node's HTTP APIs."""
        return self._state.tokens

    def follow_log_level(self) -> None:
        """Turn protocol tracing on or off to match the log level. Call this after changing to or from DEBUG."""
        self.engine.context.traces = log.is_tracing()

    # --- joining and leaving --------------------------------------------------------------------

    async def join(self, addresses: Sequence[str], timeout_s: float = JOIN_TIMEOUT_S) -> list[Attempt]:
        """Join a cluster by contacting existing members, eight at a time.

        Args:
            addresses: Gossip addresses or DNS names, in any form that `resolve` accepts.
            timeout_s: The time limit for the whole call, in seconds.

        Returns:
            One `Attempt` for each address, in the same order. Failing to reach an address is not an error: check the
            attempt's `joined` and `reason`.

        Raises:
            StoreError: if the node joined but could not record it, so it may not rejoin after a restart.
        """
        attempts = await self.presence.join(addresses, timeout_s)
        if joined := [text for text, one in zip(addresses, attempts, strict=True) if one.joined and not one.was_live]:
            self.history.record_action("join", self.config.name, f"joined through {', '.join(joined)}", is_routine=True)
        return attempts

    @property
    def stored_seeds(self) -> list[str]:
        """The seeds saved in the data directory."""
        return self._state.seeds

    def choose_seeds(self) -> tuple[str, ...]:
        """Return the seeds to use at startup: the configured ones, or else the stored ones unless the node has left."""
        return self.presence.choose_seeds()

    async def replace_seeds(self, seeds: Sequence[str]) -> None:
        """Store a new list of seeds and try them immediately."""
        seeds = as_addresses(seeds)
        await self._state.store.save_seeds(seeds)
        self.seeds.replace(seeds)
        self.history.record_action("seeds-replace", self.config.name, "got a new list of seeds", is_routine=True)

    async def run_seeds(self, *, is_interactive: bool = False) -> None:
        """Keep joining through the seeds until canceled. `open_node` runs this for you.

        Args:
            is_interactive: Give up after three rejections for a wrong key or version, instead of retrying forever.

        Raises:
            JoinRefused: if every seed has permanently rejected this node and it knows no other member.
        """
        self.seeds.replace(self.choose_seeds())
        await self.seeds.run(is_interactive=is_interactive)

    def start_catalog_sync(self) -> None:
        """Delay cluster-wide reads until the first sync, if one is expected. `open_node` calls this for you."""
        self.presence.start_catalog_sync()

    async def leave(self, *, stay: bool = False, why: str = "requested by the application") -> None:
        """Leave the cluster gracefully. Returns once the announcement has spread, after five seconds at most.

        Args:
            stay: Keep running, so that `join` can bring the node back. Otherwise `ending` is set.
            why: The reason to write to the log.
        """
        await self._announce_leave(stay=stay, why=why)
        try:
            await self._state.flush("this node has left")
            await self.history.save_actions()
        finally:
            if not stay:
                self.ending.set()

    async def leave_on_signal(self, name: str) -> None:
        """Like `leave`, but nobody awaits a response, so the journal's write is left to the stop. For the agent."""
        await self._announce_leave(stay=False, why=name)
        try:
            await self._state.flush("this node has left")
        finally:
            self.ending.set()

    async def _announce_leave(self, *, stay: bool, why: str) -> None:
        if not self.is_leaving:
            self.history.record_action("leave", self.config.name, "left the cluster")
        await self.presence.announce_leave(stay=stay, why=why)

    async def announce_restart(self, grace_s: float | None = None) -> None:
        """Announce that this node is about to stop and will be back. Returns within 3 s; then close the node.

        Its health checks run once more first. Members then keep it alive and list its healthy services until it returns
        or the grace period ends.

        Args:
            grace_s: The grace period in seconds, up to 600. The default is the `stop_grace` setting.

        Raises:
            InvalidRequest: if the grace period is out of range.
        """
        grace_s = self.config.stop_grace if grace_s is None else as_seconds("grace_s", grace_s)
        await self.services.run_final_checks()
        await self.presence.announce_restart(grace_s)

    async def force_leave(self, node: str, *, prune: bool = False) -> bool:
        """Mark a failed member as having left.

        Args:
            node: The member's name or ID.
            prune: Remove the member from the list entirely.

        Returns:
            False if there is no such member.
        """
        if (member := self.member_list.find(node)) is not None:
            id, name = member.id, member.name
            self.member_list.force_leave(member, prune=prune)
        elif (reaped := self.completeness.find_missing(node)) is not None:
            id, name = reaped, self.completeness.name_of(reaped)
            self.completeness.dismiss(id)
            if prune:
                self.driver.perform(self.engine.forget_contact(self.driver.now, id))
        else:
            return False
        await self._state.flush("the member was removed from the list" if prune else "the member was marked as left")
        text = "was pruned" if prune else "was forced to leave"
        await self.history.commit_action("force-leave", name, text, id=format_ulid(id))
        return True

    # --- tags and published values --------------------------------------------------------------

    def tags(self) -> dict[str, str]:
        """Return this node's tags, except the reserved `region` and `dc`."""
        return self._tags.current()

    async def set_tags(self, changed: Mapping[str, str] | None = None, deleted: Iterable[str] = ()) -> dict[str, str]:
        """Change this node's tags. The change is gossiped to all members and survives restarts.

        Args:
            changed: Tags to add or overwrite.
            deleted: Names of tags to remove.

        Returns:
            All tags after the change.

        Raises:
            InvalidRequest: if a tag is reserved or a limit is exceeded. The size limits are lower while a member runs
                an older release. Nothing is changed.
            StoreError: if the tags cannot be stored. Nothing is changed.
        """
        changed, deleted = as_tags(changed), as_texts("deleted", deleted)
        before = self.tags()
        await self._tags.change(changed, deleted)
        tags = self.tags()
        if keys := ", ".join(key for key in sorted({*changed, *deleted}) if before.get(key) != tags.get(key)):
            self.history.record_action("tags-change", self.config.name, f"had tags changed: {keys}", is_routine=True)
        return tags

    def prepare_tags(self, configured: Mapping[str, str], *, is_reload: bool = False) -> Callable[[], None]:
        """Validate a new set of configured tags. Changes made with `set_tags` still override them.

        With `is_reload`, a tag whose configured value has changed loses its override, as it does at a restart.

        Returns:
            A function that applies the tags. Hold `record_lock` from this call until you have called it.

        Raises:
            InvalidRequest: if a limit is exceeded.
        """
        return self._tags.prepare_reload(configured, is_reload=is_reload)

    def publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        """Gossip a value to all members under one of this node's keys. A value of None deletes the key.

        Raises:
            InvalidRequest: if the node uses the key itself, or a limit is exceeded. Nothing is changed.
        """
        self._raw_values.publish(key, value, metadata)

    # --- ending ---------------------------------------------------------------------------------

    async def wait_ended(self) -> None:
        """Wait until the node has left for good or cannot continue.

        Raises:
            NodeEnded: if it cannot continue.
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
        """Apply a new set of configured tags. Deprecated: use `set_tags` or `prepare_tags`."""
        warn_deprecated("Node.configure_tags", "Node.set_tags or Node.prepare_tags")
        async with self.record_lock:
            self.prepare_tags(configured)()

    async def raise_end(self) -> None:
        """Wait until the node ends. Deprecated name for `wait_ended`."""
        warn_deprecated("Node.raise_end", "Node.wait_ended")
        await self.wait_ended()

    @property
    def journal(self) -> EventBus:
        """Deprecated name for `event_log`."""
        warn_deprecated("Node.journal", "Node.event_log")
        return self.event_log

    @property
    def record_turn(self) -> trio.Lock:
        """Deprecated name for `record_lock`."""
        warn_deprecated("Node.record_turn", "Node.record_lock")
        return self.record_lock
