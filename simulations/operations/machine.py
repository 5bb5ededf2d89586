"""One simulated machine: what an operator can do to it, and what a user can ask its node."""

import shutil
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Protocol

import trio
import trio.testing

from shoal.api.dns.endpoints import NODES_MIN
from shoal.embedding.ring import Ring
from shoal.embedding.trio_node import Node, open_ignoring_signals
from shoal.node.cluster.seeds import JoinRefused
from shoal.node.config.config import Config, Definitions
from shoal.node.config.handler_spec import HandlerSpec
from shoal.node.config.schema import DEFAULT_GOSSIP_PORT
from shoal.node.node import NodeEnded
from shoal.node.runtime.host import running_on
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.secret_file import read_admin_token
from shoal.protocol.security.verifier import is_signed
from shoal.simulations.operations.disk import Disk
from shoal.simulations.operations.front_ends import DnsReply, FrontEnds, HttpReply, decode_reply
from shoal.simulations.operations.handlers import ProcessHandlers
from shoal.simulations.operations.host import VirtualHost
from shoal.simulations.operations.loop import Pause
from shoal.simulations.operations.network import Interface, Network
from shoal.simulations.operations.router import PRIVATE_ADDRESS, Router

SHARED_SERVICE = "web"
CHANGING_SERVICE = "app"
"""The service that histories register, deregister and fail the check of."""
DEPLOYED_SERVICE = "api"
"""The service of which histories deploy many instances."""
EXTERNAL_SERVICE = "db"
"""The service that histories register on external nodes."""
WATCHED_SERVICES = (SHARED_SERVICE, DEPLOYED_SERVICE)
DATACENTERS = ("dc1", "dc2", "dc3")
"""The default one, and those to which a history may assign machines."""
SERVICE_PORT = 8080
CHECK_TTL = "720h"
"""No history is long enough for it to expire."""
START_S = 0.2
"""How long a process takes to start."""
SIGNATURES_CACHED = 8_192

_is_signed = lru_cache(SIGNATURES_CACHED)(is_signed)
"""Every node verifies the same statements, so they share the results."""


def own_service(name: str) -> str:
    """Return the name of the service that only this machine runs."""
    return f"svc-{name}"


class Seed(Protocol):
    """A machine, or just its address."""

    @property
    def address(self) -> str: ...


@dataclass(slots=True)
class _Process:
    host: VirtualHost
    node: Node
    front_ends: FrontEnds
    scope: trio.CancelScope
    exited: trio.Event
    programs: trio.Nursery
    """It is inside the node's block, as in a real program."""
    handlers: ProcessHandlers
    pause: Pause | None = None


class Machine:
    """A machine with a disk, an address and at most one node. `Cluster.add` creates one.

    A machine that is created with `dial_only` is behind NAT.

    Attributes:
        settings: The arguments of `Config` for the next start.
        services: The services that are registered at the first start.
        definitions: The services and checks of its configuration file, for the next start.
        handlers: The event handlers for the next start or reload. The caller must intercept their runs and requests.
        broken_services: The IDs of the instances whose checks fail.
        addresses: Its IP addresses, of which the first has the default route. Only 10.0.0.x is reachable.
        data_dir: The data directory, which moves at a crash or a wipe.
        disk: The disk that holds it, which can fill up or hang.
        clock_offset_s: How far the wall clock is ahead at the next start.
        dns_cached_nodes_min: The number of nodes from which DNS caches a service's endpoints, for the next start.
        exit_error: Why the last process ended by itself, if it did.
        on_start: Callbacks for each new process, as soon as it has a node.
        on_wipe: Callbacks for each replacement of the disk.
    """

    def __init__(
        self, name: str, network: Network, nursery: trio.Nursery, directory: Path, rng: Random, settings: dict[str, Any]
    ) -> None:
        self.name = name
        self.settings = {"name": name, "bind": f"0.0.0.0:{DEFAULT_GOSSIP_PORT}", **settings}
        self.services = [SHARED_SERVICE, own_service(name)]
        self.definitions = Definitions()
        self.handlers: tuple[HandlerSpec, ...] = ()
        self.broken_services: set[str] = set()
        self.addresses = [network.new_address()]
        self.clock_offset_s = 0.0
        self.dns_cached_nodes_min = NODES_MIN
        self.exit_error: BaseException | None = None
        self.on_start: list[Callable[[], None]] = []
        self.on_wipe: list[Callable[[], None]] = []
        self._directories = (directory / f"{name}-{number}" for number in count())
        self.data_dir = next(self._directories)
        self.disk = Disk()
        self._network = network
        self._nursery = nursery
        self._rng = rng
        self.interface = Interface(name, self.addresses)
        self._booted_at = 0.0
        self._skipped_s = 0.0
        self._process: _Process | None = None
        network.interfaces.append(self.interface)
        if settings.get("dial_only"):
            self.put_behind_nat()

    @property
    def address(self) -> str:
        """The IP address on the default route."""
        return self.addresses[0]

    @property
    def public_address(self) -> str:
        """The IP address that its peers see, which is the router's if there is one."""
        return self.interface.public_addresses[0]

    @property
    def is_behind_nat(self) -> bool:
        """Whether a router hides it, so that nobody can dial it."""
        return self.interface.router is not None

    @property
    def _router(self) -> Router:
        if self.interface.router is None:
            raise RuntimeError(f"{self.name} is not behind NAT")
        return self.interface.router

    @property
    def is_running(self) -> bool:
        """Whether there is a process, which may be paused."""
        return self._process is not None

    @property
    def is_paused(self) -> bool:
        """Whether there is a process, and it is suspended."""
        return self._process is not None and self._process.pause is not None

    @property
    def _running(self) -> _Process:
        if self._process is None:
            raise RuntimeError(f"{self.name} is not running: {self.exit_error or 'start it first'}")
        return self._process

    @property
    def _responsive(self) -> _Process:
        if self._running.pause is not None:
            raise RuntimeError(f"{self.name} is paused: resume it first")
        return self._running

    @property
    def node(self) -> Node:
        """The running node."""
        return self._running.node

    @property
    def host(self) -> VirtualHost:
        """The running node's host."""
        return self._running.host

    def runs(self, node: Node) -> bool:
        """Return whether a node is that of the current process. A crashed one lingers while its tasks unwind."""
        return self._process is not None and self._process.node is node

    # --- operating ------------------------------------------------------------------------------

    async def start(self, join: Iterable[Seed] = ()) -> None:
        """Boot if necessary, and start the node. `join` gives seeds for this start only. It does not wait to join."""
        if self.is_running:
            raise RuntimeError(f"{self.name} is already running")
        if not self.interface.is_up:
            self.interface.is_up, self._booted_at = True, trio.current_time()
            self._skipped_s = 0.0
        await trio.sleep(START_S * self._rng.uniform(0.9, 1.1))
        settings = {"join": [seed.address for seed in join], "data_dir": self.data_dir, **self.settings}
        self.exit_error = None
        config = getattr(Config, settings.pop("profile"))(**settings)
        await self._nursery.start(self._run, replace(config, definitions=self.definitions))

    async def _run(self, config: Config, task_status: trio.TaskStatus[None]) -> None:
        # A node opens and closes its files in its main task, and otherwise writes in worker threads.
        await self.disk.use_in(self._run_process(config, task_status))

    async def _run_process(self, config: Config, task_status: trio.TaskStatus[None]) -> None:
        rng, exited = Random(self._rng.getrandbits(64)), trio.Event()
        host = VirtualHost(self._network, self.interface, rng, self._booted_at, self.data_dir)
        host.clock_offset_s = self.clock_offset_s
        host.skipped_s = self._skipped_s
        host.broken_services = self.broken_services
        host.disk = self.disk
        services = [] if self.data_dir.exists() else self.services
        try:
            with running_on(host), trio.CancelScope() as scope:
                async with open_ignoring_signals(config) as node, trio.open_nursery() as programs:
                    node.driver.verifier.check = _is_signed
                    for service in services:
                        await node.register(service, SERVICE_PORT)
                    handlers = ProcessHandlers(node, programs, self.handlers)
                    token = read_admin_token(self.data_dir) or ""
                    front_ends = FrontEnds(node.facade, token, self.dns_cached_nodes_min)
                    self._process = _Process(host, node, front_ends, scope, exited, programs, handlers)
                    for callback in self.on_start:
                        callback()
                    task_status.started()
                    await node.ending.wait()
                    await handlers.close()
                    programs.cancel_scope.cancel()
        except (JoinRefused, NodeEnded) as error:
            if isinstance(error, NodeEnded) and error.__cause__ is not None:  # a crash fails the run
                raise error.__cause__ from None
            self.exit_error = error
        finally:
            host.disconnect()
            if self._process is not None and self._process.host is host:
                self._process = None
            exited.set()

    def spawn(self, program: Callable[[Node], Awaitable[object]]) -> None:
        """Run a function in the node's process. It is paused and canceled with the node."""
        process = self._running
        with suppress(RuntimeError):  # the process is exiting
            process.programs.start_soon(program, process.node)

    def reload_handlers(self) -> None:
        """Switch the process to `handlers`, as on SIGHUP."""
        with running_on(self.host):
            self._responsive.handlers.reload(self.handlers)

    async def stop(self, linger_s: float = 0.0) -> None:
        """Announce a restart and exit, as on SIGTERM. An agent with listeners lingers, to send its last responses."""
        process = self._responsive
        try:
            with running_on(process.host):
                await process.handlers.stop_scripts()
                await process.node.announce_restart()
                if linger_s:
                    await trio.sleep(linger_s)
        finally:
            process.node.ending.set()
        await process.exited.wait()

    async def leave(self) -> None:
        """Leave the cluster and exit, as on SIGINT."""
        process = self._responsive
        try:
            with running_on(process.host):
                await process.node.leave_on_signal("SIGINT")
        finally:
            process.node.ending.set()
        await process.exited.wait()

    async def crash(self) -> None:
        """Kill the process, as `kill -9` does. Its port then refuses connections."""
        process = self._running
        # The tasks write as they unwind, so the next process gets a copy of the directory as it is now.
        self.data_dir = self.snapshot()
        process.host.disconnect()
        process.scope.cancel()
        self.resume()
        self._process = None
        await trio.lowlevel.checkpoint()

    async def lose(self) -> None:
        """Cut the power. The machine is silent until the next `start`."""
        self.interface.is_up = False
        if self.is_running:
            await self.crash()

    async def restart(self) -> None:
        """Stop and start."""
        await self.stop()
        await self.start()

    async def reboot(self, down_s: float = 0.0) -> None:
        """Cut the power, and start again after a while."""
        await self.lose()
        await trio.sleep(down_s)
        await self.start()

    async def pause(self) -> None:
        """Suspend the process, as SIGSTOP does. Its kernel still accepts connections and queues datagrams."""
        await trio.testing.wait_all_tasks_blocked()
        self._responsive.pause = Pause(self.host)

    def resume(self) -> None:
        """Continue the process if it is paused."""
        if self._process is not None and self._process.pause is not None:
            self._process.pause.end()
            self._process.pause = None

    def wipe(self) -> None:
        """Replace the disk of a stopped machine, so that it starts with a new identity."""
        self.disk.repair()
        self.data_dir = next(self._directories)
        for callback in self.on_wipe:
            callback()

    def snapshot(self) -> Path:
        """Copy the data directory as it is now, as a snapshot of the disk does. The node may be running."""
        return shutil.copytree(self.data_dir, next(self._directories))

    def back_up(self) -> Path:
        """Run `shoal backup`, and return the file. The node may be running."""
        file = next(self._directories)
        write_backup(self.data_dir, file)
        return file

    def restore(self, image: Path) -> None:
        """Replace the disk of a stopped machine with the result of `snapshot` or `back_up`."""
        self.wipe()
        if image.is_dir():
            shutil.copytree(image, self.data_dir)
        else:
            restore_backup(image, self.data_dir)

    def skip_time(self, seconds: float) -> None:
        """Advance the wall clock and the uptime at once. Timers do not notice, as when a machine is suspended."""
        self.shift_clock(seconds)
        self._skipped_s += seconds
        if self._process is not None:
            self.host.skipped_s += seconds

    def shift_clock(self, seconds: float) -> None:
        """Set the wall clock forward, or back if `seconds` is negative. The node may be running."""
        self.clock_offset_s += seconds
        if self._process is not None:
            self.host.clock_offset_s += seconds

    def renumber(self, address: str = "") -> None:
        """Move to another address, by default an unused one. The node may be running. Behind NAT, it is private."""
        self.addresses[:] = [address or self._network.new_address()]
        if self.is_behind_nat:
            self._network.private_addresses.add(self.address)

    def put_behind_nat(self, private_address: str = PRIVATE_ADDRESS) -> None:
        """Put a stopped machine behind a router of its own, which takes over its address. `settings` do not change."""
        self.interface.router = Router(self.public_address)
        self.renumber(private_address)

    def lose_mappings(self, *, is_silent: bool = False) -> None:
        """Make its router forget all connections. The next segment of each draws a reset, or else vanishes."""
        self._router.forget(is_silent=is_silent)

    def change_public_address(self, *, is_silent: bool = False) -> None:
        """Give its router an unused address. `is_silent` drops the machine's segments on old connections too."""
        self._router.renumber(self._network.new_address(), is_silent=is_silent)

    def add_sidecar(self) -> None:
        """Put a proxy in front of the node. While the node is down, it accepts each connection and then closes it."""
        self.interface.has_sidecar = True

    # --- asking ---------------------------------------------------------------------------------

    async def http(self, target: str, method: str = "GET", body: object = None, *, token: str = "") -> HttpReply:
        """Send a request to the native API or Nomad's dialect. `body` is encoded as JSON."""
        front_ends = self._responsive.front_ends
        with running_on(self.host):
            return await front_ends.request(front_ends.http_app, method, target, body, token)

    async def consul(self, target: str, method: str = "GET", body: object = None) -> HttpReply:
        """Send a request to Consul's dialect."""
        front_ends = self._responsive.front_ends
        with running_on(self.host):
            return await front_ends.request(front_ends.consul_app, method, target, body)

    async def resolve(self, name: str, kind: str = "A") -> bytes:
        """Return the encoded response to a DNS query."""
        with running_on(self.host):
            return await self._responsive.front_ends.resolve(name, kind)

    async def dig(self, name: str, kind: str = "A") -> DnsReply:
        """Look up a DNS name, such as `web.service.consul`."""
        return decode_reply(await self.resolve(name, kind))

    async def members(self) -> Any:
        """Return the native member list, with `partial`, `isolated` and `missing` if the view is incomplete."""
        return (await self.http("/v1/cluster/members")).json()

    async def status(self) -> Any:
        """Return what `shoal status` shows."""
        return (await self.http("/v1/cluster/status")).json()

    async def journal(self, query: str = "") -> Any:
        """Return the entries of `shoal history`, newest first. `query` is the route's query string."""
        return (await self.http(f"/v1/cluster/journal?{query}")).json()["entries"]

    async def is_ready(self) -> bool:
        """Return whether /readyz passes."""
        return bool((await self.http("/readyz")).json()["ok"])

    async def force_leave(self, member: str, *, prune: bool = False) -> HttpReply:
        """Run `shoal force-leave` with a name or an ID."""
        return await self.http("/v1/cluster/force-leave", "POST", {"node": member, "prune": prune})

    def statuses(self) -> dict[str, str]:
        """Return the status of each listed member, by name."""
        return {member.name: member.status.value for member in self.node.facade.members.all()}

    def ring(self) -> list[str]:
        """Return the sorted names of the members that own keys."""
        with running_on(self.host):
            return sorted(member.name for member in Ring(self.node).members())
