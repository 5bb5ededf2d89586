"""Random histories, and smaller variants of a history for the shrinker."""

from collections.abc import Iterator
from dataclasses import replace
from random import Random

from shoal.simulations.operations.history import (
    NAMELESS,
    NODES_MAX,
    PROFILES,
    REAP_INTERVALS,
    SETTLE_INTERVALS,
    History,
    Operation,
    Step,
)
from shoal.simulations.shrink import SHORTEST_S, without_parts

SIZES = (1, 2, 2, 2, 3, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7, 8)
"""Small clusters have the most special cases."""
OPERATION_COUNTS = (4, 12)
WEIGHTS = {Operation.RESTART: 4, Operation.START: 3, Operation.HEAL: 3, Operation.RESUME: 3, Operation.LOSE: 2}
"""The other operations have a weight of 1."""
WAITS = {(0, 0): 3, (0.1, 3): 2, (3, 15): 2, (SETTLE_INTERVALS + 1, 40): 4, (REAP_INTERVALS + 15, 100): 1}
"""The weight of each range of probe intervals: at once, during detection, during recovery, settled, and reaped."""
GROUP_SHARE = 0.4
"""How often an operation acts on a random number of machines instead of one."""

_ENDINGS = (Operation.STOP, Operation.CRASH, Operation.LEAVE, Operation.SCALE_DOWN, Operation.LOSE)
_NETWORK_FAULTS = (Operation.CUT, Operation.SPLIT, Operation.BLOCK_TCP, Operation.BLOCK_UDP)


def generate(seed: int) -> History:
    """Return a seed's history. Nothing makes a fault end before the next one, or at all."""
    rng = Random(f"history {seed}")
    history = History(rng.choice(("lan", *PROFILES)), rng.choice(SIZES), is_seeded=rng.choice((False, False, True)))
    sketch, steps = _Sketch(history.nodes), []
    for _ in range(rng.randint(*OPERATION_COUNTS)):
        steps.append(sketch.next_step(rng))
        [(least, most)] = rng.choices(list(WAITS), list(WAITS.values()))
        if most:
            steps.append(Step(Operation.WAIT, seconds=round(rng.uniform(least, most) * history.interval_s, 1)))
    return replace(history, steps=tuple(steps))


class _Sketch:
    """Enough of the cluster's state to choose steps that have an effect."""

    def __init__(self, nodes: int) -> None:
        self._count = nodes
        self._running = {f"n{number + 1}" for number in range(nodes)}
        self._down: set[str] = set()
        self._paused: set[str] = set()
        self._faulty: set[str] = set()

    def next_step(self, rng: Random) -> Step:
        possible = [operation for operation in Operation if self._is_possible(operation)]
        [operation] = rng.choices(possible, [WEIGHTS.get(one, 1) for one in possible])
        targets = sorted(self._targets(operation))
        count = rng.randint(1, len(targets)) if rng.random() < GROUP_SHARE else 1
        if operation in NAMELESS:
            count = 0
        elif operation is Operation.CUT:
            count = 2
        elif operation is Operation.FORCE_LEAVE:
            count = 1
        elif operation in (*_ENDINGS, *_NETWORK_FAULTS, Operation.PAUSE):
            count = min(count, len(targets) - 1)  # one node is left to observe
        names = set(rng.sample(targets, count))
        self._apply(operation, names)
        return Step(operation, tuple(sorted(names)))

    def _targets(self, operation: Operation) -> set[str]:
        special = {Operation.START: self._down, Operation.RESUME: self._paused, Operation.HEAL: self._faulty}
        return special.get(operation, self._running)

    def _is_possible(self, operation: Operation) -> bool:
        if operation in (*_ENDINGS, *_NETWORK_FAULTS, Operation.PAUSE):
            return len(self._running) > 1
        if operation is Operation.ADD:
            return self._count < NODES_MAX
        if operation is Operation.FORCE_LEAVE:
            return len(self._running) < self._count or bool(self._faulty)
        return operation is not Operation.WAIT and bool(self._targets(operation))

    def _apply(self, operation: Operation, names: set[str]) -> None:
        if operation is Operation.ADD:
            self._count += 1
            self._running.add(f"n{self._count}")
        elif operation in _ENDINGS:
            self._running -= names
            if operation is not Operation.SCALE_DOWN:
                self._down |= names
        elif operation is Operation.PAUSE:
            self._running -= names
            self._paused |= names
        elif operation in (Operation.START, Operation.RESUME, Operation.COLD_START):
            self._running |= names or self._paused
            self._down -= self._running
            self._paused -= self._running
        elif operation in _NETWORK_FAULTS:
            self._faulty |= names
        elif operation is Operation.HEAL:
            self._faulty -= names


def fewer_steps(history: History) -> Iterator[History]:
    """Remove halves of the steps, then quarters, down to single ones."""
    return (replace(history, steps=steps) for steps in without_parts(history.steps))


def plainer_cluster(history: History) -> Iterator[History]:
    """Remove one machine and renumber those after it, or remove the fixed seeds."""
    for number in range(history.nodes if history.nodes > 1 else 0, 0, -1):
        if all(f"n{number}" not in step.names for step in history.steps):
            renamed = {f"n{later}": f"n{later - 1}" for later in range(number + 1, NODES_MAX + 1)}
            steps = (replace(one, names=tuple(renamed.get(name, name) for name in one.names)) for one in history.steps)
            yield replace(history, nodes=history.nodes - 1, steps=tuple(steps))
    if history.is_seeded:
        yield replace(history, is_seeded=False)


def smaller_steps(history: History) -> Iterator[History]:
    """Apply a step to fewer machines, or halve a wait."""
    for index, step in enumerate(history.steps):
        least = 2 if step.operation is Operation.CUT else 1
        smaller = [replace(step, names=names) for names in without_parts(step.names) if len(names) >= least]
        if step.seconds >= 2 * SHORTEST_S:
            smaller.append(replace(step, seconds=round(step.seconds / 2, 1)))
        for one in smaller:
            yield replace(history, steps=(*history.steps[:index], one, *history.steps[index + 1 :]))


SHRINK_PASSES = (fewer_steps, plainer_cluster, smaller_steps)
