"""Carries the calls of a `Cluster` to its node's Trio loop, and the results back.

A subclass decides where that loop runs: in a background thread (`engine_thread`), or on a simulated machine.
"""

import os
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any

import trio

from shoal.api.facade import Facade
from shoal.embedding.trio_node import Node
from shoal.embedding.view import MembersView
from shoal.node.node import NodeEnded

ALREADY_STARTED = "the cluster was already started: create another one"
NOT_STARTED = "the cluster is not started: use it in a `with` block, or call start()"
FORKED = "a cluster cannot be used in a forked child process: start a cluster in each process, after the fork"
IN_NODE = "cannot call the cluster from the node's own thread: use the node passed to your function"


class Bridge(ABC):
    """A program's access to one node. The public methods may be called from any thread."""

    def __init__(self) -> None:
        self.view = MembersView()
        self._pid = 0
        self._started: Future[None] = Future()
        self._started.set_running_or_notify_cancel()  # a caller that stops waiting must not cancel it
        self._token: trio.lowlevel.TrioToken | None = None
        self._node: Node | None = None
        self._nursery: trio.Nursery | None = None
        self._pending: dict[Future[Any], None] = {}
        self._is_stop_requested = False
        self._is_over = False
        self._reason = "the cluster is closed"

    @abstractmethod
    def start(self) -> Future[None]:
        """Start the node. The future resolves when it is listening."""

    @abstractmethod
    def stop(self) -> None:
        """Stop the node. A second call does nothing."""

    @abstractmethod
    async def stop_from_asyncio(self) -> None:
        """Like `stop`, without blocking the caller's event loop."""

    @abstractmethod
    def _is_in_node(self) -> bool:
        """Return whether the caller is running in the node's thread."""

    @abstractmethod
    def _run_soon(self, function: Callable[[], None]) -> None:
        """Queue a function for the node's thread. This must be safe in a finalizer."""

    def submit[T](self, function: Callable[[Node], Awaitable[T]]) -> Future[T]:
        """Run a function in the node's thread. Canceling the future cancels the function.

        Raises:
            NodeEnded: the node has ended, or this process was forked from the one that has it.
        """
        self._check_caller()
        future: Future[T] = Future()
        try:
            self._run_soon(partial(self._begin, function, future))
        except trio.RunFinishedError:
            error = self._ended_error()
            raise error from error.__cause__
        return future

    def submit_sync[T](self, function: Callable[[Node], T]) -> Future[T]:
        """Like `submit`, for a function that is not async."""

        async def call(node: Node) -> T:
            return function(node)

        return self.submit(call)

    def call_soon(self, function: Callable[[], None]) -> None:
        """Call a function in the node's thread, unless the node has ended. This is safe in a finalizer."""
        with suppress(NodeEnded, trio.RunFinishedError):
            self._run_soon(function)

    def leave(self, *, on_error: bool = False) -> Future[None]:
        """Leave the cluster, and keep running. Raises as `submit`."""
        return self.submit(lambda node: node.leave(stay=True, on_error=on_error))

    @property
    def was_started(self) -> bool:
        """Whether `start` has been called, in this process or in the one that it was forked from."""
        return self._pid != 0

    @property
    def ended_node(self) -> Node | None:
        """The node, once `stop` has ended it in this process. Any thread may then read its last state."""
        return self._node if self._is_over and self._is_stop_requested and self._pid == os.getpid() else None

    @property
    def node(self) -> Node:
        """The running node. Other threads may read only its constant attributes. Raises as `check`."""
        self.check()
        assert self._node is not None
        return self._node

    @property
    def facade(self) -> Facade:
        """The node's facade, for use in the node's thread."""
        assert self._node is not None
        return self._node.facade

    def check_process(self) -> None:
        """Raise `NodeEnded` if this process was forked from the one that started the node."""
        if self._pid not in (0, os.getpid()):
            raise NodeEnded(FORKED)

    def check(self) -> trio.lowlevel.TrioToken:
        """Raise `NodeEnded` unless the node is running in this process; return the token of its event loop."""
        self.check_process()
        if self._is_over or self._crash_error():
            raise self._ended_error()
        if self._token is None or self._node is None:
            raise NodeEnded(NOT_STARTED)
        return self._token

    def check_exit(self, raised: Iterable[object]) -> None:
        """Raise `NodeEnded` if the node has crashed, unless the arguments of `__exit__` hold the block's own error."""
        is_raising = any(one is not None for one in raised)
        if not is_raising and (error := self._crash_error()):
            raise error

    def _crash_error(self) -> NodeEnded | None:
        return None if self._node is None else self._node._lifetime.crash_error()

    def _ended_error(self) -> NodeEnded:
        return self._crash_error() or NodeEnded(self._reason)

    def _check_caller(self) -> None:
        self.check()
        if self._is_in_node():
            raise RuntimeError(IN_NODE)

    # --- in the node's thread -------------------------------------------------------------------

    def _attach(self, node: Node, nursery: trio.Nursery) -> None:
        """Begin to run calls in a nursery."""
        self.view.start(node.facade)
        self._node = node
        self._nursery = nursery
        node.supervisor.start(nursery, self.view.follow_members, node.facade)
        node.supervisor.start(nursery, self.view.follow_catalog, node.facade)
        self._started.set_result(None)

    def _end(self) -> None:
        """Fail the pending calls and all later ones, and end the iterators."""
        self._is_over = True
        if not self._started.done():
            self._started.set_exception(NodeEnded(self._reason))
        self.view.end(self._crash_error())
        for future in [*self._pending]:
            if self._is_awaited(future):
                future.set_exception(self._ended_error())

    def start_soon(self, function: Callable[..., Awaitable[object]], *arguments: object) -> None:
        """Start a task that runs until it returns or the node stops. An exception in it stops the node."""
        if self._nursery is not None:
            self._nursery.start_soon(function, *arguments)

    def _begin[T](self, function: Callable[[Node], Awaitable[T]], future: Future[T]) -> None:
        self._pending[future] = None
        self.start_soon(self._call, function, future)

    async def _call[T](self, function: Callable[[Node], Awaitable[T]], future: Future[T]) -> None:
        assert self._node is not None
        token = trio.lowlevel.current_trio_token()
        with trio.CancelScope() as scope:

            def cancel(done: Future[T]) -> None:
                if done.cancelled():
                    token.run_sync_soon(scope.cancel)

            future.add_done_callback(cancel)
            try:
                result = await function(self._node)
                self.view.catch_up(self.facade)  # so that the caller sees the effect of its call
            except Exception as error:
                if self._is_awaited(future):
                    future.set_exception(error)
            else:
                if self._is_awaited(future):
                    future.set_result(result)
        if scope.cancelled_caught:
            self._pending.pop(future, None)

    def _is_awaited[T](self, future: Future[T]) -> bool:
        if future not in self._pending:
            return False
        del self._pending[future]
        return future.set_running_or_notify_cancel()
