"""Connects an `aio.Cluster` to a simulated node. The two share a thread, so a context stands for the node's."""

import asyncio
import os
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import ContextVar, copy_context

import trio

from shoal.embedding.bridge import ALREADY_STARTED, Bridge
from shoal.embedding.trio_node import Node
from shoal.simulations.operations.loop import swap_current_task

_IS_NODE_CONTEXT = ContextVar("is-node-context", default=False)


def is_in_node() -> bool:
    """Return whether the caller would be in a node's thread on a real machine."""
    is_in_program = asyncio._get_running_loop() is not None  # its callbacks inherit the context of whoever adds them
    return _IS_NODE_CONTEXT.get() and not is_in_program


class SimulatedBridge(Bridge):
    """A bridge to a node that is already running. Create it in a task of the node's process."""

    def __init__(self, node: Node, nursery: trio.Nursery, stop_node: Callable[[], None]) -> None:
        super().__init__()
        self._stop_node = stop_node
        self._pid = os.getpid()
        self._token = trio.lowlevel.current_trio_token()
        self._task = trio.lowlevel.current_task()
        self._context = copy_context()
        self._context.run(_IS_NODE_CONTEXT.set, True)
        self._queued: deque[Callable[[], None]] = deque()
        """The calls of one step of the program's loop."""
        self._attach(node, nursery)

    def start(self) -> Future[None]:
        raise RuntimeError(ALREADY_STARTED)

    def stop(self) -> None:
        if not self._is_over:
            self._is_stop_requested = True
            self._run_as_node(self._stop_node)
            self.detach()

    async def stop_from_asyncio(self) -> None:
        self.stop()
        await asyncio.sleep(0)

    def detach(self) -> None:
        """End all calls, and leave the node as it is."""
        if self._nursery is not None:
            self._nursery.cancel_scope.cancel()
            self._nursery = None
            self._drain()
            self._end()

    def submit_sync[T](self, function: Callable[[Node], T]) -> Future[T]:
        """Call the function now, because the caller may block on the result."""
        self._check_caller()
        future: Future[T] = Future()
        self._run_as_node(self._drain)
        try:
            future.set_result(self._run_as_node(lambda: function(self.node)))
        except Exception as error:
            future.set_exception(error)
        self.view.catch_up(self.facade)
        return future

    def _is_in_node(self) -> bool:
        return is_in_node()

    def _run_soon(self, function: Callable[[], None]) -> None:
        token = self.check()
        if not self._queued:
            token.run_sync_soon(self._context.run, self._drain)
        self._queued.append(function)

    def _drain(self) -> None:
        while self._queued:
            self._queued.popleft()()

    def _run_as_node[T](self, function: Callable[[], T]) -> T:
        loop = asyncio._get_running_loop()
        asyncio._set_running_loop(None)
        task = swap_current_task(self._task)
        try:
            return self._context.run(function)
        finally:
            swap_current_task(task)
            asyncio._set_running_loop(loop)
