"""The Rapid paper's four experiments (USENIX ATC 2018, section 7), run on the production engine."""

import time
from collections.abc import Callable
from dataclasses import dataclass

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Changed, ChangeKind, Send
from shoal.protocol.swim.settings import Settings
from shoal.simulations.experiments.lifeguard_experiment import packet_size
from shoal.simulations.faults import Crash, Fault, Flap, Lose
from shoal.simulations.faults.joining import keep_joining
from shoal.simulations.world import Latency, Node, Step, World
from shoal.simulations.world.object_transport import ObjectTransport

FAULTY_SHARE = 0.01
"""One process in a hundred: 10 of 1,000."""
FAULT_AT_S = 30.0
"""Virtual seconds before the fault starts."""
FLIP_S = 20.0
"""The length of each on and off phase."""
LOSS_SHARE = 0.8


@dataclass(frozen=True, slots=True)
class Setup:
    """One experiment."""

    name: str
    summary: str
    nodes: int
    """The cluster size used in the paper."""
    lasts_s: float
    faults: Callable[[tuple[int, ...], float], tuple[Fault, ...]] | None
    """Builds the fault for the given nodes and duration. None for the bootstrap experiment."""

    def faulty(self, world: World) -> tuple[int, ...]:
        """Choose the faulty nodes at random."""
        count = max(1, round(FAULTY_SHARE * len(world.nodes)))
        return tuple(sorted(world.rng.sample(range(1, len(world.nodes)), count)))


def _crash(faulty: tuple[int, ...], lasts_s: float) -> tuple[Fault, ...]:
    del lasts_s
    return tuple(Crash(index) for index in faulty)


def _flip_flop(faulty: tuple[int, ...], lasts_s: float) -> tuple[Fault, ...]:
    return (Flap(lasts_s, faulty, FLIP_S, FLIP_S, arriving=True),)


def _loss(faulty: tuple[int, ...], lasts_s: float) -> tuple[Fault, ...]:
    return (Lose(lasts_s, faulty, LOSS_SHARE, arriving=False, leaving=True),)


SETUPS: dict[str, Setup] = {
    setup.name: setup
    for setup in (
        Setup("bootstrap", "all nodes start within a second and join through one seed", 2_000, 300.0, None),
        Setup("crash", "1% of nodes crash simultaneously", 1_000, 120.0, _crash),
        Setup("flip_flop", "1% of nodes receive nothing for 20 s out of every 40 s", 1_000, 300.0, _flip_flop),
        Setup("loss", "1% of nodes lose 80% of outgoing packets", 1_000, 300.0, _loss),
    )
}


START_WITHIN_S = 1.0
"""In the bootstrap experiment, all processes start within this window."""
SAMPLE_S = 1.0


@dataclass(frozen=True, slots=True)
class Findings:
    """The measurements of one experiment. Times are virtual seconds."""

    setup: str
    nodes: int
    faulty: int
    seed: int
    digest: str
    complete_s: float | None
    """Bootstrap: time from the last start until every node sees all others alive, or None on timeout."""
    first_seen_s: float | None
    """Crash: time from the fault until a healthy observer first declares a faulty member failed."""
    all_seen_s: float | None
    """Time from the fault until every healthy observer has declared every faulty member failed, if ever."""
    healthy_removed: int
    """Healthy members declared failed by healthy observers. This must be 0."""
    faulty_removed: int
    """Faulty members declared failed by healthy observers."""
    faulty_returned: int
    """Recoveries of faulty members seen by healthy observers."""
    removed_by_faulty: int
    """Healthy members declared failed by faulty observers."""
    view_sizes_seen: int
    """Different view sizes at healthy observers over the whole run (Rapid's measure of stability)."""
    bytes_sent_mean: float
    """Mean bytes per second per healthy member."""
    bytes_sent_max: float
    """Bytes per second of the busiest member."""
    virtual_s: float
    wall_s: float
    events: int


class _Observer:
    """A watcher that collects the experiment's metrics."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.faulty: frozenset[int] = frozenset()
        self.fault_at = 0.0
        self.counts = {"healthy": 0, "faulty": 0, "returned": 0, "by_faulty": 0}
        self.first_seen_at: float | None = None
        self.sizes: set[int] = set()
        self.bytes: dict[int, int] = {}

    def see_step(self, step: Step) -> None:
        """Count failures, recoveries and bytes."""
        node = step.node
        for effect in step.effects:
            if isinstance(effect, Send):
                self.bytes[node.index] = self.bytes.get(node.index, 0) + packet_size(effect.packet)
            elif isinstance(effect, Changed):
                self._see_change(step.at, node, effect)

    def _see_change(self, at: float, node: Node, effect: Changed) -> None:
        change, subject = effect.change, self._world.find(effect.change.id)
        if subject is None:
            return
        faulty = subject.index in self.faulty
        if change.kind is ChangeKind.FAILED:
            if node.index in self.faulty:
                self.counts["by_faulty"] += not faulty
            else:
                self.counts["faulty" if faulty else "healthy"] += 1
                if faulty and self.first_seen_at is None:
                    self.first_seen_at = at
        elif change.kind is ChangeKind.JOIN and faulty and node.index not in self.faulty:
            self.counts["returned"] += 1
        if self.faulty and node.index not in self.faulty:
            self.sizes.add(node.engine.membership.live_count)

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""


def run_setup(setup: Setup, nodes: int, seed: int, lasts_s: float) -> Findings:
    """Run one experiment at the given cluster size."""
    began = time.perf_counter()
    world = World(seed, Settings.lan(), latency=Latency.tail(0.0008, 0.02), transport=ObjectTransport)
    observer = _Observer(world)
    world.watch(observer, routine=True)
    complete_s = all_seen_s = None
    if setup.faults is None:
        complete_s = _bootstrap(world, nodes, lasts_s)
    else:
        all_seen_s = _trouble(world, observer, setup, nodes, lasts_s)
    healthy = [node for node in world.nodes if node.index not in observer.faulty]
    rates = [observer.bytes.get(node.index, 0) / max(1.0, world.now) for node in healthy]
    first = observer.first_seen_at
    return Findings(
        setup.name,
        nodes,
        len(observer.faulty),
        seed,
        world.digest.hexdigest(),
        complete_s,
        None if first is None else first - observer.fault_at,
        all_seen_s,
        observer.counts["healthy"],
        observer.counts["faulty"],
        observer.counts["returned"],
        observer.counts["by_faulty"],
        len(observer.sizes),
        sum(rates) / len(rates),
        max(rates),
        world.now,
        time.perf_counter() - began,
        world.schedule.events,
    )


def _bootstrap(world: World, nodes: int, longest_s: float) -> float | None:
    seed = world.add()
    for _ in range(nodes - 1):
        world.at(world.rng.random() * START_WITHIN_S, lambda: keep_joining(world, world.add(), seed.index))
    world.run(START_WITHIN_S)
    return world.run_until(lambda: is_complete(world, nodes), longest_s, SAMPLE_S / 4)


def is_complete(world: World, nodes: int) -> bool:
    """Return whether every node sees all others alive."""
    return all(node.engine.membership.live_count == nodes for node in world.nodes)


def _trouble(world: World, observer: _Observer, setup: Setup, nodes: int, lasts_s: float) -> float | None:
    world.settled(nodes)
    world.run(FAULT_AT_S)
    observer.faulty, observer.fault_at = frozenset(setup.faulty(world)), world.now
    for fault in setup.faults(tuple(sorted(observer.faulty)), lasts_s) if setup.faults else ():
        fault.apply(world)
    healthy = [node for node in world.nodes if node.index not in observer.faulty]
    faulty = [node for node in world.nodes if node.index in observer.faulty]

    def all_seen() -> bool:
        return all(_holds_failed(node, gone) for node in healthy for gone in faulty)

    seen_s = world.run_until(all_seen, lasts_s, SAMPLE_S / 4)
    world.run(max(0.0, observer.fault_at + lasts_s - world.now))
    return seen_s


def _holds_failed(observer: Node, subject: Node) -> bool:
    held = observer.engine.membership.get(subject.id)
    return held is not None and held.status is Status.FAILED
