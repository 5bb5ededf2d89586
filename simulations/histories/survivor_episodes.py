"""Histories in which hosts of a small cluster are destroyed for good, and no operator helps the survivors.

An episode is a loss and its aftermath, in which the survivors restart, get a replacement, or just wait. A survivor
registers a new service during the aftermath or after it. `balancers` has the promises.
"""

from collections.abc import Iterable
from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import History, Operation, Step

SIZES = (1, 2, 2, 3, 3, 3, 4, 5, 5)
"""The initial machines. The manual states its bound for up to five."""
REAP_AFTERS_S = (None, None, 3_600)
"""The first is the usual minute. The last stands for the default of a day: nothing expires within the history."""
EPHEMERAL_SHARES = (0, 0, 0.5, 1.0)
WITHOUT_SERVICES_SHARE = 0.3
"""Of the machines. Such a host runs only a load balancer, so its lists are empty once it is alone."""
LONE_SURVIVOR_SHARE = 0.5
"""These losses leave one host. The others leave any number."""
SECOND_EPISODE_SHARE = 0.3
EARLY_SERVICE_SHARE = 0.5
"""How often the new service is registered right after the loss, while the lists may still fail."""
FAILING_CHECK_SHARE = 0.2
SHORT_RUN_COUNT = 8
"""Together, the runs outlast the bound."""

Range = tuple[float, float]
"""In seconds, which are probe intervals in the `lan` profile."""
GAPS_S: tuple[Range, ...] = ((0.1, 3), (3, 15), (15, 45), (50, 80))
"""Before the verdicts, around them, while lists may fail, and afterward."""
SHORT_RUN_S: Range = (bounds.NEW_NODE_S + 1, bounds.NEW_NODE_S + 6)
"""Long enough for a node to finish starting, and much shorter than the grace period."""
PAST_BOUND_S: Range = (2, 10)
PAST_REAPING_S: Range = (bounds.DOUBT + bounds.REAP + 20, bounds.DOUBT + bounds.REAP + 40)
SPREAD_S: Range = (bounds.SPREAD + 1, bounds.SPREAD + 4)

_DESTRUCTIONS = (Operation.LOSE, Operation.LOSE, Operation.LOSE, Operation.CRASH, Operation.LEAVE, Operation.SCALE_DOWN)
"""A loss of power is the most common, because only silence leaves a survivor in doubt."""
_EXITS = (Operation.STOP, Operation.CRASH, Operation.LOSE, Operation.LEAVE)
"""How a survivor's process ends before a restart. With `leave_on_terminate`, a stop is a leave."""


def survivor_history(seed: int) -> History:
    """Return a history in which hosts are destroyed, and load balancers read the lists of the rest."""
    rng = Random(f"survivor history {seed}")
    script = _Script(rng)
    script.add_episode()
    if rng.random() < SECOND_EPISODE_SHARE:
        script.add_episode()
    return script.history()


class _Script:
    """Collects the steps. Between episodes, every machine either runs or is gone for good."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        seeding = rng.choice(("when needed", "seeded", "shared", "first"))
        self._cluster = History(
            profile="lan",
            nodes=rng.choice(SIZES),
            is_seeded=seeding == "seeded",
            shares_seeds=seeding == "shared",
            has_first_seed=seeding == "first",
            chosen_reap_after_s=rng.choice(REAP_AFTERS_S),
            has_balancers=True,
        )
        self._ephemeral_share = rng.choice(EPHEMERAL_SHARES)
        self._steps: list[Step] = []
        self._created = 0
        self._ephemeral: list[str] = []
        self._without_services: list[str] = []
        self._hosts = [self._create() for _ in range(self._cluster.nodes)]
        """The machines that have not been destroyed."""

    def history(self) -> History:
        return replace(
            self._cluster,
            steps=tuple(self._steps),
            ephemeral=tuple(self._ephemeral),
            without_services=tuple(self._without_services),
        )

    def add_episode(self) -> None:
        """Destroy some hosts, and go on until the lists of the others must be right."""
        rng = self._rng
        lose = rng.choice((self._lose_at_once, self._lose_at_once, self._lose_in_turn, self._cut_all_power))
        restarts = (self._restart_once, self._restart_in_short_runs)
        aftermath = rng.choice((self._wait_past_bound, *restarts, self._add_replacement, self._outlive))
        if doomed := self._choose_doomed():
            lose(doomed)
        else:
            self._replace_only_host()
        is_service_early = rng.random() < EARLY_SERVICE_SHARE
        if is_service_early:
            self._register()
        aftermath()
        if not is_service_early:
            self._register()
            self._wait(SPREAD_S)

    # --- losses ---------------------------------------------------------------------------------

    def _choose_doomed(self) -> list[str]:
        """Remove some machines from the hosts, and return them in random order. At least one host remains."""
        rng, count_max = self._rng, len(self._hosts) - 1
        if not count_max:
            return []
        count = count_max if rng.random() < LONE_SURVIVOR_SHARE else rng.randint(1, count_max)
        doomed = rng.sample(self._hosts, count)
        self._hosts = [name for name in self._hosts if name not in doomed]
        return doomed

    def _lose_at_once(self, doomed: list[str]) -> None:
        self._do(self._rng.choice(_DESTRUCTIONS), doomed)

    def _lose_in_turn(self, doomed: list[str]) -> None:
        for index, name in enumerate(doomed):
            if index:
                self._wait_any_time()
            self._do(self._rng.choice(_DESTRUCTIONS), [name])

    def _cut_all_power(self, doomed: list[str]) -> None:
        """Every host loses power, and only the survivors boot again, one after the other."""
        self._do(Operation.LOSE, [*self._hosts, *doomed])
        for name in self._rng.sample(self._hosts, len(self._hosts)):
            self._wait_any_time()
            self._do(Operation.START, [name])

    def _replace_only_host(self) -> None:
        """The only host is destroyed, before or after its successor has joined it."""
        doomed, self._hosts = self._hosts, []
        if self._rng.choice((False, True)):
            self._add()
            self._wait_any_time()
            self._lose_at_once(doomed)
        else:
            self._lose_at_once(doomed)
            self._add()

    # --- aftermaths -----------------------------------------------------------------------------

    def _wait_past_bound(self) -> None:
        bound_s = bounds.right_lists(self._cluster.nodes)
        least_s, most_s = PAST_BOUND_S
        self._wait((bound_s + least_s, bound_s + most_s))

    def _outlive(self) -> None:
        """Wait until the lost hosts are reaped, if the history reaps at all, and perhaps restart then."""
        self._wait(PAST_REAPING_S)
        if self._rng.choice((False, True)):
            self._restart_once()

    def _restart_once(self) -> None:
        names = self._choose_survivors()
        self._wait_any_time()
        self._do(self._rng.choice(_EXITS), names)
        if self._rng.choice((False, True)):
            self._wait_any_time()
        self._do(Operation.START, names)
        self._wait_past_bound()

    def _restart_in_short_runs(self) -> None:
        names = self._choose_survivors()
        ending = self._rng.choice(_EXITS)
        self._wait_any_time()
        for _ in range(SHORT_RUN_COUNT):
            self._do(ending, names)
            self._do(Operation.START, names)
            self._wait(SHORT_RUN_S)

    def _add_replacement(self) -> None:
        self._wait_any_time()
        self._add()
        self._wait_past_bound()

    # --- steps ----------------------------------------------------------------------------------

    def _create(self) -> str:
        self._created += 1
        name = f"n{self._created}"
        if self._rng.random() < self._ephemeral_share:
            self._ephemeral.append(name)
        if self._rng.random() < WITHOUT_SERVICES_SHARE:
            self._without_services.append(name)
        return name

    def _add(self) -> None:
        self._hosts.append(self._create())
        self._do(Operation.ADD, [])

    def _register(self) -> None:
        name = self._rng.choice(self._hosts)
        self._do(Operation.REGISTER, [name])
        if self._rng.random() < FAILING_CHECK_SHARE:
            self._do(Operation.FAIL_CHECK, [name])

    def _choose_survivors(self) -> list[str]:
        return self._rng.sample(self._hosts, self._rng.randint(1, len(self._hosts)))

    def _do(self, operation: Operation, names: Iterable[str]) -> None:
        self._steps.append(Step(operation, tuple(sorted(names))))

    def _wait_any_time(self) -> None:
        self._wait(self._rng.choice(GAPS_S))

    def _wait(self, seconds: Range) -> None:
        self._steps.append(Step(Operation.WAIT, seconds=round(self._rng.uniform(*seconds), 1)))
