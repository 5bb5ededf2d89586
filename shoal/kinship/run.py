"""What the asyncio and the blocking cluster share. Each operation is a Trio function that runs in the node's thread."""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio

from shoal.embedding.engine_thread import EngineThread
from shoal.embedding.view import MembersView
from shoal.kinship.config import Config
from shoal.kinship.event import EventConverter, Member, convert_member
from shoal.kinship.failure import JoinError, KeyringError, KinshipClosed, MetaTooLarge, translated
from shoal.kinship.log import LOGGER
from shoal.kinship.messages import Messenger
from shoal.kinship.meta import encoded_size, from_tags, read_meta, to_tags
from shoal.kinship.names import choose_holder, group_by_name, name_of
from shoal.kinship.stats import Stats, read_stats
from shoal.kinship.values import Timeout, read_address, read_key, read_list, read_timeout
from shoal.node.config.config import Config as ShoalConfig
from shoal.node.node import Node
from shoal.protocol.address import is_loopback, split_host_port
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import Refusal
from shoal.protocol.wire.key_change import KeyStep, derive_key_id

LEAVE_TIMEOUT_S = 5.0
FLUSH_TIMEOUT_S = 1.0
"""How long a leave waits for the messages that were sent before it."""
JOIN_TIMEOUT_S = 5.0
"""How long one join waits for its seeds. A node that reaches none at its start keeps trying in the background."""
RESOLVE_INTERVAL_S = 0.5


class Base:
    """A node that keeps its state in a temporary directory. After it has closed, reads return its last state."""

    def __init__(self, cfg: Config) -> None:
        if not isinstance(cfg, Config):
            raise TypeError(f"expected a shoal.kinship.Config, got {type(cfg).__name__}")
        self._config = cfg
        self._bridge: EngineThread | None = None
        self._messenger = Messenger(cfg)

    @property
    def config(self) -> Config:
        """The configuration that the cluster was created with."""
        return self._config

    def members(self) -> list[Member]:
        """Return the members that are alive or suspect, including this node."""
        holders = (choose_holder(group.values()) for group in group_by_name(self._view.members()).values())
        return [convert_member(member) for member in holders if member is not None and member.is_live]

    def member(self, name: str) -> Member | None:
        """Return a member by name, even if it is dead or has left."""
        named = choose_holder([member for member in self._view.members() if name in (name_of(member), member.id)])
        return None if named is None else convert_member(named)

    @property
    def local(self) -> Member:
        """This node."""
        return convert_member(next(member for member in self._view.members() if member.is_local))

    def stats(self) -> Stats:
        """Return the node's counters."""
        return self._read(lambda node: replace(read_stats(node), **self._messenger.counters))

    def __repr__(self) -> str:
        state = "not running"
        with suppress(KinshipClosed, RuntimeError):
            state = f"{self.local.name} at {self.local.addr}"
        return f"<{type(self).__module__}.{type(self).__name__} {state}>"

    # --- calling the node -----------------------------------------------------------------------

    @property
    def _running(self) -> EngineThread:
        if self._bridge is None:
            raise RuntimeError("the cluster is not started: use it in a `with` block, or call start()")
        return self._bridge

    @property
    def _view(self) -> MembersView:
        if self._running.ended_node is None:
            with translated():
                self._running.check()
        return self._running.view

    def _make_converter(self) -> EventConverter:
        return EventConverter(lambda: self._view.members())  # noqa: PLW0108  # `_view` checks the node each time

    def _submit[T](self, operation: Callable[[Node], Awaitable[T]], timeout: Timeout = None) -> Future[T]:
        timeout_s = read_timeout(timeout)

        async def call(node: Node) -> T:
            with trio.move_on_after(timeout_s):
                return await operation(node)
            raise TimeoutError(f"timed out after {timeout_s:g} s")

        return self._running.submit(call)

    def _read[T](self, function: Callable[[Node], T]) -> T:
        if (ended := self._running.ended_node) is not None:
            return function(ended)
        with translated():
            return self._running.submit_sync(function).result()

    def _start_bridge(self) -> Future[None]:
        if self._bridge is not None:
            raise RuntimeError("the cluster was already started: create another one")
        bridge = EngineThread(self._config.convert(Path()), self._configure)
        bridge.view.held_max = self._config.event_buffer
        started = bridge.start()
        self._bridge = bridge
        if not self._config.keys and not is_loopback(split_host_port(self._config.bind, 0)[0]):
            LOGGER.warning("insecure_plaintext is set: anyone who can reach %s can join", self._config.bind)
        return started

    def _configure(self, _: ShoalConfig, directory: Path) -> ShoalConfig:
        self._config.write_key_file(directory)
        return self._config.convert(directory).replace(name=self._config.claim_name())

    def _stop_bridge(self) -> None:
        if self._bridge is not None:
            self._bridge.stop()

    def _check_exit(self, raised: Iterable[object]) -> None:
        if self._bridge is not None:
            with translated():
                self._bridge.check_exit(raised)

    # --- in the node's thread -------------------------------------------------------------------

    async def _join_at_start(self, node: Node) -> None:
        self._messenger.start(self._running)
        if seeds := list(self._config.seeds):
            attempts = await node.join(seeds, JOIN_TIMEOUT_S)
            if any(attempt.refusal is Refusal.NAME_IN_USE for attempt in attempts):
                raise JoinError(f"a live member already has the name {node.config.name}")
            if not any(attempt.joined or attempt.is_self for attempt in attempts):
                LOGGER.warning("no seed responded; starting alone and retrying in the background")

    async def _join(self, node: Node, seeds: Iterable[str] | None) -> int:
        addresses = read_list(self._config.seeds if seeds is None else seeds, read_address)
        if addresses:
            await self._wait_resolved(node, addresses)
        attempts = await node.join(addresses, JOIN_TIMEOUT_S)
        joined_count = sum(attempt.joined for attempt in attempts)
        if not joined_count and not all(attempt.is_self for attempt in attempts):
            raise JoinError("; ".join(attempt.reason for attempt in attempts))
        return joined_count

    async def _wait_resolved(self, node: Node, seeds: list[str]) -> None:
        """Wait until one of the seeds has an address, or raise JoinError after `resolve_timeout`."""

        async def resolve(seed: str) -> None:
            while True:
                with suppress(InvalidRequest):
                    await node.resolve(seed)
                    nursery.cancel_scope.cancel()
                await trio.sleep(RESOLVE_INTERVAL_S)

        with trio.move_on_after(max(self._config.resolve_timeout, RESOLVE_INTERVAL_S)):
            async with trio.open_nursery() as nursery:
                for seed in seeds:
                    nursery.start_soon(resolve, seed)
            return
        raise JoinError(f"no seed could be resolved within {self._config.resolve_timeout:g} s: {', '.join(seeds)}")

    async def _set_meta(self, node: Node, meta: Mapping[str, str]) -> None:
        tags = to_tags(self._check_meta(meta))
        await node.set_tags(tags, [tag for tag in node.tags() if tag not in tags])

    async def _update_meta(self, node: Node, changes: Mapping[str, str | None]) -> None:
        merged = {**from_tags(node.tags()), **changes}
        self._check_meta({key: value for key, value in merged.items() if value is not None})
        changed = {key: value for key, value in changes.items() if value is not None}
        deleted = dict.fromkeys(changes.keys() - changed.keys(), "")
        await node.set_tags(to_tags(changed), list(to_tags(deleted)))  # only these, because updates may be concurrent

    def _check_meta(self, meta: Mapping[str, str]) -> dict[str, str]:
        checked = read_meta(meta)
        if (size := encoded_size(checked)) > self._config.max_meta_bytes:
            raise MetaTooLarge(
                f"the metadata is {size} bytes, which exceeds max_meta_bytes ({self._config.max_meta_bytes})"
            )
        return checked

    async def _leave(self, node: Node, limit: Timeout) -> None:
        timeout_s = read_timeout(limit)
        with trio.move_on_after(timeout_s) as scope:
            with trio.move_on_after(min(timeout_s / 2, FLUSH_TIMEOUT_S)):
                await self._messenger.flush()
            await node.leave(stay=True)
        if scope.cancelled_caught:
            LOGGER.warning("the node has left, but the announcement was still spreading after %g s", timeout_s)

    async def _change_key(self, node: Node, step: KeyStep, key: str | bytes) -> None:
        """Apply one step of a rotation to the whole cluster. It does nothing if another member has done that."""
        raw = read_key(key)
        if not self._config.keys:
            raise KeyringError("the cluster was configured without keys")
        key_id = derive_key_id(raw)

        def is_done() -> bool:
            if step is KeyStep.USE:
                return node.keyring.keyring.primary == key_id
            return (key_id in node.keyring.keyring.key_ids) == (step is KeyStep.ADD)

        if is_done():
            return
        try:
            if step is KeyStep.ADD:
                await node.keyring.add(raw)
            elif step is KeyStep.USE:
                await node.keyring.use(key_id)
            else:
                await node.keyring.retire(key_id, force=False)
        except InvalidRequest:
            if not is_done():  # else the same step arrived from another member meanwhile
                raise


class BaseKeyring[C: "Base"]:
    """The part of a keyring that only reads."""

    def __init__(self, cluster: C) -> None:
        self._cluster = cluster

    def key_ids(self) -> list[str]:
        """Return the IDs of the keys, starting with the one in use."""
        key_ids = self._cluster._read(lambda node: node.keyring.keyring.key_ids)
        return [key_id.hex() for key_id in key_ids] if self._cluster.config.keys else []

    def __repr__(self) -> str:
        return f"Keyring(key_ids={self.key_ids()})"
