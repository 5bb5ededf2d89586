"""Runs users' programs in the processes of simulated machines, and ends them with their process."""

import asyncio
import gc
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from math import inf

import trio

from shoal.embedding.trio_node import Node
from shoal.node.cluster.seeds import JoinRefused
from shoal.node.node import NodeEnded
from shoal.node.process.service_nursery import open_service_nursery
from shoal.protocol.error import InvalidRequest, first_error
from shoal.simulations.operations.machine import Machine
from shoal.simulations.report.wording import natural
from shoal.simulations.scripting.asyncio_bridge import SimulatedBridge
from shoal.simulations.scripting.asyncio_process import AsyncioProcess, AsyncioProgram
from shoal.simulations.scripting.hints import explain_trio_program
from shoal.simulations.scripting.observer import Observer
from shoal.simulations.scripting.steps import Steps

TrioProgram = Callable[[Node], Awaitable[object]]
Ending = Callable[[Machine], Awaitable[None]]


class Programs:
    """The programs of one run."""

    def __init__(self, steps: Steps, observer: Observer) -> None:
        self._steps = steps
        self._observer = observer
        self._has_asyncio = False
        self.installed_on: set[str] = set()
        """The names of the machines that have a program."""
        self._returned_on: set[str] = set()
        self._running: dict[AsyncioProcess, Machine] = {}
        self._killed: list[AsyncioProcess] = []
        """A killed process runs no `finally` block, so these stay frozen until the script has ended."""

    def start(self, program: TrioProgram, machine: Machine) -> None:
        """Run a Trio program now, and after each start."""
        self._install(partial(_run_trio, program), machine)

    def _install(self, program: TrioProgram, machine: Machine) -> None:
        self.installed_on.add(machine.name)
        spawn = partial(machine.spawn, partial(self._run, program, machine))
        machine.on_start.append(spawn)
        if machine.is_running:
            spawn()

    def start_asyncio(self, program: AsyncioProgram, machine: Machine) -> None:
        """Run an asyncio program now, and after each start."""
        if asyncio._get_running_loop() is not None:
            raise InvalidRequest("an asyncio loop is already running: call simulate from a function that is not async")
        self._has_asyncio = True
        self._install(partial(self._run_asyncio, program, machine), machine)

    async def interrupt(self, machines: Collection[Machine]) -> dict[Machine, Ending]:
        """Cancel the asyncio programs of some machines, and wait for them. Return how their nodes have to end.

        That is as at the end of `async with`: a cluster leaves, unless the program has already closed it.
        """
        processes = {process: machine for process, machine in self._running.items() if machine in machines}
        for process in processes:
            process.interruption.cancel()
        endings: dict[Machine, Ending] = dict.fromkeys(processes.values(), Machine.leave)
        with trio.CancelScope(shield=True):
            for process, machine in processes.items():
                await process.exited.wait()
                if process.has_closed_cluster:
                    endings[machine] = _close_node
        return endings

    def kill(self, machines: Collection[Machine]) -> None:
        """Kill the asyncio programs of some machines, including those that have outlived their nodes."""
        for process, machine in self._running.items():
            if machine in machines:
                process.life.cancel()
                process.interruption.cancel()

    def notes(self) -> list[str]:
        """Describe the programs that have ended by themselves, and whose real processes would have exited."""
        names = ", ".join(sorted(self._returned_on, key=natural))
        return [f"An asyncio program returned on {names}, and its node kept running."] if names else []

    async def aclose(self) -> None:
        """Unwind the killed programs, and report the tasks that a real process would lose to the garbage collector."""
        if self._has_asyncio:
            gc.collect()
        self.kill([machine for process, machine in self._running.items() if process.has_closed_cluster])
        while self._killed:
            await self._killed.pop().discard()

    async def _run(self, program: TrioProgram, machine: Machine, node: Node) -> None:
        try:
            await program(node)
        except Exception as raised:
            error = first_error(raised)
            error.add_note(f"This happened in the program on {machine.name}, at {self._observer.now:.3f} s.")
            if not isinstance(error, NodeEnded | JoinRefused):
                raise
            is_stopping = trio.current_effective_deadline() == -inf or node.ending.is_set()
            if not is_stopping:
                self._steps.fail(error)

    async def _run_asyncio(self, program: AsyncioProgram, machine: Machine, node: Node) -> None:
        stop_node = partial(self._steps.start_soon, [machine.name], partial(self._close, machine, node))
        async with open_service_nursery(lambda _: None) as nursery:
            bridge = SimulatedBridge(node, nursery, stop_node)
            process = AsyncioProcess(program, bridge)
            self._running[process] = machine
            try:
                await self._supervise(process, machine)
            except NodeEnded as error:
                if process.has_closed_cluster:  # `_run` would blame the node's end
                    self._steps.fail(error)
                raise
            finally:
                bridge.detach()
                del self._running[process]
                process.exited.set()
                if process not in self._killed:
                    await process.discard()

    async def _supervise(self, process: AsyncioProcess, machine: Machine) -> None:
        with suppress(trio.Cancelled), process.interruption:  # the nursery raises `Cancelled` again
            await process.run()
            if not process.has_closed_cluster:
                self._returned_on.add(machine.name)
        with process.life:
            await trio.lowlevel.checkpoint_if_cancelled()
            is_stopping = process.interruption.cancel_called or self._steps.has_ended
            if process.has_closed_cluster and not is_stopping:
                await process.run()
            await process.shut_down()
        if process.life.cancelled_caught:
            process.freeze()
            if not self._steps.has_ended:
                self._killed.append(process)

    async def _close(self, machine: Machine, node: Node) -> None:
        if machine.runs(node):
            self._observer.record(f"{machine.name} closes its cluster", down=[machine.name], state="stopped")
            await _close_node(machine)


async def _run_trio(program: TrioProgram, node: Node) -> None:
    try:
        await program(node)
    except Exception as error:
        explain_trio_program(first_error(error))
        raise


async def _close_node(machine: Machine) -> None:
    """Stop a node without an announcement, as `Cluster.close` does."""
    machine.node.messaging.events.send_queued()
    await machine.crash()
