"""kinship's cluster for asyncio."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Self

from shoal.embedding import aio
from shoal.embedding.change import MemberChange
from shoal.embedding.cluster import Raised
from shoal.kinship import run
from shoal.kinship.event import Event, EventConverter, Member
from shoal.kinship.failure import KeyringError, KinshipClosed, KinshipError, MetaTooLarge, translated
from shoal.node.node import Node
from shoal.protocol.wire.key_change import KeyStep


class Cluster(run.Base):
    """One node: `async with Cluster(config) as cluster`."""

    async def start(self) -> Self:
        """Start the node and try its seeds. If none responds, it keeps trying in the background.

        Raises:
            ConfigError: the node has no keys, and would be reachable from other machines.
            OSError: the address cannot be bound.
            JoinError: a live member has this name.
        """
        started = self._start_bridge()
        try:
            with translated(OSError):
                await asyncio.wrap_future(started)
            await self._call(self._join_at_start)
        except BaseException:
            await self.close()
            self._bridge = None
            raise
        return self

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *raised: *Raised) -> None:
        with suppress(KinshipClosed):
            await self.shut_down()
        self._check_exit(raised)

    async def join(self, seeds: Iterable[str] | None = None) -> int:
        """Join through these seeds, or the configured ones, and return how many responded.

        Raises:
            JoinError: none did. This node's own address is skipped.
        """
        return await self._call(lambda node: self._join(node, seeds))

    def events(self) -> EventStream:
        """Return an independent iterator of the events from now on."""
        return EventStream(aio.Changes(self._view), self._make_converter())

    @property
    def keyring(self) -> Keyring:
        """The cluster's keys."""
        _ = self._running
        return Keyring(self)

    async def set_meta(self, meta: Mapping[str, str]) -> None:
        """Replace this node's metadata."""
        await self._call(lambda node: self._set_meta(node, meta), MetaTooLarge)

    async def update_meta(self, **changes: str | None) -> None:
        """Change some keys of the metadata. None removes a key."""
        await self._call(lambda node: self._update_meta(node, changes), MetaTooLarge)

    async def send(self, member: Member | str, data: bytes) -> None:
        """Queue a message for one member. A failed delivery is only counted, in `stats()`.

        Raises:
            NotAMember: the member is not live, is this node, or has restarted since the `Member` was read.
            MessageTooLarge: the data exceeds `max_user_message`.
        """
        await self._call(lambda _: self._messenger.send(member, data))

    async def broadcast(self, data: bytes) -> None:
        """Send a message to all other members.

        Raises:
            MessageTooLarge: the data exceeds `max_user_broadcast`.
        """
        await self._call(lambda _: self._messenger.broadcast(data))

    async def leave(self, timeout: float | timedelta = run.LEAVE_TIMEOUT_S) -> None:  # noqa: ASYNC109  # kinship's
        """Announce a leave and wait for it to spread. After the timeout, this logs a warning and returns."""
        await self._call(lambda node: self._leave(node, timeout))

    async def close(self) -> None:
        """Stop the node. Unless it has left, other members declare it dead. Calling this twice is safe."""
        await asyncio.to_thread(self._stop_bridge)

    async def shut_down(self, leave_timeout: float | timedelta = run.LEAVE_TIMEOUT_S) -> None:
        """Leave and then close. Both finish even if the caller is canceled."""

        def leave_and_stop() -> None:
            try:
                with translated():
                    self._submit(lambda node: self._leave(node, leave_timeout)).result()
            finally:
                self._stop_bridge()

        await asyncio.shield(asyncio.get_running_loop().run_in_executor(None, leave_and_stop))

    async def _call[T](self, operation: Callable[[Node], Awaitable[T]], invalid: type[Exception] = KinshipError) -> T:
        with translated(invalid):
            return await asyncio.wrap_future(self._submit(operation))


class EventStream(AsyncIterator[Event]):
    """An async iterator of events. It ends when the cluster closes."""

    def __init__(self, changes: aio.Changes[MemberChange], converter: EventConverter | None = None) -> None:
        self._converter = converter or EventConverter(list)
        self._changes = changes
        self._held: deque[Event] = deque()

    async def __anext__(self) -> Event:
        while not self._held:
            with translated():
                change = await anext(self._changes, None)
            if change is None:
                self._converter.check_end()
                raise StopAsyncIteration
            self._held.extend(self._converter.convert(change))
        return self._held.popleft()


class Keyring(run.BaseKeyring[Cluster]):
    """The cluster's keys. Each change applies to all members, and raises KeyringError if it is rejected."""

    async def install(self, key: str | bytes) -> None:
        """Add a key."""
        await self._change(KeyStep.ADD, key)

    async def use(self, key: str | bytes) -> None:
        """Encrypt with an installed key from now on."""
        await self._change(KeyStep.USE, key)

    async def remove(self, key: str | bytes) -> None:
        """Remove a key that is not in use."""
        await self._change(KeyStep.RETIRE, key)

    async def _change(self, step: KeyStep, key: str | bytes) -> None:
        await self._cluster._call(lambda node: self._cluster._change_key(node, step, key), KeyringError)
