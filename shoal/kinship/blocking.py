"""kinship's cluster for synchronous programs. A call whose `timeout` expires raises TimeoutError, unless it leaves."""

import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Self

from shoal.embedding import blocking
from shoal.embedding.change import MemberChange
from shoal.embedding.cluster import Raised
from shoal.kinship import run
from shoal.kinship.event import Event, EventConverter, Member
from shoal.kinship.failure import KeyringError, KinshipClosed, KinshipError, MetaTooLarge, translated
from shoal.kinship.values import Timeout, read_seconds, read_timeout
from shoal.node.node import Node
from shoal.protocol.wire.key_change import KeyStep

__all__ = ["Cluster", "EventStream", "Keyring"]


class Cluster(run.Base):
    """One node: `with Cluster(config) as cluster`."""

    def start(self, *, timeout: Timeout = None) -> Self:
        """Start the node and try its seeds. If none responds, it keeps trying in the background.

        Raises:
            ConfigError: the node has no keys, and would be reachable from other machines.
            OSError: the address cannot be bound.
            JoinError: a live member has this name.
        """
        deadline = time.monotonic() + read_timeout(timeout)
        started = self._start_bridge()
        try:
            with translated(OSError):
                started.result()
            self._call(self._join_at_start, None if timeout is None else max(0.0, deadline - time.monotonic()))
        except BaseException:
            self._stop_bridge()
            self._bridge = None
            raise
        return self

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *raised: *Raised) -> None:
        self.close()
        self._check_exit(raised)

    def join(self, seeds: Iterable[str] | None = None, *, timeout: Timeout = None) -> int:
        """Join through these seeds, or the configured ones, and return how many responded.

        Raises:
            JoinError: none did. This node's own address is skipped.
        """
        return self._call(lambda node: self._join(node, seeds), timeout)

    def events(self, timeout: Timeout = None) -> EventStream:
        """Return an independent iterator of the events from now on. It yields None after `timeout` without one."""
        changes = blocking.Changes[MemberChange](self._view, None if timeout is None else read_seconds(timeout))
        return EventStream(changes, self._make_converter())

    @property
    def keyring(self) -> Keyring:
        """The cluster's keys."""
        _ = self._running
        return Keyring(self)

    def set_meta(self, meta: Mapping[str, str], *, timeout: Timeout = None) -> None:
        """Replace this node's metadata."""
        self._call(lambda node: self._set_meta(node, meta), timeout, MetaTooLarge)

    def update_meta(self, *, timeout: Timeout | str = None, **changes: str | None) -> None:
        """Change some keys of the metadata. None removes a key."""
        if isinstance(timeout, str):  # only metadata can be a string
            changes, timeout = {**changes, "timeout": timeout}, None
        self._call(lambda node: self._update_meta(node, changes), timeout, MetaTooLarge)

    def send(self, member: Member | str, data: bytes, *, timeout: Timeout = None) -> None:
        """Queue a message for one member. A failed delivery is only counted, in `stats()`.

        Raises:
            NotAMember: the member is not live, is this node, or has restarted since the `Member` was read.
            MessageTooLarge: the data exceeds `max_user_message`.
        """
        self._call(lambda _: self._messenger.send(member, data), timeout)

    def broadcast(self, data: bytes, *, timeout: Timeout = None) -> None:
        """Send a message to all other members.

        Raises:
            MessageTooLarge: the data exceeds `max_user_broadcast`.
        """
        self._call(lambda _: self._messenger.broadcast(data), timeout)

    def leave(self, timeout: float | timedelta = run.LEAVE_TIMEOUT_S) -> None:
        """Announce a leave and wait for it to spread. After the timeout, this logs a warning and returns."""
        self._call(lambda node: self._leave(node, timeout))

    def close(self, timeout: float | timedelta = run.LEAVE_TIMEOUT_S) -> None:
        """Leave, and stop the node. Calling this twice is safe."""
        if self._bridge is None:
            return
        try:
            with suppress(KinshipClosed):
                self.leave(timeout)
        finally:
            self._stop_bridge()

    def _call[T](
        self,
        operation: Callable[[Node], Awaitable[T]],
        timeout: Timeout = None,
        invalid: type[Exception] = KinshipError,
    ) -> T:
        with translated(invalid):
            return self._submit(operation, timeout).result()


class EventStream(Iterator[Event | None]):
    """An iterator of events. It ends when the cluster closes."""

    def __init__(self, changes: blocking.Changes[MemberChange], converter: EventConverter | None = None) -> None:
        self._converter = converter or EventConverter(list)
        self._changes = changes
        self._held: deque[Event] = deque()

    def __next__(self) -> Event | None:
        while not self._held:
            try:
                with translated():
                    change = next(self._changes)
            except StopIteration:
                self._converter.check_end()
                raise
            if change is None:
                return None
            self._held.extend(self._converter.convert(change))
        return self._held.popleft()


class Keyring(run.BaseKeyring[Cluster]):
    """The cluster's keys. Each change applies to all members, and raises KeyringError if it is rejected."""

    def install(self, key: str | bytes, *, timeout: Timeout = None) -> None:
        """Add a key."""
        self._change(KeyStep.ADD, key, timeout)

    def use(self, key: str | bytes, *, timeout: Timeout = None) -> None:
        """Encrypt with an installed key from now on."""
        self._change(KeyStep.USE, key, timeout)

    def remove(self, key: str | bytes, *, timeout: Timeout = None) -> None:
        """Remove a key that is not in use."""
        self._change(KeyStep.RETIRE, key, timeout)

    def _change(self, step: KeyStep, key: str | bytes, timeout: Timeout) -> None:
        self._cluster._call(lambda node: self._cluster._change_key(node, step, key), timeout, KeyringError)
