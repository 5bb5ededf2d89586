"""Process faults: crashes, restarts, pauses, leaves and tag changes."""

from dataclasses import replace
from typing import ClassVar

from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.leave import LEAVE_LONGEST_S
from shoal.protocol.swim.stop import STOP_LONGEST_S
from shoal.protocol.wire.statement import CAPABILITIES
from shoal.simulations.faults.fault import Fault
from shoal.simulations.faults.joining import keep_joining
from shoal.simulations.world import World
from shoal.simulations.world.cpu import Cpu
from shoal.simulations.world.later_version import change_version
from shoal.simulations.world.node import Node

LEAVE_LOOK_S = 0.1
"""Seconds until a process notices that its leave has ended."""
STOP_POLL_S = 0.005


class NodeFault(Fault, frozen=True):
    """A fault that affects one node."""

    node: int

    def apply(self, world: World) -> None:
        """Apply it, if the node exists: in a shrunk plan it may never have been started."""
        if 0 <= self.node < len(world.nodes):
            self.apply_to(world, world.nodes[self.node])

    def apply_to(self, world: World, node: Node) -> None:
        """Apply it to the node."""
        raise NotImplementedError

    @property
    def concerns(self) -> tuple[int, ...]:
        return (self.node,)


class Crash(NodeFault, frozen=True):
    """End a process without a leave."""

    host: bool = False
    """Whether the whole machine goes silent, so that connections are neither closed nor refused."""

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            world.crash(node, host=self.host)

    def text(self) -> str:
        return f"n{self.node}'s host crashes" if self.host else f"n{self.node} crashes"


class Stop(NodeFault, frozen=True):
    """Announce a restart, and end the process as soon as the announcement is acknowledged."""

    can_cause_false_positives: ClassVar[bool] = False
    grace_s: float = 10.0
    host: bool = False
    """Whether the machine then goes silent, as a deleted pod does."""

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            world.perform(node, "stop", node.engine.announce_restart(node.now(world.now), self.grace_s))
            self._end(world, node, node.life)

    def _end(self, world: World, node: Node, life: int) -> None:
        if node.life != life:
            return
        if node.engine.stop_sequence.under_way:
            world.after(STOP_POLL_S, lambda: self._end(world, node, life))
        else:
            world.crash(node, host=self.host)

    @property
    def lasts_s(self) -> float:
        """The time until the process has exited."""
        return STOP_LONGEST_S + STOP_POLL_S

    def text(self) -> str:
        return f"n{self.node} stops for up to {self.grace_s:g} s" + (" with its host" if self.host else "")


class Restart(NodeFault, frozen=True):
    """Restart a stopped process with the same identity."""

    can_cause_false_positives: ClassVar[bool] = False
    keep_disk: bool = True
    address: str | None = None
    """A new IP address to restart at."""
    seed: int | None = None
    """The node to join through. None rejoins through the address book."""
    later: bool | None = None
    """Whether it runs the next protocol version from now on. None leaves that unchanged."""
    messaging: bool | None = None
    """Whether it supports events, queries and direct messages from now on. None leaves that unchanged."""
    watch: bool | None = None
    """Whether it opens and accepts watch connections from now on. None leaves that unchanged."""

    def apply_to(self, world: World, node: Node) -> None:
        """Start the process if it is down and its address is free."""
        where = Address(self.address, node.address.port) if self.address else node.address
        if node.running or world.node_at(where) is not None:
            return
        if self.later is not None:
            change_version(node, later=self.later)
        if self.messaging is not None:
            node.profile = replace(node.profile, capabilities=CAPABILITIES if self.messaging else 0)
        if self.watch is not None:
            node.settings = replace(node.settings, watch_connections=self.watch)
        world.restart(node, keep_disk=self.keep_disk, address=where)
        if self.seed is not None:
            keep_joining(world, node, self.seed)

    def text(self) -> str:
        disk = "" if self.keep_disk else " without its disk"
        version = "" if self.later is None else f" with the {'next' if self.later else 'old'} protocol version"
        if self.messaging is not None:
            version += f" {'with' if self.messaging else 'without'} support for messaging"
        if self.watch is not None:
            version += f" {'with' if self.watch else 'without'} watch connections"
        return f"n{self.node} restarts{disk}{version}" + (f" at {self.address}" if self.address else "")


class Leave(NodeFault, frozen=True):
    """Make a member leave. Its process then exits or keeps running."""

    can_cause_false_positives: ClassVar[bool] = False
    stays: bool = False

    def apply_to(self, world: World, node: Node) -> None:
        """Leave if running. The process exits when the leave completes, within 5 s."""
        if not node.running or node.engine.standing.has_left:
            return
        world.leave(node)
        if not self.stays:
            self._end(world, node, node.life, world.now + LEAVE_LONGEST_S)

    def _end(self, world: World, node: Node, life: int, ends_at: float) -> None:
        if node.life != life or not node.engine.standing.has_left:  # it restarted or rejoined
            return
        if node.leave_ended or world.now >= ends_at:
            world.crash(node)
        else:
            world.after(LEAVE_LOOK_S, lambda: self._end(world, node, life, ends_at))

    @property
    def lasts_s(self) -> float:
        """The time until the process has exited."""
        return LEAVE_LONGEST_S + LEAVE_LOOK_S

    def text(self) -> str:
        return f"n{self.node} leaves" + (" and keeps running" if self.stays else "")


class Join(NodeFault, frozen=True):
    """Have a running node join through another, as `shoal join` does."""

    can_cause_false_positives: ClassVar[bool] = False
    seed: int

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            keep_joining(world, node, self.seed, stays=node.engine.standing.has_left)

    def text(self) -> str:
        return f"n{self.node} joins through n{self.seed}"


class Start(Fault, frozen=True):
    """Start a new node with a new identity, which joins."""

    can_cause_false_positives: ClassVar[bool] = False
    seed: int
    name: str | None = None
    """None generates a unique name."""
    address_of: int | None = None
    """The node whose address it takes over; None for a new address."""

    def apply(self, world: World) -> None:
        """Start the node, unless its address is in use."""
        address = None
        if self.address_of is not None:
            if self.address_of >= len(world.nodes) or world.node_at(world.nodes[self.address_of].address):
                return
            address = world.nodes[self.address_of].address
        keep_joining(world, world.add(self.name, address=address), self.seed)

    def text(self) -> str:
        name = f" called {self.name}" if self.name else ""
        place = f" at n{self.address_of}'s address" if self.address_of is not None else ""
        return f"a new node{name} starts{place} and joins through n{self.seed}"


class Pause(NodeFault, frozen=True):
    """Stop the whole process, as SIGSTOP does."""

    for_s: float

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            world.pause(node, self.for_s)

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node} is paused for {self.for_s:g} s"


class Block(NodeFault, frozen=True):
    """Block a process's messages while its timers keep running."""

    for_s: float

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            world.block(node, self.for_s)

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node}'s messages are blocked for {self.for_s:g} s"


class Stutter(NodeFault, frozen=True):
    """Repeatedly pause and resume a process, to simulate CPU starvation."""

    stop_s: float
    go_s: float
    for_s: float

    def apply_to(self, world: World, node: Node) -> None:
        """Start the first pause. Each one schedules the next."""
        self._stop(world, node, world.now + self.for_s)

    def _stop(self, world: World, node: Node, ends_at: float) -> None:
        if world.now >= ends_at:
            return
        if node.running:
            world.pause(node, min(self.stop_s, ends_at - world.now))
        world.after(self.stop_s + self.go_s, lambda: self._stop(world, node, ends_at))

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node} runs {self.go_s:g} s out of every {self.go_s + self.stop_s:g} s for {self.for_s:g} s"


class Starve(NodeFault, frozen=True):
    """Limit a process to a share of a core, as a container's CPU limit does. One process can be limited at a time."""

    millicores: float
    for_s: float

    def apply_to(self, world: World, node: Node) -> None:
        """Make each of its steps take time, until the limit is lifted."""
        cpu = world.cpu = Cpu(world, cores=1, slowdown=1_000 / self.millicores, only=node)

        def lift() -> None:
            cpu.slowdown = 0.0  # it still has to work through its backlog
            if world.cpu is cpu:
                world.cpu = None

        world.notify("starve", node, f"at {self.millicores:g} millicores")
        world.after(self.for_s, lift)

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node} is limited to {self.millicores:g} millicores for {self.for_s:g} s"


class Retag(NodeFault, frozen=True):
    """Set a tag, as `shoal tags --set` does."""

    can_cause_false_positives: ClassVar[bool] = False
    key: str
    value: str

    def apply_to(self, world: World, node: Node) -> None:
        if node.running:
            world.perform(node, "tags", node.engine.set_tags(node.now(world.now), {self.key: self.value}, ()))

    def text(self) -> str:
        return f"n{self.node} sets {self.key}={self.value}"


class ForceLeave(NodeFault, frozen=True):
    """Make a member force-leave another member that has failed."""

    can_cause_false_positives: ClassVar[bool] = False
    subject: int
    prune: bool = False

    def apply_to(self, world: World, node: Node) -> None:
        if node.running and self.subject < len(world.nodes):
            subject = world.nodes[self.subject].id
            effects = node.engine.force_leave(node.now(world.now), subject, prune=self.prune)
            world.perform(node, "force-leave", effects)

    def text(self) -> str:
        return f"n{self.node} force-leaves n{self.subject}" + (" and prunes it" if self.prune else "")


class Drift(NodeFault, frozen=True):
    """Permanently change the rate of a machine's clock."""

    rate: float

    def apply_to(self, world: World, node: Node) -> None:
        """Change the rate; the time does not jump."""
        node.clock.drift(world.now, self.rate)
        world.rearm(node)

    def text(self) -> str:
        return f"n{self.node}'s clock runs at rate {self.rate:g}"


class Jump(NodeFault, frozen=True):
    """Have a machine's clocks jump: the wall clock either way, the monotonic one forwards only."""

    wall_s: float
    monotonic_s: float = 0.0

    def apply_to(self, world: World, node: Node) -> None:
        node.clock.wall_offset_s += self.wall_s
        node.clock.offset_s += max(0.0, self.monotonic_s)
        world.rearm(node)

    def text(self) -> str:
        return f"n{self.node}'s wall clock jumps by {self.wall_s:g} s and its monotonic clock by {self.monotonic_s:g} s"


class Twin(NodeFault, frozen=True):
    """Start a copy of a node's data directory on another machine."""

    can_cause_false_positives: ClassVar[bool] = False
    address: str
    seed: int | None = None
    """The node to join through. None rejoins through the stored contacts."""

    def apply_to(self, world: World, node: Node) -> None:
        try:
            twin = world.twin(node, Address(self.address, node.address.port))
        except InvalidRequest:  # its incarnations are used up
            return
        if self.seed is not None:
            keep_joining(world, twin, self.seed)

    def text(self) -> str:
        return f"n{self.node}'s data directory is copied and started at {self.address}"
