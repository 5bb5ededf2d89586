"""A cluster of simulated machines, and the entry points that run a script on one."""

import inspect
import os
import shutil
from collections.abc import Awaitable, Callable, Iterable
from contextlib import ExitStack
from functools import partial, wraps
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

import trio

from shoal.node.clock import unix_ms
from shoal.node.runtime.host import running_on
from shoal.node.runtime.supervisor import fail_on_errors
from shoal.node.storage.file import write_new_file
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.simulations.operations.host import VirtualHost
from shoal.simulations.operations.loop import run_virtually
from shoal.simulations.operations.machine import Machine
from shoal.simulations.operations.network import Interface, Network

LATENCY_S = {"local": 0.0001, "lan": 0.001, "wan": 0.04}
"""The mean one-way delay in each profile."""
SCRIPT_HOST = "script"
POLL_S = 0.1
TIMEOUT_S = 120.0
RAM_DISK = "/dev/shm"
"""Where an fsync costs nothing."""
RAM_DISK_FREE_MIN = 1 << 30
"""A container's has only 64 MiB, which a large cluster would fill."""


class Cluster:
    """Machines that share a network and a cluster key. `links` has the network's faults."""

    def __init__(
        self, network: Network, nursery: trio.Nursery, directory: Path, rng: Random, settings: dict[str, Any]
    ) -> None:
        self.links = network.links
        self.strays = network.strays
        """Counts what was sent to the private address of a machine behind NAT, by sender's name and address."""
        self.machines: list[Machine] = []
        self.contained_errors: list[tuple[str, BaseException]] = []
        """The errors that nodes have contained, with their parts. Any that the script leaves here fail the run."""
        self.cleanup = ExitStack()
        """It is closed once the last process has ended."""
        self.key_file = key_file = directory / "cluster.key"
        write_new_file(key_file, encode_key_file(Keyring.generate(unix_ms(), rng.randbytes)), 0o600)
        self._settings = {"key_file": key_file, **settings}
        self._new_machine = partial(Machine, network=network, nursery=nursery, directory=directory)
        self._rng = rng

    def __getitem__(self, name: str) -> Machine:
        return {machine.name: machine for machine in self.machines}[name]

    @property
    def running(self) -> list[Machine]:
        """The machines that have a process."""
        return [machine for machine in self.machines if machine.is_running]

    def create(self, **settings: Any) -> Machine:
        """Add the next machine without starting it. `settings` override the cluster's; `name` renames only the node."""
        return self.create_named(f"n{len(self.machines) + 1}", settings)

    def create_named(self, name: str, settings: dict[str, Any]) -> Machine:
        """Like `create`, with a chosen name for the machine."""
        rng = Random(self._rng.getrandbits(64))
        self.machines.append(self._new_machine(name, rng=rng, settings=self._settings | settings))
        return self.machines[-1]

    async def add(self, join: Iterable[Machine] | None = None, **settings: Any) -> Machine:
        """Create and start a machine. By default, the running ones that can be dialed seed its first start."""
        machine = self.create(**settings)
        dialable = [one for one in self.running if not one.is_behind_nat]
        await machine.start(dialable if join is None else join)
        return machine

    async def until(self, condition: Callable[[], object], timeout_s: float = TIMEOUT_S) -> float:
        """Wait until a function, which may be async, returns a true value. Return the virtual seconds that it took.

        Raises:
            TimeoutError: it is still false after `timeout_s`.
        """
        began = trio.current_time()
        while not (await result if inspect.isawaitable(result := condition()) else result):
            if trio.current_time() - began > timeout_s:
                views = {machine.name: machine.statuses() for machine in self.running}
                raise TimeoutError(f"the condition is still false after {timeout_s:g} s; the member lists are {views}")
            await trio.sleep(POLL_S)
        return trio.current_time() - began

    async def converge(self, timeout_s: float = TIMEOUT_S) -> float:
        """Wait until every running node has a complete view, in which exactly the running nodes are live."""

        def has_converged() -> bool:
            nodes = [machine.node for machine in self.running]
            ids = {node.local.id for node in nodes}
            return all(
                not node.is_partial and {one.id for one in node.members() if one.is_live} == ids for node in nodes
            )

        return await self.until(has_converged, timeout_s)


def simulate[T](
    script: Callable[[Cluster], Awaitable[T]], nodes: int = 0, *, seed: int = 1, profile: str = "lan", **settings: Any
) -> T:
    """Run a script on a converged cluster, and return its result. `settings` are arguments of every node's `Config`.

    Raises:
        InternalError: a node has contained an error, and the script has left it in `cluster.contained_errors`.
    """

    async def main(directory: Path, errors: list[tuple[str, BaseException]], cleanup: ExitStack) -> T:
        rng = Random(seed)
        network = Network(Random(rng.getrandbits(64)), LATENCY_S[profile])
        # The script has a host too, so that its direct calls on a node see the virtual wall clock.
        with running_on(VirtualHost(network, Interface(SCRIPT_HOST, []), Random(rng.getrandbits(64)), 0.0, directory)):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(network.run)
                cluster = Cluster(network, nursery, directory, rng, {"profile": profile, **settings})
                cluster.contained_errors = errors
                cleanup.enter_context(cluster.cleanup)
                try:
                    for _ in range(nodes):
                        await cluster.add()
                    await cluster.converge()
                    result = await script(cluster)
                finally:
                    for machine in cluster.machines:
                        machine.resume()
                        machine.disk.repair()
                nursery.cancel_scope.cancel()
        return result

    parent = RAM_DISK if _has_ram_disk() else None
    with (
        TemporaryDirectory(prefix="shoal-", dir=parent) as directory,
        fail_on_errors() as errors,
        ExitStack() as cleanup,
    ):
        return run_virtually(partial(main, Path(directory), errors, cleanup), seed)


def _has_ram_disk() -> bool:
    return os.access(RAM_DISK, os.W_OK) and shutil.disk_usage(RAM_DISK).free >= RAM_DISK_FREE_MIN


def simulated(nodes: int = 0, **options: Any) -> Callable[[Callable[..., Awaitable[None]]], Callable[..., None]]:
    """Make an async test run under `simulate`. Its first parameter is the cluster, and pytest supplies the others."""

    def decorate(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
        @wraps(test)
        def run(**fixtures: Any) -> None:
            simulate(partial(test, **fixtures), nodes, **options)

        vars(run)["__signature__"] = inspect.signature(partial(test, None))
        return run

    return decorate
