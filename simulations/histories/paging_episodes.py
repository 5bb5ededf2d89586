"""Adds expectations and maintenance to a generated history of any kind.

The additions come from a random stream of their own, and leave the other steps as they are and in their order. Single
steps go anywhere, so they meet whatever fault the history has at that point. An episode, which needs time, goes last.
"""

from collections.abc import Sequence
from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import GENERATED_NODES_MAX, History, Operation, Step
from shoal.simulations.operations.machine import CHANGING_SERVICE, SHARED_SERVICE, own_service

MIXED_SHARE = 0.6
"""The other histories stay as they are, because an operator's declarations excuse much that the oracle would flag."""
EXPECTATION_COUNTS = (1, 3)
MAINTENANCE_COUNTS = (0, 2)
UNDONE_SHARE = 0.5
"""How often an expectation is cleared or replaced later, or a maintenance ends before the drill."""
EPISODE_SHARE = 0.4
PREFIXES = ("svc-*", "w*", "a*")
CLOCK_ERROR_H = 8
NOTICE_INTERVALS = bounds.SPREAD + bounds.DURABLE_S + 1
"""For a write to reach the other nodes and their disks."""
LATE_RETURN_INTERVALS = bounds.DOUBT + 10
"""Past the doubt of the hosts that return first, and before they reap the late one."""

_DECLARATIONS = (Operation.EXPECT, Operation.EXPECT, Operation.EXPECT_ANYWHERE, Operation.EXPECT_NEVER)
_CREATIONS = (Operation.ADD, Operation.REPLACE, Operation.TRY_OLD_KEY)
_STARTS = (
    Operation.START,
    Operation.RESTART,
    Operation.REBOOT,
    Operation.RENUMBER,
    Operation.REBUILD,
    Operation.RECREATE,
    Operation.RESUME,
)
_ENDINGS = (
    Operation.STOP,
    Operation.CRASH,
    Operation.LEAVE,
    Operation.SCALE_DOWN,
    Operation.LOSE,
    Operation.REPLACE,
    Operation.PAUSE,
)


def add_paging_steps(history: History, seed: int) -> History:
    """Return a history with the seed's expectations and maintenance, if the seed has any."""
    rng = Random(f"paging steps {seed}")
    # A limited catalog has no capacity for further facts.
    if rng.random() >= MIXED_SHARE or history.catalog_limit:
        return history
    script = _Script(history, rng)
    for _ in range(rng.randint(*EXPECTATION_COUNTS)):
        script.insert_expectation()
    for _ in range(rng.randint(*MAINTENANCE_COUNTS)):
        script.insert_maintenance()
    if rng.random() < EPISODE_SHARE:
        # The rules about a bystander would end with a shutdown, but they allow its clock to be wrong.
        if history.bystanders:
            script.append_wrong_clock()
        else:
            script.append_shutdown()
    return replace(history, steps=tuple(script.steps))


class _Script:
    """The steps of a history, as they grow."""

    def __init__(self, history: History, rng: Random) -> None:
        self.steps = list(history.steps)
        self._history = history
        self._rng = rng
        # A member that has been in maintenance cannot be restored, so the history would lose that step.
        self._restored = {name for step in self.steps if step.operation is Operation.RESTORE for name in step.names}

    def insert_expectation(self) -> None:
        """Declare something through any host, and perhaps clear or replace it later through another."""
        rng = self._rng
        position = rng.randint(0, len(self.steps))
        if not (hosts := self._running_at(position)):
            return
        operation = rng.choice(_DECLARATIONS)
        services = [SHARED_SERVICE, SHARED_SERVICE, CHANGING_SERVICE, own_service(rng.choice(hosts))]
        is_prefix = operation is Operation.EXPECT_NEVER and rng.choice((False, True))
        service = rng.choice(PREFIXES if is_prefix else services)
        self.steps.insert(position, Step(operation, (rng.choice(hosts),), service=service))

        later = rng.randint(position + 1, len(self.steps))
        if rng.random() < UNDONE_SHARE and (hosts := self._running_at(later)):
            is_replaced = not is_prefix and rng.choice((False, False, True))
            operation = rng.choice(_DECLARATIONS) if is_replaced else Operation.CLEAR_EXPECTATION
            self.steps.insert(later, Step(operation, (rng.choice(hosts),), service=service))

    def insert_maintenance(self) -> None:
        """Put a host into maintenance, and perhaps end that later."""
        rng = self._rng
        position = rng.randint(0, len(self.steps))
        if not (hosts := [name for name in self._running_at(position) if name not in self._restored]):
            return
        names = (rng.choice(hosts),)
        self.steps.insert(position, Step(Operation.ENTER_MAINTENANCE, names))
        if rng.random() < UNDONE_SHARE:
            self.steps.insert(rng.randint(position + 1, len(self.steps)), Step(Operation.EXIT_MAINTENANCE, names))

    def append_shutdown(self) -> None:
        """Shut down every host in maintenance. One returns well after the others."""
        hosts = self._running_at(len(self.steps))
        if not 1 < len(hosts) <= GENERATED_NODES_MAX:
            return
        late = self._rng.choice(hosts)
        self.steps += [
            Step(Operation.ENTER_MAINTENANCE, hosts),
            self._wait(NOTICE_INTERVALS),
            Step(self._rng.choice((Operation.SCALE_DOWN, Operation.LOSE)), hosts),
            Step(Operation.START, tuple(name for name in hosts if name != late)),
            self._wait(LATE_RETURN_INTERVALS),
            Step(Operation.START, (late,)),
        ]

    def append_wrong_clock(self) -> None:
        """Set an expectation through the bystander while its clock is ahead, and clear it through any host."""
        rng = self._rng
        bystanders = self._history.bystanders[:1]
        hosts = self._running_at(len(self.steps))
        service = own_service(rng.choice([name for name in hosts if name not in bystanders]))
        self.steps += [
            Step(Operation.CLOCK_AHEAD, bystanders, amount=CLOCK_ERROR_H),
            Step(rng.choice(_DECLARATIONS), bystanders, service=service),
            Step(Operation.CLOCK_BEHIND, bystanders, amount=CLOCK_ERROR_H),
            self._wait(NOTICE_INTERVALS),
            Step(Operation.CLEAR_EXPECTATION, (rng.choice(hosts),), service=service),
        ]

    def _wait(self, intervals: float) -> Step:
        return Step(Operation.WAIT, seconds=intervals * self._history.interval_s)

    def _running_at(self, position: int) -> tuple[str, ...]:
        return _find_running(self._history.nodes, self.steps[:position])


def _find_running(nodes: int, steps: Sequence[Step]) -> tuple[str, ...]:
    """Estimate which machines run after some steps. An error is harmless: a step skips what it does not apply to."""
    machines = [f"n{number + 1}" for number in range(nodes)]
    running = set(machines)
    for step in steps:
        if step.operation in _STARTS:
            running.update(step.names)
        elif step.operation in _ENDINGS:
            running.difference_update(step.names)
        if step.operation in _CREATIONS:
            machines.append(f"n{len(machines) + 1}")
            if step.operation is not Operation.TRY_OLD_KEY:
                running.add(machines[-1])
    return tuple(name for name in machines if name in running)
