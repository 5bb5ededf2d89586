"""Whether a node is running, and what happens to its callers once it is not.

    STARTING ---> RUNNING ---> CLOSED

A node closes when its block has exited, or when one of its tasks has crashed. From then on, a call that needs those
tasks raises `NodeEnded`, and so does one that was waiting for them. Whether the node is in a cluster is a separate
question, which `protocol.swim.standing` answers.

A crash is logged here, once. It becomes the `__cause__` of every `NodeEnded`, and iterators raise that error instead of
ending, so that a program cannot mistake a crash for an ordinary stop.
"""

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import contextmanager
from copy import copy
from enum import Enum, auto
from functools import wraps
from typing import Any, Concatenate, Protocol, Self

import trio

from shoal.node.process.crash import describe_crash, log_crash
from shoal.protocol.error import lone_error


class NodeEnded(Exception):
    """Raised when the node has stopped or cannot continue. The message gives the reason.

    If an internal error has ended the node, that error is the `__cause__`.
    """

    _is_plain_stop = False

    def __copy__(self) -> Self:
        """Return an error that can get a traceback of its own. The default would lose the cause."""
        error = type(self)(*self.args)
        error.__cause__ = self.__cause__
        error._is_plain_stop = self._is_plain_stop
        return error


def is_crash(error: BaseException) -> bool:
    """Return whether an error reports that an internal error has ended a node."""
    return isinstance(error, NodeEnded) and error.__cause__ is not None


def is_plain_stop(error: NodeEnded) -> bool:
    """Return whether an error only reports a call to a node that had stopped in the normal way."""
    return error._is_plain_stop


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
        crash: The internal error that has ended the node, or None.
    """

    def __init__(self, on_call_error: Callable[[Exception], object] = lambda _: None) -> None:
        """`on_call_error` sees the error of each call, before the caller does."""
        self._on_call_error = on_call_error
        self.phase = Phase.STARTING
        self.ending = trio.Event()
        self.error: NodeEnded | None = None
        self.crash: BaseException | None = None
        self._crash_errors: list[BaseException] = []
        """The errors of all tasks that have crashed, without their groups."""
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
        if crash is not None:
            self._record_crash(_find_bugs(crash))
        if self.phase is Phase.CLOSED:
            return
        self.phase = Phase.CLOSED
        self.ending.set()
        for scope in self._calls:
            scope.cancel()
        for callback in self._close_callbacks:
            callback()

    def on_close(self, callback: Callable[[], None]) -> None:
        """Call a function when the node closes."""
        self._close_callbacks.append(callback)

    # --- crashes --------------------------------------------------------------------------------

    @contextmanager
    def crash_on_error(self, *expected: type[Exception]) -> Iterator[None]:
        """Close the node with a crash if the block raises an error of another class. The error propagates."""
        try:
            yield
        except BaseException as error:
            if bugs := _find_bugs(error, expected):
                self._record_crash(bugs)
                self.close()
            raise

    @contextmanager
    def cleanup(self) -> Iterator[None]:
        """Like `crash_on_error`, for the last writes. After a crash they may hit the same bug, and must not mask it."""
        has_crashed = self.crash is not None
        try:
            with self.crash_on_error():
                yield
        except Exception:
            if not has_crashed:
                raise

    def is_part_of_crash(self, error: BaseException) -> bool:
        """Return whether an error has crashed a task, or has ended a call as a result."""
        return is_crash(error) or any(error is known for known in self._crash_errors)

    def _record_crash(self, bugs: list[BaseException]) -> None:
        self._crash_errors += bugs
        if self.crash is not None or not bugs:
            return
        crash = lone_error(BaseExceptionGroup("several of the node's tasks have crashed", bugs))
        self.error = NodeEnded(f"the node has crashed: {describe_crash(crash)}")
        self.error.__cause__ = crash
        self.crash = crash  # last, because other threads read `error` once they see this
        log_crash(crash)

    # --- guarding calls -------------------------------------------------------------------------

    def closed_error(self) -> NodeEnded:
        """Return the error for a call to a closed node."""
        if self.error is None:
            error = NodeEnded("the node has stopped")
            error._is_plain_stop = True
            return error
        return copy(self.error)

    def crash_error(self) -> NodeEnded | None:
        """Return the error for a call if the node has crashed, and otherwise None. Thread-safe."""
        return None if self.crash is None else self.closed_error()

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
            except Exception as error:
                self._on_call_error(error)
                raise
            finally:
                del self._calls[scope]
        if scope.cancelled_caught:
            raise self.closed_error()

    def guard[**P, T](self, function: Callable[P, Coroutine[Any, Any, T]]) -> Callable[P, Coroutine[Any, Any, T]]:
        """Return an async function that runs in `call`."""

        @wraps(function)
        async def guarded(*arguments: P.args, **keywords: P.kwargs) -> T:
            with self.call():
                return await function(*arguments, **keywords)

        return guarded

    @contextmanager
    def read(self) -> Iterator[None]:
        """Like `call`, for the wait of an async iterator, which ends instead unless the node has crashed."""
        try:
            with self.call():
                yield
        except NodeEnded as error:
            if is_crash(error):
                raise
            raise StopAsyncIteration from None


def _find_bugs(error: BaseException, expected: tuple[type[Exception], ...] = ()) -> list[BaseException]:
    """Flatten groups, and leave out cancellations, interrupts, calls to a closed node and the expected classes."""
    if isinstance(error, BaseExceptionGroup):
        return [bug for inner in error.exceptions for bug in _find_bugs(inner, expected)]
    is_bug = isinstance(error, Exception) and not isinstance(error, (NodeEnded, *expected))
    return [error] if is_bug else []


class _HasLifetime(Protocol):
    _lifetime: Lifetime


def while_open[H: _HasLifetime, **P, T](
    method: Callable[Concatenate[H, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[H, P], Coroutine[Any, Any, T]]:
    """Run an async method in `Lifetime.call`. Its object must have a `_lifetime`."""

    @wraps(method)
    async def guarded(self: H, /, *arguments: P.args, **keywords: P.kwargs) -> T:
        with self._lifetime.call():
            return await method(self, *arguments, **keywords)

    return guarded


class UntilClosed[T](AsyncIterator[T]):
    """Yields the items of another async iterator, until that ends or the node closes."""

    def __init__(self, lifetime: Lifetime, items: AsyncIterator[T]) -> None:
        lifetime.require_open()
        self._lifetime = lifetime
        self._items = items

    async def __anext__(self) -> T:
        with self._lifetime.read():
            return await anext(self._items)
