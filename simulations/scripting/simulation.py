"""What a script can do to its machines and their network."""

import inspect
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from random import Random

import trio

from shoal.embedding import aio
from shoal.embedding.process_exit import LEAVE_LONGEST_S
from shoal.embedding.trio_node import Node
from shoal.node.arguments import as_text, invalid
from shoal.node.runtime.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest
from shoal.simulations import operations
from shoal.simulations.operations.front_ends import DnsReply
from shoal.simulations.scripting import checks
from shoal.simulations.scripting.arguments import Duration, change_path, next_names, read_seconds
from shoal.simulations.scripting.config_file import ConfigFile
from shoal.simulations.scripting.deployment import Deployment
from shoal.simulations.scripting.fault import ANNOUNCED_RESTART, EXITED, LEFT
from shoal.simulations.scripting.observer import IN_FLIGHT_S, Observer
from shoal.simulations.scripting.programs import Ending, Programs
from shoal.simulations.scripting.steps import Steps
from shoal.simulations.scripting.tally import Tally
from shoal.simulations.scripting.topology import Topology

POLL_S = 0.1
SEED_COUNT = 3
"""Unless the run has `seeds`, a machine that starts again has this many running ones as seeds."""
STATES = {"crash": "crashed", "power off": "powered off", "stop": "stopped", "leave": "left", "pause": "paused"}


class Machine:
    """A simulated machine with a disk, an address and one node.

    Attributes:
        name: The name of the machine and its node, such as "a1". A temporary node's name also has a suffix.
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
        self,
        topology: Topology,
        file: ConfigFile,
        observer: Observer,
        steps: Steps,
        programs: Programs,
        rng: Random,
        deployment: Deployment | None = None,
    ) -> None:
        self.random: Random = rng
        self._machines = {host.name: Machine(host, topology.zones[host.name]) for host in topology.machines()}
        self._topology = topology
        self._file = file
        self._observer = observer
        self._steps = steps
        self._programs = programs
        self._deployment = deployment or Deployment(topology.zones, None, rng, is_temporary=False)
        self._deployments: list[tuple[tuple[Target, ...], Callable[[operations.Machine], None]]] = []
        """What has been installed on which targets, for the machines that are added to them."""
        self._deploy((), checks.install)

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
        names = list(map(_name_of, targets))
        known = {*self._machines, *self._topology.settings_by_zone}
        for name in names:
            if name not in known:
                raise self._unknown("machine or zone", name, known)
        return [self._machines[host.name] for host in self._topology.machines(*names)]

    def run_asyncio(self, program: Callable[[aio.Cluster], Awaitable[object]], *targets: Target) -> None:
        """Run `await program(cluster)` under asyncio on some machines, or on all, now and after each start.

        Each call gets an event loop on the simulated clock, and a `shoal.aio.Cluster` that has been started. The
        program is paused with its machine, canceled by `stop` and `leave`, and killed by `crash` and `power_off`.

        An exception in it ends the run. So does a socket, a thread, a subprocess or a signal
        handler, with `InvalidRequest`.
        """
        require_async("program", program)
        self._deploy(targets, partial(self._programs.start_asyncio, program))

    def run(self, program: Callable[[Node], Awaitable[object]], *targets: Target) -> None:
        """Run `await program(node)` under Trio on some machines, or on all, now and after each start.

        The program is paused with its machine, and canceled when the node stops. An exception in it ends the run.
        """
        require_async("program", program)
        self._deploy(targets, partial(self._programs.start, program))

    async def run_services(self, *targets: Target) -> None:
        """Run the services and checks of the `config` file on some machines, or on all, now and after each start.

        It takes about two simulated seconds, in which the checks run once and the other nodes learn the results.

        Raises:
            InvalidRequest: if the file defines no service, the agent would reject one, or a machine is paused.
        """
        await self._step(self._run_services, targets)

    async def _run_services(self, targets: tuple[Target, ...]) -> None:
        hosts = self._hosts(*targets)
        for host in hosts:
            if host.is_paused:
                raise InvalidRequest(f"cannot run services: {host.name} is paused")
            definitions = self._file.definitions(host.settings)

        def install(host: operations.Machine) -> None:
            host.definitions = definitions

        self._deploy(targets, install)
        await _each(list(filter(_is_running, hosts)), checks.load_definitions)
        await trio.sleep(IN_FLIGHT_S)

    def _deploy(self, targets: tuple[Target, ...], install: Callable[[operations.Machine], None]) -> None:
        for host in self._hosts(*targets):
            install(host)
        self._deployments.append((targets, install))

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

    async def stop(self, *targets: Target, handles_sigterm: bool = True) -> None:
        """Stop the nodes, as SIGTERM does. The row's `endings` say what each node did.

        Args:
            *targets: The machines or zones to stop.
            handles_sigterm: If True, a node announces a restart as an agent does, or leaves if it is temporary or has
                `leave_on_terminate`. An asyncio program is canceled, and its node leaves unless the cleanup calls
                `close` or `close_for_restart`. Pass False for a program without a signal handler: it is killed as by
                `crash`, and its node leaves first only if it is temporary or has `leave_on_terminate`.
        """
        await self._step(partial(self._stop, handles_sigterm=_read_handles_sigterm(handles_sigterm)), targets)

    async def leave(self, *targets: Target) -> None:
        """Make the nodes leave the cluster and exit, as Ctrl-C does."""
        await self._step(self._leave, targets)

    async def start(self, *targets: Target) -> None:
        """Start the nodes again, with their programs and, unless they are temporary, their disks.

        They join through the `seeds` of `simulate`, or by default through three running machines.
        """
        await self._step(self._start, targets)

    async def restart(self, *targets: Target, downtime: Duration = 0, handles_sigterm: bool = True) -> None:
        """`stop` the running nodes, wait for `downtime`, and start them again. The result has a row for each half."""
        downtime_s = read_seconds("downtime", downtime)
        handles_sigterm = _read_handles_sigterm(handles_sigterm)
        await self._step(partial(self._restart, downtime_s, handles_sigterm=handles_sigterm), targets)

    async def add(self, count: int = 1, zone: str | None = None) -> list[Machine]:
        """Start new machines and return them. They join through the `seeds`, or else three that they can reach.

        They get the settings, programs, services and network faults of their zone.

        Args:
            count: How many to add. A simulation has at most 250 machines.
            zone: An existing zone. It can be omitted if there is only one.
        """
        await trio.lowlevel.checkpoint()
        zones = list(self._topology.settings_by_zone)
        if zone is None and len(zones) == 1:
            zone = zones[0]
        if zone is None or zone not in zones:
            raise invalid("zone", f"one of {', '.join(zones)}", zone)
        names = next_names(zone, count, self._topology.zones, zones)
        for host in self._topology.create(dict.fromkeys(names, zone)):
            self._machines[host.name] = Machine(host, zone)
            self._observer.watch(host)
            for targets, install in self._deployments:
                if not targets or zone in targets:
                    install(host)
        await self._step(self._add, tuple(names))
        return self.machines(*names)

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
        self._programs.kill(hosts)
        await _each(hosts, operations.Machine.crash)

    async def _power_off(self, targets: tuple[Target, ...]) -> None:
        hosts = self._take_down("power off", targets, lambda host: host.interface.is_up)
        self._programs.kill(hosts)
        await _each(hosts, operations.Machine.lose)

    async def _stop(self, targets: tuple[Target, ...], *, handles_sigterm: bool) -> None:
        if handles_sigterm:
            await self._shut_down("stop", targets, _terminate, handles_sigterm=True)
        else:
            await self._end_processes("stop", targets, self._terminate_unhandled, handles_sigterm=False)

    async def _terminate_unhandled(self, host: operations.Machine) -> None:
        """End a process as Shoal's own handler of SIGTERM does, or else as the signal's default action does."""
        node = host.node
        if node.config.leave_on_terminate:
            await _leave_before_dying(host)
        self._programs.kill([host])
        if host.runs(node):
            await host.crash()

    async def _leave(self, targets: tuple[Target, ...]) -> None:
        await self._shut_down("leave", targets, operations.Machine.leave)

    async def _shut_down(
        self, verb: str, targets: tuple[Target, ...], default: Ending, handles_sigterm: bool | None = None
    ) -> None:
        endings = await self._programs.interrupt(self._select(verb, targets, _is_running))
        await self._end_processes(verb, targets, lambda host: endings.get(host, default)(host), handles_sigterm)

    async def _end_processes(
        self, verb: str, targets: tuple[Target, ...], ending: Ending, handles_sigterm: bool | None
    ) -> None:
        hosts = self._select(verb, targets, _is_running)
        nodes = {host.name: host.node for host in hosts}
        tally = self._record_down(verb, targets, hosts)
        try:
            await _each(hosts, ending)
        finally:
            tally.handles_sigterm = handles_sigterm
            tally.endings = {name: _describe_ending(node) for name, node in nodes.items()}

    async def _start(self, targets: tuple[Target, ...]) -> None:
        await self._start_those(targets, lambda host: not host.is_running)

    async def _start_those(self, targets: tuple[Target, ...], applies: _Filter) -> None:
        hosts = self._prepare_start("start", targets, applies)
        self._deployment.record_restart(host.name for host in hosts if host.name in self._programs.installed_on)
        self._programs.kill(hosts)
        seeds = list(filter(_is_running, self._hosts())) or hosts
        await _start_all(hosts, seeds)

    async def _add(self, targets: tuple[Target, ...]) -> None:
        others = [host for host in self._hosts() if host.name not in targets]
        hosts = self._prepare_start("add", targets, lambda host: not host.is_running)
        reachable = [one for one in others if _is_running(one) and self._topology.are_linked(one, hosts[0])]
        await _start_all(hosts, reachable or others)

    async def _restart(self, downtime_s: float, targets: tuple[Target, ...], *, handles_sigterm: bool) -> None:
        hosts = self._select("restart", targets, _is_running)
        await self._stop(targets, handles_sigterm=handles_sigterm)
        if downtime_s:
            await trio.sleep(downtime_s)
        await self._start_those(targets, hosts.__contains__)

    async def _pause(self, targets: tuple[Target, ...]) -> None:
        for host in self._take_down("pause", targets, _is_running):
            await host.pause()

    async def _resume(self, targets: tuple[Target, ...]) -> None:
        for host in self._bring_up("resume", targets, lambda host: host.is_paused):
            host.resume()

    # --- checks ---------------------------------------------------------------------------------

    async def fail_check(self, service: str, *targets: Target) -> None:
        """Break the instances with this name or ID on some machines, or on all, until `pass_check`.

        Their checks fail from their next run, so intervals and thresholds apply. A TTL check turns critical at once,
        and ignores heartbeats.

        Raises:
            InvalidRequest: if no running target has such an instance that works, or if one has no check.
        """
        await self._step(partial(self._set_broken, service, is_broken=True), targets)

    async def pass_check(self, service: str, *targets: Target) -> None:
        """Repair the instances that `fail_check` broke. Their checks pass from their next run."""
        await self._step(partial(self._set_broken, service, is_broken=False), targets)

    async def _set_broken(self, service: str, targets: tuple[Target, ...], *, is_broken: bool) -> None:
        verb = f"{'fail' if is_broken else 'pass'} check {as_text('service', service)}"
        description = _describe(f"{verb} on", targets) if targets else verb
        hosts = {host.name: host for host in self._hosts(*targets) if _is_running(host)}
        broken = self._observer.offers.broken
        if is_broken:
            found = [one for host in hosts.values() for one in checks.find_instances(host, service)]
            instances = [one for one in found if one not in broken]
        else:
            instances = [one for one in sorted(broken) if one.machine in hosts and one.matches(service)]
        if not instances:
            wanted = "a working" if is_broken else "a broken"
            raise InvalidRequest(f"cannot {description}: no running target has {wanted} instance with that name or ID")
        self._observer.record_checks(description, instances, is_broken=is_broken)
        with trio.CancelScope(shield=True):  # the result already counts the change
            for instance in instances:
                await checks.set_broken(hosts[instance.machine], instance.id, is_broken=is_broken)

    # --- the network ----------------------------------------------------------------------------

    async def split(self, *targets: Target) -> None:
        """Drop all packets between the targets and the other machines."""
        side = [host.name for host in self._hosts(*targets)]
        if len(side) == len(self._machines):
            raise InvalidRequest("split takes the machines or zones of one side, which cannot be all of them")
        self._topology.split(list(map(_name_of, targets)))
        self._observer.record(_describe("split", targets))

    async def cut(self, source: Target, destination: Target, *, one_way: bool = False) -> None:
        """Drop the packets between two targets, or only those from the source. Either way, TCP stalls."""
        self.machines(source, destination)  # rejects unknown names
        self._topology.cut_one_way(_name_of(source), _name_of(destination))
        if not one_way:
            self._topology.cut_one_way(_name_of(destination), _name_of(source))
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
        linked = [host.name for host in self._hosts(one, other)]
        change = partial(change_path, latency=latency, jitter=jitter, loss=loss)
        self._topology.change_paths(_name_of(one), _name_of(other), change)
        self._observer.record(f"{_name_of(one)} <-> {_name_of(other)}: {', '.join(changes)}", linked=linked)

    async def heal(self) -> None:
        """End all splits and cuts. What `link` has set stays."""
        self._topology.heal()
        self._observer.record("heal")

    # --- targets --------------------------------------------------------------------------------

    def _hosts(self, *targets: Target) -> list[operations.Machine]:
        return [machine._host for machine in self.machines(*targets)]

    def _take_down(self, verb: str, targets: tuple[Target, ...], applies: _Filter) -> list[operations.Machine]:
        hosts = self._select(verb, targets, applies)
        self._record_down(verb, targets, hosts)
        return hosts

    def _record_down(self, verb: str, targets: tuple[Target, ...], hosts: list[operations.Machine]) -> Tally:
        return self._observer.record(_describe(verb, targets), down=[host.name for host in hosts], state=STATES[verb])

    def _prepare_start(self, verb: str, targets: tuple[Target, ...], applies: _Filter) -> list[operations.Machine]:
        self._deployment.prepare(self._select(verb, targets, applies), self._hosts())
        return self._bring_up(verb, targets, applies)

    def _bring_up(self, verb: str, targets: tuple[Target, ...], applies: _Filter) -> list[operations.Machine]:
        hosts = self._select(verb, targets, applies)
        self._observer.record(_describe(verb, targets), up=[host.name for host in hosts])
        return hosts

    def _select(self, verb: str, targets: tuple[Target, ...], applies: _Filter) -> list[operations.Machine]:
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


async def _start_all(hosts: list[operations.Machine], seeds: list[operations.Machine]) -> None:
    with trio.CancelScope(shield=True):  # the result already counts the machines as up
        dialable = [seed for seed in seeds if not seed.is_behind_nat]
        await _each(hosts, lambda host: host.start(dialable[:SEED_COUNT]))


async def _terminate(host: operations.Machine) -> None:
    await (host.leave() if host.node.config.leave_on_terminate else host.stop())


async def _leave_before_dying(host: operations.Machine) -> None:
    """Leave inside the node's process, whose programs keep running until the leave has spread."""
    has_left = trio.Event()

    async def leave(node: Node) -> None:
        await node._leave_before_dying(has_left.set)
        has_left.set()

    host.spawn(leave)
    with trio.move_on_after(LEAVE_LONGEST_S):
        await has_left.wait()


def _describe_ending(node: Node) -> str:
    if node.is_leaving:
        return LEFT
    return ANNOUNCED_RESTART if node.engine.local.record.stop_grace_s else EXITED


def _read_handles_sigterm(value: bool) -> bool:
    if type(value) is not bool:
        raise invalid("handles_sigterm", "True or False", value)
    return value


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
