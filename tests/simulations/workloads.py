"""How long changes take to reach the last member, under the workloads of a fleet that keeps changing."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from random import Random

from shoal.protocol.swim.effects import FactMerged
from shoal.protocol.swim.relay.ring import position_of
from shoal.protocol.ulid import MemberId
from shoal.simulations.experiments.catalog_experiment import POLL_S, SPREAD_LONGEST_S, CatalogExperiment
from shoal.simulations.world import Node, Step

VALUE_SIZE = 100
CHANGES_PER_S = 20
STEADY_S = 10.0
DEPLOY_S = 10.0
DEPLOYED_EACH = 5
OUTAGE_S = 3.0
SETTLE_S = 3.0


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one workload. Syncs and bytes are per node."""

    longest_s: float
    syncs: float
    sent_bytes: float


@dataclass(slots=True)
class _Change:
    version: int
    at: float
    awaited: set[int]
    """The nodes that lack it."""


class Fleet:
    """A cluster in which every member has some instances, each with a service and a check."""

    def __init__(self, size: int, instances: int, *, loss: float = 0.0, seed: int = 1) -> None:
        self._experiment = CatalogExperiment(size, 0, VALUE_SIZE, 0.0, seed)
        self.world = self._experiment.world
        self.nodes = sorted(self._experiment.nodes, key=lambda node: position_of(node.engine.local.record))
        """The running nodes, in the order of the relay tree's ring."""
        self._instances = instances
        self._rng = Random(seed)
        self._changes: dict[tuple[MemberId, bytes], list[_Change]] = {}
        self._longest_s = 0.0
        self._counted_from = 0.0
        self.world.run(SETTLE_S)
        for node in self.nodes:
            for number in range(2 * instances):
                self._experiment.change(node, number)
        self._experiment.spread_s()
        self.world.run(SETTLE_S)
        self.world.network.loss = loss
        self.world.watch(self)

    def see_step(self, step: Step) -> None:
        """Record when changes are published, and when each node has them or a newer one."""
        for effect in step.effects:
            if type(effect) is not FactMerged or (fact := effect.fact) is None:
                continue
            changes = self._changes.setdefault((fact.owner, fact.key), [])
            if fact.owner == step.node.id:
                changes.append(_Change(fact.version, step.at, {node.index for node in self.nodes}))
            for change in changes:
                if change.version <= fact.version and step.node.index in change.awaited:
                    change.awaited.remove(step.node.index)
                    self._longest_s = max(self._longest_s, step.at - max(change.at, self._counted_from))

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""

    def measure(self, workload: Callable[[Fleet], None]) -> Outcome:
        """Run a workload until every running node has every change."""
        self._changes.clear()
        self._longest_s = 0.0
        syncs = self._count_syncs()
        sent_bytes = self._experiment.counter.bytes
        workload(self)
        is_delivered = self.world.run_until(self._is_delivered, SPREAD_LONGEST_S, POLL_S) is not None
        return Outcome(
            longest_s=self._longest_s if is_delivered else inf,
            syncs=(self._count_syncs() - syncs) / len(self.nodes),
            sent_bytes=(self._experiment.counter.bytes - sent_bytes) / len(self.nodes),
        )

    def _count_syncs(self) -> int:
        return sum(node.engine.counters.syncs for node in self._experiment.nodes)

    def _is_delivered(self) -> bool:
        running = {node.index for node in self.nodes}
        return all(running.isdisjoint(change.awaited) for changes in self._changes.values() for change in changes)

    # --- workloads ------------------------------------------------------------------------------

    def change_steadily(self, duration_s: float = STEADY_S, size: int = VALUE_SIZE) -> None:
        """Change the checks of random members, twenty a second."""
        for _ in range(round(duration_s * CHANGES_PER_S)):
            number = self._rng.randrange(max(1, self._instances))
            self._experiment.change(self._rng.choice(self.nodes), 2 * number + 1, size)
            self.world.run(1 / CHANGES_PER_S)

    def flip_everywhere(self) -> None:
        """Change one check on every member at once, as when a database fails."""
        for node in self.nodes:
            self._experiment.change(node, 1)

    def deploy(self) -> None:
        """Let every member replace five instances, at random times within ten seconds."""
        for node in self.nodes:
            for number in range(DEPLOYED_EACH):
                self.world.after(self._rng.uniform(0, DEPLOY_S), partial(self._replace, node, number))
        self.world.run(DEPLOY_S)

    def _replace(self, node: Node, instance: int) -> None:
        numbers = (2 * instance, 2 * instance + 1)
        for number in numbers:
            self._experiment.change(node, 2 * self._instances + number)
        for number in numbers:
            self.world.put_fact(node, b"service/%d" % number, None)

    def lose_hosts(self, victims: Sequence[Node] | None = None) -> None:
        """Change steadily while hosts die. By default, a tenth die at the ends of the ring, where its heads are."""
        if victims is None:
            count = max(1, len(self.nodes) // 20)
            victims = self.nodes[:count] + self.nodes[-count:]
        survivors = [node for node in self.nodes if node not in victims]
        self.nodes = survivors
        self.change_steadily(1.0)
        for node in victims:
            self.world.crash(node, host=True)
        self.change_steadily()

    def interrupt(self, index: int = 0) -> None:
        """Change steadily while one member is cut off for three seconds. Times count from the end of the outage."""
        victim = self.nodes[index]
        self._counted_from = self.world.now + OUTAGE_S
        self.world.network.cut([victim], [node for node in self.nodes if node is not victim])
        self.change_steadily(OUTAGE_S)
        self.world.network.heal()
        self.change_steadily(OUTAGE_S)
