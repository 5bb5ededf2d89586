"""Clusters of real nodes on loopback, for threads, asyncio and Trio."""

import asyncio
import fcntl
import os
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from itertools import count, permutations
from typing import Unpack

import trio

from shoal import aio, blocking
from shoal.embedding.engine_thread import is_temporary_copy
from shoal.embedding.member import Member
from shoal.embedding.temporary import temporary_directory
from shoal.embedding.trio_node import Node, open_node
from shoal.node.arguments import invalid
from shoal.node.config.config import Config, Given
from shoal.node.node import NodeEnded
from shoal.node.process.presence import is_missing
from shoal.node.runtime.supervisor import fail_on_errors
from shoal.node.storage.key_file import write_key_file
from shoal.node.storage.lock import LOCK_FILE_NAME
from shoal.protocol.error import InvalidRequest, lone_error
from shoal.protocol.status import Status
from shoal.testing.switch import Port, Switch

AnyNode = blocking.Cluster | aio.Cluster | Node | Config | Member | str
"""A node, or what identifies it."""

LIVE = (Status.ALIVE, Status.SUSPECT)
SIZE_MAX = 20
"""All nodes share one GIL, and their connections must fit in the usual limit of 1,024 open files."""
TIMEOUT_S = 30.0
"""Generous, because CI machines are often overloaded."""
PARTITION_TIMEOUT_S = 120.0
"""A node that is alone on its side suspects its own network, and is slow to declare the others failed."""
POLL_S = 0.02
SEEDS_MAX = 2
"""Each seed costs a full sync. With two, a cluster of three forms without waiting for gossip."""
PER_NODE = ("name", "bind", "advertise", "data_dir", "join")


class _BaseNodes[N: blocking.Cluster | aio.Cluster | Node]:
    """The bookkeeping that does not depend on an event loop."""

    def __init__(self, stack: ExitStack | AsyncExitStack, size: int, settings: Given) -> None:
        if type(size) is not int or not 0 <= size <= SIZE_MAX:
            raise InvalidRequest(f"the size of a test cluster must be an integer from 0 to {SIZE_MAX}, not {size!r}")
        if keys := ", ".join(key for key in PER_NODE if key in settings):
            raise InvalidRequest(f"the nodes of a test cluster cannot share {keys}: use add() to configure one node")
        stack.enter_context(fail_on_errors())
        self._directory = stack.enter_context(temporary_directory())
        write_key_file(key_file := self._directory / "cluster.key")
        defaults = {"profile": "local", "bind": "127.0.0.1:0", "key_file": key_file, "restart_grace": "0s"}
        self._shared = {**defaults, **settings}
        self._stack = stack
        self._nodes: dict[str, N] = {}
        self._crashed: set[N] = set()
        self._configs: dict[str, Config] = {}
        self._switch = stack.enter_context(Switch())

    def __len__(self) -> int:
        return len(self._nodes)

    def __iter__(self) -> Iterator[N]:
        return iter([*self._nodes.values()])

    def __getitem__(self, key: int | str) -> N:
        if not isinstance(key, str):
            return list(self._nodes.values())[key]
        if key not in self._nodes:
            raise KeyError(f"no node is named {key!r}; the nodes are {[*self._nodes]}")
        return self._nodes[key]

    @property
    def alive(self) -> list[N]:
        """The nodes that have not crashed, left or been closed."""
        found = []
        for node in self:
            with suppress(NodeEnded):
                if node not in self._crashed and node.local.status is Status.ALIVE:
                    found.append(node)
        return found

    def config(self, **settings: Unpack[Given]) -> Config:
        """Return the configuration of another member, for a program that starts and stops its own node.

        It has an unused name, a data directory for that name, and live nodes as seeds. `settings` override these.
        It can be pickled for a worker process.
        """
        if is_missing(self._directory):
            raise NodeEnded("the test cluster has stopped: use it inside its `with` block")
        name = settings.get("name") or next(f"n{number}" for number in count(1) if f"n{number}" not in self._configs)
        seeds = [_address(node) for node in self.alive if not node.config.dial_only][:SEEDS_MAX]
        own: Given = {"name": name, "data_dir": self._directory / f"{name}.data", "join": seeds}
        config = Config.from_values({**self._shared, **own, **settings}, "shoal.testing")
        self._configs[name] = config
        self._switch.key_files.add(config.key_file)
        return config

    def _configure_new(self, settings: Given) -> Config:
        if self._switch.sides:
            raise InvalidRequest("a new node cannot join all others during a partition: call heal() first")
        config = self.config(**settings)
        if self._nodes.get(config.name) in self.alive:
            raise InvalidRequest(f"{config.name} is already running: choose another name, or crash it first")
        return config

    def _name_of(self, node: AnyNode) -> str:
        if isinstance(node, str):
            return self._running_name(node)
        if isinstance(node, Config):
            return self._running_name(node.name)
        if isinstance(node, Member):
            return node.name
        if isinstance(node, blocking.Cluster | aio.Cluster | Node):
            with suppress(NodeEnded):
                return node.local.name  # that of a temporary node has a suffix
            return node.config.name
        raise invalid("a node", "a node, its Config, its Member or its name", node)

    def _running_name(self, name: str) -> str:
        """Return the name under which a configured node runs. That of a temporary node has a suffix."""
        ports = self._live_ports()
        if name in ports or name in self._nodes:
            return name
        copies = sorted(
            one for one, port in ports.items() if one not in self._configs and is_temporary_copy(port.node.config, name)
        )
        if len(copies) > 1:
            raise InvalidRequest(f"several temporary nodes run as {name}: pass one of {copies}, or the node itself")
        return copies[0] if copies else name

    def _is_programs(self, node: AnyNode) -> bool:
        """Return whether a node was started by the program under test, and not by `add`."""
        name = self._name_of(node)
        if name in self._nodes:
            return self._nodes[name] not in self.alive and name in self._live_ports()
        return name in self._configs or name in self._switch.ports

    def _mark_crashed(self, node: AnyNode) -> N:
        wanted = self[self._name_of(node)] if isinstance(node, str | Member | Config) else node
        found = next((one for one in self.alive if one is wanted), None)
        if found is None:
            raise self._not_live("crash")
        self._crashed.add(found)
        return found

    def _not_live(self, verb: str) -> InvalidRequest:
        return InvalidRequest(f"only a live node of this test cluster can {verb}; those are {[*self._live_ports()]}")

    def _crash_programs(self, node: AnyNode) -> Iterator[float]:
        """End a node of the program under test. Yield times to sleep until the others have noticed."""
        name = self._name_of(node)
        if port := self._live_ports().get(name):
            config = port.node.config
            end = partial(port.end, "the test crashed this node")
        elif name in self._configs and (pid := _other_process_of(self._configs[name])):
            config = self._configs[name]
            end = partial(os.kill, pid, signal.SIGKILL)
        else:
            raise self._not_live("crash")
        yield from self._poll_known([name])
        end()

        def obstacle() -> str:
            if port is not None and self._switch.ports.get(name) is port:
                return f"{name} has not stopped"
            return self._still_listed(lambda _, subject: subject == name)

        yield from _poll(obstacle, TIMEOUT_S + (config.restart_grace or 0))

    def _poll_known(self, names: Collection[str]) -> Iterator[float]:
        """Wait for nodes that are still joining, because nobody would declare them failed."""

        def obstacle() -> str:
            for name, port in self._live_ports().items():
                for peer in names:
                    if port.statuses.get(peer) not in LIVE and not self._switch.separates(name, peer):
                        return f"{name} does not list {peer} as alive"
            return ""

        return _poll(obstacle, TIMEOUT_S)

    def _live_ports(self) -> dict[str, Port]:
        ports = self._switch.ports.copy()
        return {name: port for name, port in ports.items() if port.statuses.get(name) is Status.ALIVE}

    def _listed_live(self) -> list[tuple[str, str]]:
        """Return each live node of this process with each member that it has not given up on."""
        ports = self._live_ports().items()
        return [(name, peer) for name, port in ports for peer, status in port.statuses.items() if status in LIVE]

    def _still_listed(self, is_lost: Callable[[str, str], bool]) -> str:
        wrong = (f"{name} does not list {peer} as failed" for name, peer in self._listed_live() if is_lost(name, peer))
        return next(wrong, "")

    def _partition(self, side: tuple[AnyNode, ...]) -> Iterator[float]:
        names = frozenset(map(self._name_of, side))
        ports = self._live_ports()
        self._require_one_process()
        if not names <= ports.keys():
            raise self._not_live("be cut off")
        if not names or names == ports.keys():
            raise InvalidRequest("partition takes the nodes of one side: at least one, and not all")
        yield from self._poll_known(ports)
        self._switch.sides.append(names)
        configs = [port.node.config for port in ports.values()]
        configured_s = max(max(one.host_timeout or 0, one.link_timeout or 0) for one in configs)

        def obstacle() -> str:
            self._require_one_process()  # the ports lag behind the nodes, and a worker may join at any time
            return self._still_listed(self._switch.separates)

        try:
            yield from _poll(obstacle, PARTITION_TIMEOUT_S + configured_s)
        except InvalidRequest:
            self._switch.sides.remove(names)
            raise

    def _require_one_process(self) -> None:
        """Reject a partition that a member in another process would bridge."""
        if elsewhere := sorted({peer for _, peer in self._listed_live()} - self._switch.known_names()):
            raise InvalidRequest(
                f"cannot partition the cluster while {', '.join(elsewhere)} runs in another process: "
                "start that node in a thread instead, or use shoal.testing.simulate"
            )

    def _heal(self) -> Iterator[float]:
        self._switch.sides = []

        def obstacle() -> str:
            ports = self._live_ports()
            for name, peer in permutations(ports, 2):
                if ports[name].statuses.get(peer) is not Status.ALIVE:
                    return f"{name} does not list {peer} as alive"
                if ports[name].node.is_partial:
                    return f"{name} has not synced"
            return self._disagreement(self.alive, Status.ALIVE)

        return _poll(obstacle, PARTITION_TIMEOUT_S)

    def _poll_joined(self) -> Iterator[float]:
        def obstacle() -> str:
            if len(self.alive) == 1:  # it has no peer to sync with
                return ""
            unsynced = (f"{node.config.name} has not synced" for node in self.alive if node.is_partial)
            return self._disagreement(self.alive, Status.ALIVE) or next(unsynced, "")

        return _poll(obstacle, TIMEOUT_S)

    def _poll_failed(self, node: N) -> Iterator[float]:
        return _poll(lambda: self._disagreement([node], Status.FAILED), TIMEOUT_S + (node.config.restart_grace or 0))

    def _disagreement(self, subjects: list[N], status: Status) -> str:
        """Describe a live node that does not list all subjects with this status, or return an empty string."""
        names = {subject.config.name for subject in subjects}
        for node in self.alive:
            if missing := names - {member.name for member in node.members(status)}:
                return f"{node.config.name} does not list {', '.join(sorted(missing))} as {status.value}"
        return ""


class Nodes(_BaseNodes[blocking.Cluster]):
    """The nodes of `cluster`. Iterate over them, or index them by position or name. Crashed nodes stay listed."""

    def add(self, **settings: Unpack[Given]) -> blocking.Cluster:
        """Start a node, and wait until all live nodes list each other. The name of a crashed node restarts it.

        Raises:
            InvalidRequest: if a live node has that name.
            ConfigError: if a setting is unknown or invalid.
            TimeoutError: if the node has not joined after 30 seconds.
        """
        node = blocking.Cluster(self._configure_new(settings)).start()
        self._stack.callback(node.close)
        self._nodes[node.config.name] = node
        for delay_s in self._poll_joined():
            time.sleep(delay_s)
        return node

    def crash(self, node: AnyNode) -> None:
        """Stop a node without any announcement, and wait until all live nodes have declared it failed.

        It may be one that your program started from `config`. Its methods, or its `open_node` block, then raise
        `NodeEnded`. If it runs in another process, that process is killed. If it is still joining, it may finish first.

        Raises:
            InvalidRequest: if the node is not live.
            KeyError: if no node has that name.
            TimeoutError: if the failure is not detected within 30 seconds after `restart_grace`.
        """
        if self._is_programs(node):
            delays = self._crash_programs(node)
        else:
            found = self._mark_crashed(node)
            found.close()
            delays = self._poll_failed(found)
        for delay_s in delays:
            time.sleep(delay_s)

    def partition(self, *side: AnyNode) -> None:
        """Cut some nodes off from the rest, and wait until each side has declared the other failed.

        Nodes that your program started from `config` take part, once they have joined. Another call splits the cluster
        further.

        Raises:
            InvalidRequest: if a node is not live, a side would be empty, or a member runs in another process.
            TimeoutError: if the verdicts take more than two minutes after `host_timeout` or `link_timeout`.
        """
        for delay_s in self._partition(side):
            time.sleep(delay_s)

    def heal(self) -> None:
        """End all partitions, and wait until the live nodes list each other and have synced.

        Raises:
            TimeoutError: if that takes more than two minutes.
        """
        for delay_s in self._heal():
            time.sleep(delay_s)

    def wait_until(self, condition: Callable[[], object], timeout: float = TIMEOUT_S) -> None:
        """Call `condition` until its result is true. Raises `TimeoutError` after `timeout` seconds."""
        for delay_s in _delays(timeout):
            result = condition()
            if isinstance(result, Awaitable):
                raise TypeError("an async condition needs aio_cluster or trio_cluster")
            if result:
                return
            time.sleep(delay_s)
        raise TimeoutError(f"the condition is still false after {timeout:g} s")


Stop = Callable[[], Awaitable[None]]


class AsyncNodes[N: blocking.Cluster | aio.Cluster | Node](_BaseNodes[N]):
    """The nodes of `aio_cluster` or `trio_cluster`. Like `Nodes`, except that the methods that wait are async."""

    def __init__(
        self,
        stack: AsyncExitStack,
        size: int,
        settings: Given,
        start: Callable[[Config], Awaitable[tuple[N, Stop]]],
        sleep: Callable[[float], Awaitable[None]],
    ) -> None:
        super().__init__(stack, size, settings)
        self._start = start
        self._sleep = sleep
        self._stops: dict[N, Stop] = {}

    async def add(self, **settings: Unpack[Given]) -> N:
        """Start a node and wait until it has joined, as `Nodes.add` does."""
        node, stop = await self._start(self._configure_new(settings))
        self._nodes[node.config.name] = node
        self._stops[node] = stop
        for delay_s in self._poll_joined():
            await self._sleep(delay_s)
        return node

    async def crash(self, node: AnyNode) -> None:
        """Stop a node and wait until it is declared failed, as `Nodes.crash` does."""
        if self._is_programs(node):
            delays = self._crash_programs(node)
        else:
            found = self._mark_crashed(node)
            await self._stops[found]()
            delays = self._poll_failed(found)
        for delay_s in delays:
            await self._sleep(delay_s)

    async def partition(self, *side: AnyNode) -> None:
        """Cut some nodes off from the rest, as `Nodes.partition` does."""
        for delay_s in self._partition(side):
            await self._sleep(delay_s)

    async def heal(self) -> None:
        """End all partitions, as `Nodes.heal` does."""
        for delay_s in self._heal():
            await self._sleep(delay_s)

    async def wait_until(self, condition: Callable[[], object], timeout: float = TIMEOUT_S) -> None:  # noqa: ASYNC109
        """Like `Nodes.wait_until`. If `condition` returns an awaitable, it is awaited."""
        for delay_s in _delays(timeout):
            result = condition()
            if await result if isinstance(result, Awaitable) else result:
                return
            await self._sleep(delay_s)
        raise TimeoutError(f"the condition is still false after {timeout:g} s")


@contextmanager
def cluster(size: int = 3, **settings: Unpack[Given]) -> Iterator[Nodes]:
    """Run a joined cluster of `shoal.blocking.Cluster` nodes on loopback, for the duration of a `with` block.

    The nodes are named n1, n2 and so on. Exiting the block stops them and deletes their files.

    Args:
        size: The number of nodes to start with, from 0 to 20.
        **settings: Settings for every node, as in `Config.local`. `restart_grace` defaults to 0.

    Raises:
        InvalidRequest: if the size is out of range, or a setting such as `name` cannot be shared.
        ConfigError: if a setting is unknown or invalid.
        TimeoutError: if a node has not joined after 30 seconds.
        AssertionError: at the end of the block, if a node has contained an internal error, which is a bug in Shoal.
    """
    with ExitStack() as stack:
        nodes = Nodes(stack, size, settings)
        for _ in range(size):
            nodes.add()
        yield nodes


@asynccontextmanager
async def aio_cluster(size: int = 3, **settings: Unpack[Given]) -> AsyncIterator[AsyncNodes[aio.Cluster]]:
    """Like `cluster`, for `async with` on asyncio. Each node is a `shoal.aio.Cluster`."""

    async def start(config: Config) -> tuple[aio.Cluster, Stop]:
        node = await aio.Cluster(config).start()
        stack.push_async_callback(node.close)
        return node, node.close

    async with AsyncExitStack() as stack:
        nodes = AsyncNodes(stack, size, settings, start, asyncio.sleep)
        for _ in range(size):
            await nodes.add()
        yield nodes


@asynccontextmanager
async def trio_cluster(size: int = 3, **settings: Unpack[Given]) -> AsyncIterator[AsyncNodes[Node]]:
    """Like `cluster`, for `async with` on Trio. Each node is a `shoal.Node` on the caller's event loop."""

    async def start(config: Config) -> tuple[Node, Stop]:
        started: tuple[Node, Stop] = await nursery.start(_run_node, config)
        return started

    try:
        async with AsyncExitStack() as stack:
            nodes = AsyncNodes(stack, size, settings, start, trio.sleep)
            async with trio.open_nursery() as nursery:
                for _ in range(size):
                    await nodes.add()
                yield nodes
                nursery.cancel_scope.cancel()
        return
    except BaseExceptionGroup as group:
        error = lone_error(group)
    raise error  # test frameworks do not recognize a failed assertion or a skip inside a group


async def _run_node(config: Config, task_status: trio.TaskStatus[tuple[Node, Stop]]) -> None:
    stopping = trio.Event()
    stopped = trio.Event()

    async def stop() -> None:
        stopping.set()
        await stopped.wait()

    try:
        async with open_node(config) as node:
            task_status.started((node, stop))
            await stopping.wait()
    finally:
        stopped.set()


def _other_process_of(config: Config) -> int | None:
    """Return the ID of the process that has locked a node's data directory, unless it is this one."""
    with suppress(FileNotFoundError, ValueError), (config.data_dir / LOCK_FILE_NAME).open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            pid = int(file.read())
            return None if pid == os.getpid() else pid
    return None


def _address(node: blocking.Cluster | aio.Cluster | Node) -> str:
    return str(node.address) if isinstance(node, Node) else node.local.address


def _delays(timeout_s: float) -> Iterator[float]:
    """Yield the time to sleep after each attempt. The last attempt follows the deadline, so a stall cannot fail it."""
    deadline = time.monotonic() + timeout_s
    while time.monotonic() < deadline:
        yield POLL_S
    yield 0.0


def _poll(obstacle: Callable[[], str], timeout_s: float) -> Iterator[float]:
    """Yield times to sleep until `obstacle` returns an empty string. At the timeout, raise its last result."""
    for delay_s in _delays(timeout_s):
        if not (reason := obstacle()):
            return
        yield delay_s
    raise TimeoutError(f"after {timeout_s:g} s, {reason}")
