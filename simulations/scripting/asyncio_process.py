"""One run of an asyncio program, with the life cycle that `asyncio.run` would give it."""

import asyncio
import warnings
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from typing import Any

import trio

from shoal.embedding import aio
from shoal.simulations.scripting.asyncio_bridge import SimulatedBridge, is_in_node
from shoal.simulations.scripting.asyncio_loop import SimulatedLoop

AsyncioProgram = Callable[[aio.Cluster], Awaitable[object]]

CLEANUP_S = 90.0
"""How long a canceled program may take to end, which is how long systemd waits."""


class AsyncioProcess:
    """A program with its event loop and its cluster.

    Attributes:
        interruption: Canceled to stop the program, as by Ctrl-C.
        life: Canceled to kill it. Nothing else cuts its cleanup short.
    """

    def __init__(self, program: AsyncioProgram, bridge: SimulatedBridge) -> None:
        self.interruption = trio.CancelScope()
        self.life = trio.CancelScope(shield=True)
        self.exited = trio.Event()
        self._name = bridge.node.config.name
        self._bridge = bridge
        self._loop = SimulatedLoop(is_in_node)
        cluster = aio.Cluster(bridge.node.config)
        cluster._bridge = bridge
        self._main = self._loop.create_task(_call(program, cluster))
        self._frozen_tasks: set[asyncio.Task[Any]] = set()

    @property
    def has_closed_cluster(self) -> bool:
        """Whether the program has stopped its node itself."""
        return self._bridge.ended_node is not None

    async def run(self) -> None:
        """Run until the program returns, and raise its error."""
        await self._loop.run_until(self._main)
        self._main.result()

    def freeze(self) -> None:
        """Keep the tasks from the garbage collector, which would run their `finally` blocks."""
        self._report_failures()
        self._frozen_tasks = asyncio.all_tasks(self._loop)

    async def shut_down(self) -> None:
        """Cancel the program, end its use of the cluster, and cancel its remaining tasks."""
        self._report_failures()
        await self._unwind()
        self._loop.raise_error()
        for error in self._loop.take_unretrieved():
            raise error

    async def discard(self) -> None:
        """Unwind whatever is left, ignoring its errors, and close the loop."""
        self._loop.set_exception_handler(lambda *_: None)
        with closing(self._loop), trio.CancelScope(shield=True), suppress(Exception):
            await self._unwind()

    def _report_failures(self) -> None:
        """A failed task that the program still holds only gets a warning, because it might have awaited it later."""
        self._loop.raise_error()
        for error in self._loop.take_unretrieved():
            message = f"a task on {self._name} had failed, and was never awaited: {error!r}"
            warnings.warn(message, RuntimeWarning, stacklevel=1)

    async def _unwind(self) -> None:
        with trio.move_on_after(CLEANUP_S):
            if self._main.cancel():
                with suppress(asyncio.CancelledError):
                    await self.run()
            remaining = sorted(asyncio.all_tasks(self._loop), key=asyncio.Task.get_name)
            for task in remaining:
                task.cancel()
            self._bridge.detach()
            for task in remaining:
                await self._loop.run_until(task)
            await self._loop.run_until(self._loop.create_task(self._loop.shutdown_asyncgens()))
            return
        raise TimeoutError(f"the program is still running {CLEANUP_S:g} simulated seconds after it was canceled")


async def _call(program: AsyncioProgram, cluster: aio.Cluster) -> None:
    await program(cluster)
