"""What a script can do to its machines and their network."""

import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping
from functools import partial
from itertools import product
from math import inf
from random import Random

import trio

from shoal.embedding.trio_node import Node
from shoal.node.arguments import invalid
from shoal.node.cluster.seeds import JoinRefused
from shoal.node.config.suggestion import describe_unknown
from shoal.node.node import NodeEnded
from shoal.protocol.error import InvalidRequest
from shoal.simulations import operations
from shoal.simulations.operations.front_ends import DnsReply
from shoal.simulations.scripting.arguments import Duration, change_path, read_seconds
from shoal.simulations.scripting.observer import Observer
from shoal.simulations.scripting.steps import Steps

POLL_S = 0.1
SEED_COUNT = 3
"""A machine that starts again has this many running ones as seeds."""


class Machine:
    """A simulated machine with a disk, an address and one node.

    Attributes:
        name: The name of the machine and its node, such as "a1".
        zone: The name of its zone.
        address: Its IP address.
    """

    def __init__(self, host: operations.Machine, zone: str) -> None:
        self.name: str = host.name
        self.zone: str = zone
        self.address: str = host.address
        self._host = host

    def __repr__(self) -> str:
        return f"<Machine {self.name}>"

    @property
    def is_running(self) -> bool:
        """Whether its node has started, and is neither stopped nor paused."""
        return _is_running(self._host)

    @property
    def node(self) -> Node:
        """Its `shoal.Node`, which is a new one after each start. Raises `InvalidRequest` unless it is running."""
        self._require_running()
        return self._host.node

    async def dig(self, name: str, kind: str = "A") -> DnsReply:
        """Query its DNS responder. The reply has an `rcode`, such as "NXDOMAIN", and a sorted list of `records`."""
        self._require_running()
        return await self._host.dig(name, kind)

    def _require_running(self) -> None:
        if not self.is_running:
            raise InvalidRequest(f"{self.name} is {_describe_state(self._host)}: check is_running first")


Target = str | Machine


class Simulation:
    """The argument of a script. Pass time with `trio.sleep`.

    A *target* is a `Machine`, or the name of a machine or a zone. A step acts on all its targets at once, adds a row to
    the result, and does not wait for other nodes to notice. It skips the machines that it does not apply to, such as a
    stopped one in a zone that crashes. If that leaves none, or a name is unknown, it raises `InvalidRequest`.

    Attributes:
        random: A generator that follows the seed, for the script's own choices.
    """

    def __init__(
        self, cluster: operations.Cluster, zones: Mapping[str, str], observer: Observer, steps: Steps, rng: Random
    ) -> None:
        self.random: Random = rng
        self._machines = {host.name: Machine(host, zones[host.name]) for host in cluster.machines}
        self._cluster = cluster
        self._observer = observer
        self._steps = steps

    def __getitem__(self, name: str) -> Machine:
        """Return a machine by name."""
        if name not in self._machines:
            raise self._unknown("machine", name, self._machines)
        return self._machines[name]

    @property
    def now(self) -> float:
        """The simulated seconds since the script began."""
        return self._observer.now

    def machines(self, *targets: Target) -> list[Machine]:
        """Return the machines of some targets, or all of them."""
        everyone = list(self._machines.values())
        names = list(map(_name_of, targets))
        known = {*self._machines, *(machine.zone for machine in everyone)}
        for name in names:
            if name not in known:
                raise self._unknown("machine or zone", name, known)
        return [one for one in everyone if not names or one.name in names or one.zone in names]

    def run(self, program: Callable[[Node], Awaitable[object]], *targets: Target) -> None:
        """Run `await program(node)` on some machines, or on all, now and after each start.

        The program is paused with its machine, and canceled when the node stops. An exception in it ends the run.
        """
        require_async("program", program)
        for host in self._hosts(*targets):
            spawn = partial(host.spawn, partial(self._run_program, program, host))
            host.on_start.append(spawn)
            if host.is_running:
                spawn()

    async def _run_program(
        self, program: Callable[[Node], Awaitable[object]], host: operations.Machine, node: Node
    ) -> None:
        try:
            await program(node)
        except Exception as error:
            error.add_note(f"This happened in the program on {host.name}.")
            if not isinstance(error, NodeEnded | JoinRefused):
                raise
            is_stopping = trio.current_effective_deadline() == -inf or node.ending.is_set()
            if not is_stopping:
                self._steps.fail(error)

    async def wait_until(self, condition: Callable[[], object], timeout: Duration = 120) -> float:  # noqa: ASYNC109
        """Wait until a function, which may be async, returns a true value. Return the seconds that it took.

        Raises:
            TimeoutError: if the result is still false after `timeout`.
        """
        if not callable(condition):
            raise invalid("condition", "a function, such as a lambda", condition)
        timeout_s = read_seconds("timeout", timeout)
        began = self.now
        with trio.move_on_after(timeout_s):
            while True:
                result = condition()
                if await result if inspect.isawaitable(result) else result:
                    return self.now - began
                await trio.sleep(POLL_S)
        raise TimeoutError(f"the condition is still false after {timeout_s:g} simulated seconds")

    # --- machines -------------------------------------------------------------------------------

    async def crash(self, *targets: Target) -> None:
        """Kill the nodes, as `kill -9` does. Their machines then refuse connections."""
        await self._step(self._crash, targets)

    async def power_off(self, *targets: Target) -> None:
        """Cut the power. The machines are then silent."""
        await self._step(self._power_off, targets)

    async def stop(self, *targets: Target) -> None:
        """Stop the nodes, as SIGTERM does. They announce a restart, or leave if they have `leave_on_terminate`."""
        await self._step(self._stop, targets)

    async def leave(self, *targets: Target) -> None:
        """Make the nodes leave the cluster and exit, as Ctrl-C does."""
        await self._step(self._leave, targets)

    async def start(self, *targets: Target) -> None:
        """Start the nodes again, with their disks and programs, and with three running machines as seeds."""
        await self._step(self._start, targets)

    async def restart(self, *targets: Target) -> None:
        """Stop the running nodes and start them again. The result has a row for each half."""
        await self._step(self._restart, targets)

    async def pause(self, *targets: Target) -> None:
        """Freeze the nodes and their programs, as SIGSTOP does. Their machines still accept connections."""
        await self._step(self._pause, targets)

    async def resume(self, *targets: Target) -> None:
        """Continue after `pause`."""
        await self._step(self._resume, targets)

    async def _step(self, action: Callable[[tuple[Target, ...]], Awaitable[None]], targets: tuple[Target, ...]) -> None:
        await self._steps.run([host.name for host in self._hosts(*targets)], partial(action, targets))

    async def _crash(self, targets: tuple[Target, ...]) -> None:
        hosts = self._take_down("crash", targets, lambda host: host.is_running)
        await _each(hosts, operations.Machine.crash)

    async def _power_off(self, targets: tuple[Target, ...]) -> None:
        hosts = self._take_down("power off", targets, lambda host: host.interface.is_up)
        await _each(hosts, operations.Machine.lose)

    async def _stop(self, targets: tuple[Target, ...]) -> None:
        await _each(self._take_down("stop", targets, _is_running), _terminate)

    async def _leave(self, targets: tuple[Target, ...]) -> None:
        await _each(self._take_down("leave", targets, _is_running), operations.Machine.leave)

    async def _start(self, targets: tuple[Target, ...]) -> None:
        await self._start_those(targets, lambda host: not host.is_running)

    async def _start_those(self, targets: tuple[Target, ...], applies: "_Filter") -> None:
        hosts = self._bring_up("start", targets, applies)
        seeds = list(filter(_is_running, self._cluster.machines)) or hosts
        with trio.CancelScope(shield=True):  # the result already counts the machines as up
            await _each(hosts, lambda host: host.start(seeds[:SEED_COUNT]))

    async def _restart(self, targets: tuple[Target, ...]) -> None:
        hosts = self._select("restart", targets, _is_running)
        await self._stop(targets)
        await self._start_those(targets, hosts.__contains__)

    async def _pause(self, targets: tuple[Target, ...]) -> None:
        for host in self._take_down("pause", targets, _is_running):
            await host.pause()

    async def _resume(self, targets: tuple[Target, ...]) -> None:
        for host in self._bring_up("resume", targets, lambda host: host.is_paused):
            host.resume()

    # --- the network ----------------------------------------------------------------------------

    async def split(self, *targets: Target) -> None:
        """Drop all packets between the targets and the other machines."""
        side = [host.name for host in self._hosts(*targets)]
        if len(side) == len(self._machines):
            raise InvalidRequest("split takes the machines or zones of one side, which cannot be all of them")
        self._cluster.links.split(*side)
        self._observer.record(_describe("split", targets))

    async def cut(self, source: Target, destination: Target, *, one_way: bool = False) -> None:
        """Drop the packets between two targets, or only those from the source. Either way, TCP stalls."""
        sources = [host.name for host in self._hosts(source)]
        destinations = [host.name for host in self._hosts(destination)]
        self._cluster.links.cut_one_way(sources, destinations)
        if not one_way:
            self._cluster.links.cut_one_way(destinations, sources)
        self._observer.record(f"cut {_name_of(source)} {'->' if one_way else '<->'} {_name_of(destination)}")

    async def link(
        self,
        one: Target,
        other: Target,
        *,
        latency: Duration | None = None,
        jitter: Duration | None = None,
        loss: float | None = None,
    ) -> None:
        """Change the paths between two targets, in both directions. The values are as in `simulate`."""
        given = {"latency": latency, "jitter": jitter, "loss": loss}
        changes = [f"{key} {value}" for key, value in given.items() if value is not None]
        if not changes:
            raise InvalidRequest("link needs a latency, a jitter or a loss")
        paths = [
            (source, target, change_path(source.interface.paths[target.address], latency, jitter, loss))
            for source, target in product(self._hosts(one), self._hosts(other))
        ]
        for source, target, path in paths:
            source.interface.paths[target.address] = path
            target.interface.paths[source.address] = path
        linked = [host.name for host in self._hosts(one, other)]
        self._observer.record(f"{_name_of(one)} <-> {_name_of(other)}: {', '.join(changes)}", linked=linked)

    async def heal(self) -> None:
        """End all splits and cuts. What `link` has set stays."""
        self._cluster.links.heal()
        self._observer.record("heal")

    # --- targets --------------------------------------------------------------------------------

    def _hosts(self, *targets: Target) -> list[operations.Machine]:
        return [machine._host for machine in self.machines(*targets)]

    def _take_down(self, verb: str, targets: tuple[Target, ...], applies: "_Filter") -> list[operations.Machine]:
        hosts = self._select(verb, targets, applies)
        self._observer.record(_describe(verb, targets), down=[host.name for host in hosts])
        return hosts

    def _bring_up(self, verb: str, targets: tuple[Target, ...], applies: "_Filter") -> list[operations.Machine]:
        hosts = self._select(verb, targets, applies)
        self._observer.record(_describe(verb, targets), up=[host.name for host in hosts])
        return hosts

    def _select(self, verb: str, targets: tuple[Target, ...], applies: "_Filter") -> list[operations.Machine]:
        if not targets:
            raise InvalidRequest(f"name the machines or zones to {verb}")
        named = self._hosts(*targets)
        if not any(map(applies, named)):
            raise InvalidRequest(f"cannot {_describe(verb, targets)}: {named[0].name} is {_describe_state(named[0])}")
        return list(filter(applies, named))

    def _unknown(self, what: str, name: str, known: Iterable[str]) -> InvalidRequest:
        by_zone: dict[str, list[str]] = {}
        for machine in self._machines.values():
            by_zone.setdefault(machine.zone, []).append(machine.name)
        ranges = [f"{names[0]} to {names[-1]}" if names[1:] else names[0] for names in by_zone.values()]
        return InvalidRequest(f"{describe_unknown(what, str(name), known)} (the machines are {', '.join(ranges)})")


_Filter = Callable[[operations.Machine], bool]


def require_async(what: str, function: object) -> None:
    """Raise `InvalidRequest` for the usual mistakes: a coroutine, or a plain `def`."""
    is_plain_def = (
        inspect.isfunction(function) and function.__name__ != "<lambda>" and not hasattr(function, "__wrapped__")
    )
    if not callable(function) or (is_plain_def and not inspect.iscoroutinefunction(function)):
        raise invalid(what, "an async function, which is passed without calling it", function)


async def _each(hosts: list[operations.Machine], action: Callable[[operations.Machine], Awaitable[None]]) -> None:
    async with trio.open_nursery() as nursery:
        for host in hosts:
            nursery.start_soon(action, host)


async def _terminate(host: operations.Machine) -> None:
    await (host.leave() if host.node.config.leave_on_terminate else host.stop())


def _is_running(host: operations.Machine) -> bool:
    return host.is_running and not host.is_paused


def _describe_state(host: operations.Machine) -> str:
    if host.is_running:
        return "paused" if host.is_paused else "running"
    return "stopped" if host.interface.is_up else "powered off"


def _name_of(target: Target) -> str:
    if not isinstance(target, str | Machine):
        raise invalid("a target", "a Machine, or the name of a machine or a zone", target)
    return target if isinstance(target, str) else target.name


def _describe(verb: str, targets: Iterable[Target]) -> str:
    return f"{verb} {', '.join(map(_name_of, targets))}"
