"""Whether a node is running, and what happens to its callers once it is not.

    STARTING ---> RUNNING ---> CLOSED

A node closes when its block has exited, or when one of its tasks has crashed. From then on, a call that needs those
tasks raises `NodeEnded`, and so does one that was waiting for them. Whether the node is in a cluster is a separate
question, which `protocol.swim.standing` answers.
"""

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import contextmanager
from enum import Enum, auto
from functools import wraps
from typing import Any, Concatenate, Final, ParamSpec, Protocol, TypeVar

import trio

T = TypeVar("T")
H = TypeVar("H", bound="_HasLifetime")
P = ParamSpec("P")

STOPPED: Final = "the node has stopped"


class NodeEnded(Exception):
    """Raised when the node has stopped or cannot continue. The message gives the reason."""


class Phase(Enum):
    """The phases of a node's process, in order."""

    STARTING = auto()
    """It is restoring its state. Nothing is published yet."""
    RUNNING = auto()
    CLOSED = auto()


class Lifetime:
    """A node's phase, and the calls that are waiting for it.

    Attributes:
        ending: Set once the node's owner should exit its block, and at the latest when the node closes.
        error: Why the node cannot continue, or None.
    """

    def __init__(self) -> None:
        self.phase = Phase.STARTING
        self.ending = trio.Event()
        self.error: NodeEnded | None = None
        self._end_requested = trio.Event()
        self._calls: dict[trio.CancelScope, None] = {}
        self._close_callbacks: list[Callable[[], None]] = []

    # --- changing the phase ---------------------------------------------------------------------

    def start(self) -> None:
        """Record that the engine has started."""
        self.phase = Phase.RUNNING

    def end(self, reason: str) -> None:
        """Ask the node's owner to stop it with an error. The first reason is kept."""
        if self.phase is not Phase.CLOSED:
            self.error = self.error or NodeEnded(reason)
            self._end_requested.set()
            self.ending.set()

    def resume(self) -> None:
        """Take back an `ending` that no error has caused. An event cannot be cleared, so it is replaced."""
        if self.ending.is_set() and self.error is None and self.phase is not Phase.CLOSED:
            self.ending = trio.Event()

    async def raise_when_ended(self) -> None:
        """Wait for a call to `end`, and raise its error."""
        await self._end_requested.wait()
        assert self.error is not None
        raise self.error

    def close(self, crash: BaseException | None = None) -> None:
        """End all calls, because the node's tasks are stopping, or one of them has crashed. Idempotent."""
        if self.phase is Phase.CLOSED:
            return
        if crash is not None and self.error is None:
            self.error = NodeEnded(f"the node has crashed: {crash!r}")
            self.error.__cause__ = crash
        self.phase = Phase.CLOSED
        self.ending.set()
        for scope in self._calls:
            scope.cancel()
        for callback in self._close_callbacks:
            callback()

    def on_close(self, callback: Callable[[], None]) -> None:
        """Call a function when the node closes."""
        self._close_callbacks.append(callback)

    # --- guarding calls -------------------------------------------------------------------------

    def closed_error(self) -> NodeEnded:
        """Return the error for a call to a closed node."""
        if self.error is None:
            return NodeEnded(STOPPED)
        error = NodeEnded(*self.error.args)
        error.__cause__ = self.error.__cause__
        return error

    def require_open(self) -> None:
        """Raise `NodeEnded` if the node has closed."""
        if self.phase is Phase.CLOSED:
            raise self.closed_error()

    @contextmanager
    def call(self) -> Iterator[None]:
        """Raise `NodeEnded` if the node has closed, or closes while the block waits, even under a shield."""
        self.require_open()
        with trio.CancelScope() as scope:
            self._calls[scope] = None
            try:
                yield
            finally:
                del self._calls[scope]
        if scope.cancelled_caught:
            raise self.closed_error()

    def guard(self, function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Return an async function that runs in `call`."""

        @wraps(function)
        async def guarded(*arguments: P.args, **keywords: P.kwargs) -> T:
            with self.call():
                return await function(*arguments, **keywords)

        return guarded

    @contextmanager
    def read(self) -> Iterator[None]:
        """Like `call`, for the wait of an async iterator, which ends instead."""
        try:
            with self.call():
                yield
        except NodeEnded:
            raise StopAsyncIteration from None


class _HasLifetime(Protocol):
    _lifetime: Lifetime


def while_open(
    method: Callable[Concatenate[H, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[H, P], Coroutine[Any, Any, T]]:
    """Run an async method in `Lifetime.call`. Its object must have a `_lifetime`."""

    @wraps(method)
    async def guarded(self: H, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        with self._lifetime.call():
            return await method(self, *arguments, **keywords)

    return guarded


class UntilClosed(AsyncIterator[T]):
    """Yields the items of another async iterator, until that ends or the node closes."""

    def __init__(self, lifetime: Lifetime, items: AsyncIterator[T]) -> None:
        lifetime.require_open()
        self._lifetime = lifetime
        self._items = items

    async def __anext__(self) -> T:
        with self._lifetime.read():
            return await anext(self._items)
