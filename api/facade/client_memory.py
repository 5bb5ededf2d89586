"""One budget for the memory that an agent holds on behalf of its HTTP and RPC clients.

Limits on each connection do not bound their sum. A body may have 1 MiB and a listener 2,560 connections, so clients
that never finish their uploads could make one listener hold 2.5 GiB.

Every connection therefore has an `Account`, and claims what it holds. A claim is never refused and never waits, so an
ordinary request is not affected by the others. When the claims exceed the budget, other connections are closed instead.

Claims are kept in four pools, by what they are for and by whether the connection has presented a valid token. A pool
may use all the memory that the others leave, but only its share is guaranteed. The connections to close come from the
first pool in this table that exceeds its share:

| Pool | Closed first |
|---|---|
| Buffers of callers without a token | The oldest, because an ordinary upload or response is over in a moment |
| Their connections and running requests | The oldest idle connection, or else the oldest |
| Buffers of callers with a token | As above |
| Their connections and running requests | As above |
"""

import logging
from collections import Counter, OrderedDict
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from math import inf
from typing import Final, NamedTuple, Self

import trio

from shoal.node.process.heap import trim_heap
from shoal.node.runtime.frames import ClearedFrames
from shoal.node.runtime.scheduler import has_precedence

MIB: Final = 1 << 20


class Shares(NamedTuple):
    """The bytes that are guaranteed to one kind of caller."""

    buffers: int
    connections: int


WITHOUT_TOKEN: Final = Shares(buffers=8 * MIB, connections=24 * MIB)
WITH_TOKEN: Final = Shares(buffers=40 * MIB, connections=160 * MIB)
"""160 MiB holds 2,000 blocking queries over TLS. With 232 MiB in all four shares, an agent fits in a pod of 512 MiB."""

RESPONSE_FACTOR: Final = 2
"""The memory claimed per byte of a response. Large buffers leave gaps in the heap that the process cannot return."""
SPARE_SIZE_MAX: Final = 32 * MIB
"""Memory counts as scarce once this much is claimed."""

TRIM_INTERVAL_S: Final = 0.25
"""While connections are being closed, their memory is returned to the system this often. That takes milliseconds."""
WARNING_INTERVAL_S: Final = 60.0

_log: Final = logging.getLogger("shoal.agent")


class Claim:
    """Memory that a connection holds until the end of a `with` block."""

    __slots__ = ("account", "is_buffer", "key", "size")

    def __init__(self, account: Account, key: Hashable = None, *, is_buffer: bool) -> None:
        self.account = account
        self.is_buffer = is_buffer
        self.key = key
        """Claims with the same key are for the same object, which counts once."""
        self.size = 0

    @property
    def pool(self) -> _Pool:
        """The pool that the claim counts in. It changes when the connection presents a token."""
        memory = self.account.memory
        pools = memory.with_token if self.account.has_token else memory.without_token
        return pools.buffers if self.is_buffer else pools.connections

    def resize(self, size: int) -> Self:
        """Claim `size` bytes from now on. This may close other connections, or this one if it is the oldest."""
        if size != self.size and not self.account.scope.cancel_called:
            self.pool.resize(self, size)
            self.account.memory.enforce()
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.pool.resize(self, 0)


class _Pool:
    def __init__(self, share: int) -> None:
        self.share = share
        self.size = 0
        self.claims: OrderedDict[Claim, None] = OrderedDict()
        """The claims that are not empty, oldest first."""
        self._key_counts: Counter[Hashable] = Counter()

    def resize(self, claim: Claim, size: int) -> None:
        """Change a claim's size. One with a key has only one size besides zero."""
        growth = size - claim.size
        if not growth:
            return
        claim.size = size
        if size:
            self.claims[claim] = None
            claim.account.claims[claim] = None
        else:
            del self.claims[claim]
            del claim.account.claims[claim]
        if claim.key is None or self._count_key(claim.key, is_added=size > 0):
            self.size += growth

    def _count_key(self, key: Hashable, *, is_added: bool) -> bool:
        """Return whether this is the first claim on an object, or the last."""
        self._key_counts[key] += 1 if is_added else -1
        if not self._key_counts[key]:
            del self._key_counts[key]
            return True
        return is_added and self._key_counts[key] == 1

    def is_over_share(self) -> bool:
        """A single object always fits, so that a response of any size can be sent."""
        oldest = next(iter(self.claims), None)
        return oldest is not None and self.size > max(self.share, oldest.size)


class _Pools(NamedTuple):
    buffers: _Pool
    connections: _Pool


class Account:
    """The claims of one connection."""

    def __init__(self, memory: ClientMemory, is_idle: Callable[[], bool]) -> None:
        self.memory = memory
        self.is_idle = is_idle
        self.scope = trio.CancelScope()
        """Canceled to close the connection."""
        self.has_token = False
        self.claims: dict[Claim, None] = {}

    def record_token(self) -> None:
        """Record that the client has presented a valid token. That lasts as long as the connection."""
        sizes = {claim: claim.size for claim in self.claims}
        for claim in sizes:
            claim.pool.resize(claim, 0)
        self.has_token = True
        for claim, size in sizes.items():
            claim.pool.resize(claim, size)

    def claim_overhead(self, size: int) -> Claim:
        """Claim the estimated size of the objects behind a connection or an ordinary request."""
        return Claim(self, is_buffer=False).resize(size)

    def claim_buffer(self, size: int = 0) -> Claim:
        """Claim memory whose size the client decides."""
        return Claim(self, is_buffer=True).resize(size)

    def claim_response(self, data: bytes) -> Claim:
        """Claim a response that other connections may be sending too."""
        key = id(data)
        size = len(data) * RESPONSE_FACTOR
        # The claim may cancel another connection. That cancellation's traceback keeps this frame, and Hypercorn keeps
        # the traceback in a reference cycle, so the response would stay in memory until a full collection.
        del data
        return Claim(self, key, is_buffer=True).resize(size)

    def claim_spare(self, size: int) -> bool:
        """Claim memory that only makes the connection faster, for as long as it lasts. Return False if it is scarce."""
        if self.memory.size + size > SPARE_SIZE_MAX:
            return False
        self.claim_overhead(size)
        return True

    def close(self) -> None:
        """Cancel the connection's work, and release its claims."""
        self.scope.cancel()
        self.is_idle = lambda: False  # it refers to the connection, whose buffers a reference cycle would keep
        for claim in tuple(self.claims):
            claim.pool.resize(claim, 0)


class ClientMemory:
    """The budget. The listeners of an agent share one."""

    def __init__(self, without_token: Shares = WITHOUT_TOKEN, with_token: Shares = WITH_TOKEN) -> None:
        self.without_token = _Pools(*map(_Pool, without_token))
        self.with_token = _Pools(*map(_Pool, with_token))
        self._pools = (*self.without_token, *self.with_token)
        self._size_max = sum(pool.share for pool in self._pools)
        self._next_trim = -inf
        self._next_warning = -inf

    @property
    def size(self) -> int:
        """The bytes that are claimed."""
        return sum([pool.size for pool in self._pools])

    @contextmanager
    def open_account(self, size: int, is_idle: Callable[[], bool] = lambda: False) -> Iterator[Account]:
        """Serve a connection that takes `size` bytes while idle. The block is canceled if it must be closed."""
        account = Account(self, is_idle)
        has_precedence.set(lambda: account.has_token)  # each connection has a task of its own
        try:
            with account.scope, ClearedFrames(), account.claim_overhead(size):
                yield account
        finally:
            account.close()

    def enforce(self) -> None:
        """Close connections until the claims fit."""
        while self.size > self._size_max and (account := self._choose_account()):
            account.close()
            self._trim()
            self._warn()

    def _choose_account(self) -> Account | None:
        for buffers, connections in (self.without_token, self.with_token):
            if buffers.is_over_share():
                return next(iter(buffers.claims)).account
            if connections.is_over_share():
                idle = (claim for claim in connections.claims if claim.account.is_idle())
                return next(idle, next(iter(connections.claims))).account
        return None

    def _trim(self) -> None:
        now = trio.current_time()
        if now >= self._next_trim:
            self._next_trim = now + TRIM_INTERVAL_S
            trim_heap()

    def _warn(self) -> None:
        now = trio.current_time()
        if now >= self._next_warning:
            self._next_warning = now + WARNING_INTERVAL_S
            _log.warning(
                "HTTP and RPC clients have used up their %d MiB of memory: closing the oldest unfinished uploads, "
                "unread responses or connections, starting with those that have no token",
                self._size_max // MIB,
            )
