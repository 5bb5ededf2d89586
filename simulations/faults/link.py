"""Network faults: partitions, loss, reordering, connection resets and flapping links."""

from typing import ClassVar

from shoal.simulations.faults.fault import Fault, names
from shoal.simulations.world import World
from shoal.simulations.world.node import Node


class NetworkFault(Fault, frozen=True):
    """A fault that lasts for a time and is undone."""

    for_s: float

    @property
    def lasts_s(self) -> float:
        return self.for_s


class Cut(NetworkFault, frozen=True):
    """Drop everything from some nodes to others."""

    sources: tuple[int, ...]
    targets: tuple[int, ...]
    """Empty means all other nodes."""
    both_ways: bool = True

    def apply(self, world: World) -> None:
        sources, targets = _ends(world, self.sources, self.targets)
        if not sources or not targets:
            return
        world.network.cut(sources, targets, both_ways=self.both_ways)
        world.after(self.for_s, lambda: world.network.mend(sources, targets, both_ways=self.both_ways))

    @property
    def concerns(self) -> tuple[int, ...]:
        """Both sides, or only the named side if the other is "all other nodes"."""
        return (*self.sources, *self.targets)

    def text(self) -> str:
        others = names(self.targets) or "all others"
        way = "to and from" if self.both_ways else "to"
        return f"traffic of {names(self.sources)} {way} {others} is dropped for {self.for_s:g} s"


class ResetStreams(Fault, frozen=True):
    """Reset both ends of some nodes' TCP connections, as a NAT or a proxy can."""

    can_cause_false_positives: ClassVar[bool] = False
    nodes: tuple[int, ...]
    """Empty means all nodes."""

    def apply(self, world: World) -> None:
        for node in _known(world, self.nodes) if self.nodes else world.nodes:
            world.transport.reset_streams(node)

    @property
    def concerns(self) -> tuple[int, ...]:
        return self.nodes

    def text(self) -> str:
        return f"the connections of {names(self.nodes) or 'all nodes'} are reset"


class Flap(NetworkFault, frozen=True):
    """Repeatedly disconnect some nodes, in one or both directions."""

    sources: tuple[int, ...]
    off_s: float
    on_s: float
    arriving: bool = True
    """Whether inbound traffic is dropped."""
    leaving: bool = False
    """Whether outbound traffic is dropped."""

    def apply(self, world: World) -> None:
        """Start the first outage. Each one schedules the next."""
        self._cut(world, world.now + self.for_s)

    def _cut(self, world: World, ends_at: float) -> None:
        off_s = min(self.off_s, ends_at - world.now)
        if off_s <= 0.0:
            return
        if self.leaving:
            Cut(off_s, self.sources, (), both_ways=False).apply(world)
        if self.arriving:
            Cut(off_s, (), self.sources, both_ways=False).apply(world)
        world.after(self.off_s + self.on_s, lambda: self._cut(world, ends_at))

    @property
    def concerns(self) -> tuple[int, ...]:
        return self.sources

    def text(self) -> str:
        ways = " and ".join(way for way, flag in (("in", self.arriving), ("out", self.leaving)) if flag)
        return f"{names(self.sources)} cut off ({ways}) for {self.off_s:g} s out of every {self.off_s + self.on_s:g} s"


class Lose(NetworkFault, frozen=True):
    """Drop a fraction of some nodes' inbound traffic, outbound traffic or both."""

    nodes: tuple[int, ...]
    """Empty means all links."""
    share: float
    arriving: bool = True
    leaving: bool = True

    def apply(self, world: World) -> None:
        if not self.nodes:
            world.network.loss = self.share
            world.after(self.for_s, lambda: _lossless(world))
            return
        for node in _known(world, self.nodes):
            world.network.lose(node, self.share, arriving=self.arriving, leaving=self.leaving)
            world.after(self.for_s, self._end(world, node))

    def _end(self, world: World, node: Node) -> _Undo:
        return _Undo(self, world, node)

    @property
    def concerns(self) -> tuple[int, ...]:
        return self.nodes

    def text(self) -> str:
        return f"{self.share:.0%} loss at {names(self.nodes) or 'every link'} for {self.for_s:g} s"


class _Undo:
    """Removes the packet loss at one node."""

    def __init__(self, fault: Lose, world: World, node: Node) -> None:
        self._fault, self._world, self._node = fault, world, node

    def __call__(self) -> None:
        fault = self._fault
        if self._world.network.is_calm:  # already cleared with all other faults
            return
        self._world.network.lose(self._node, -fault.share, arriving=fault.arriving, leaving=fault.leaving)


class BlockDatagrams(NetworkFault, frozen=True):
    """Drop all datagrams to and from some nodes; streams work."""

    nodes: tuple[int, ...]

    def apply(self, world: World) -> None:
        for node in _known(world, self.nodes):
            world.network.block_datagrams(node)
            world.schedule.plan(world.now + self.for_s, world.network.unblock_datagrams, node)

    @property
    def concerns(self) -> tuple[int, ...]:
        return self.nodes

    def text(self) -> str:
        return f"datagrams to and from {names(self.nodes)} are blocked for {self.for_s:g} s"


class LimitDatagrams(NetworkFault, frozen=True):
    """Drop the datagrams above a size on some links, as a VPN or an overlay does; streams work."""

    can_cause_false_positives: ClassVar[bool] = False
    sources: tuple[int, ...]
    targets: tuple[int, ...]
    """An empty side means all other nodes."""
    size: int
    """The largest UDP payload that gets through, in bytes. With 0, UDP is blocked."""
    both_ways: bool = True

    def apply(self, world: World) -> None:
        sources, targets = _ends(world, self.sources, self.targets)
        world.network.limit_size(sources, targets, self.size, both_ways=self.both_ways)
        world.after(self.for_s, lambda: world.network.lift_limit(sources, targets, self.size, both_ways=self.both_ways))

    @property
    def concerns(self) -> tuple[int, ...]:
        return (*self.sources, *self.targets)

    def text(self) -> str:
        which = f"datagrams over {self.size} bytes" if self.size else "all datagrams"
        sources, targets = (names(side) or "all others" for side in (self.sources, self.targets))
        link = f"between {sources} and {targets}" if self.both_ways else f"from {sources} to {targets}"
        return f"{which} {link} are dropped for {self.for_s:g} s"


class Disorder(NetworkFault, frozen=True):
    """Duplicate and delay a fraction of all datagrams."""

    duplicates: float
    delayed: float
    longest_s: float

    def apply(self, world: World) -> None:
        world.network.duplicate(self.duplicates)
        world.network.disorder(self.delayed, self.longest_s)
        world.after(self.for_s, lambda: _orderly(world))

    def text(self) -> str:
        return (
            f"{self.duplicates:.0%} of datagrams are duplicated and {self.delayed:.0%} are delayed by up to "
            f"{self.longest_s:g} s, for {self.for_s:g} s"
        )


def _ends(world: World, sources: tuple[int, ...], targets: tuple[int, ...]) -> tuple[list[Node], list[Node]]:
    """Resolve both sides. An empty side means all nodes that are not on the other."""
    one = _known(world, sources) if sources else [node for node in world.nodes if node.index not in targets]
    other = _known(world, targets) if targets else [node for node in world.nodes if node.index not in sources]
    return one, other


def _known(world: World, indexes: tuple[int, ...]) -> list[Node]:
    """Return the nodes that exist: in a shrunk plan some may never have been started."""
    return [world.nodes[index] for index in indexes if index < len(world.nodes)]


def _lossless(world: World) -> None:
    world.network.loss = 0.0


def _orderly(world: World) -> None:
    world.network.duplicate(0.0)
    world.network.disorder(0.0, 0.0)
