"""Runs the steps that act on machines, whichever tasks ask for them."""

from collections.abc import Awaitable, Callable, Collection

import trio

from shoal.node.runtime.host import HOST
from shoal.protocol.error import InvalidRequest

Step = Callable[[], Awaitable[None]]


class Steps:
    """Runs one step at a time on each machine. Create it in the script's task."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._script_host = HOST.get()
        self._busy: dict[str, trio.Event] = {}
        """The end of the current step, by machine."""

    @property
    def has_ended(self) -> bool:
        """Whether the script has returned or failed."""
        return self._nursery.cancel_scope.cancel_called

    async def run(self, names: Collection[str], step: Step) -> None:
        """Run a step on some machines. That of a program runs outside its process, which the step may end or pause."""
        if HOST.get() is self._script_host:
            await self._run_in_turn(names, step)
            return
        refusals: list[InvalidRequest] = []
        done = trio.Event()

        async def run_outside() -> None:
            try:
                await self._run_in_turn(names, step)
            except InvalidRequest as refusal:
                refusals.append(refusal)
            done.set()

        self._nursery.start_soon(run_outside)
        await done.wait()
        await trio.lowlevel.checkpoint_if_cancelled()  # the process may have ended while it was paused
        if refusals:
            raise refusals[0]

    def start_soon(self, names: Collection[str], step: Step) -> None:
        """Like `run`, without waiting. It does nothing once the script has ended."""
        if not self.has_ended:
            self._nursery.start_soon(self._run_in_turn, names, step)

    def fail(self, error: Exception) -> None:
        """End the run with an error that a machine would take for the exit of its node."""

        async def raise_outside() -> None:
            raise error

        if not self.has_ended:
            self._nursery.start_soon(raise_outside)

    async def _run_in_turn(self, names: Collection[str], step: Step) -> None:
        while earlier := [self._busy[name] for name in names if name in self._busy]:
            await earlier[0].wait()
        done = trio.Event()
        self._busy |= dict.fromkeys(names, done)
        try:
            await trio.lowlevel.checkpoint_if_cancelled()  # before the step adds its row
            await step()
        finally:
            for name in names:
                del self._busy[name]
            done.set()
