"""Histories in which a host without services has trouble, while the others register, retire and die as usual.

Each episode begins a trouble, changes the fleet behind it, and ends the trouble. The bystander then returns with an
outdated or wrong picture of the cluster, which the other hosts must not adopt. `bystanders` has the promises.
"""

from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import CLOCK_CHANGES, GENERATED_NODES_MAX, History, Operation, Step
from shoal.simulations.histories.outages import KEEPERS_MIN

SIZES = (4, 4, 5, 5, 6)
"""The initial machines, including the bystander."""
PROFILES = ("lan", "lan", "lan", "local")
"""Both have a probe interval of one second, so the durations here are in seconds."""
REAP_AFTERS_S = (120, 120, 400, 3_600, 3_600)
"""The troubles outlast the first two. The last stands for the default of a day: nothing expires within the history."""
EPHEMERAL_SHARES = (0.5, 0.7, 1.0)
EPISODE_COUNTS = (1, 2)
CHANGE_COUNTS = (1, 3)
"""In the fleet, during each trouble."""
CLOCK_ERRORS_H = (2, 8, 30)

Range = tuple[float, float]
BRIEF_S: Range = (3, 12)
"""Around the time of the first verdict."""
SHORT_S: Range = (15, 40)
"""After the verdicts, and before the end of any doubt."""
LONG_S: Range = (60, 100)
"""After the end of that doubt."""
SPREAD_S: Range = (bounds.SPREAD + 1, bounds.SPREAD + 4)
SETTLED_S: Range = (bounds.RECOVERY + 1, bounds.RECOVERY + 10)


def bystander_history(seed: int) -> History:
    """Return a history with a bystander. Consecutive seeds begin with each trouble in order."""
    rng = Random(f"bystander history {seed}")
    script = _Script(rng)
    script.begin()
    first = _TROUBLES[seed % len(_TROUBLES)]
    for trouble in (first, *rng.choices(_TROUBLES, k=rng.randint(*EPISODE_COUNTS) - 1)):
        trouble(script)
        script.recover()
    return script.history()


class _Script:
    """Collects the steps. Between episodes, the bystander runs and its link works."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._cluster = History(
            profile=rng.choice(PROFILES),
            nodes=rng.choice(SIZES),
            is_seeded=rng.choice((False, True)),
            chosen_reap_after_s=rng.choice(REAP_AFTERS_S),
            has_drill=True,
        )
        self._ephemeral_share = rng.choice(EPHEMERAL_SHARES)
        self._steps: list[Step] = []
        self._elapsed_s = 0.0
        self._created = 0
        self._ephemeral: list[str] = []
        self._hosts = [self._create() for _ in range(self._cluster.nodes)]
        """The running machines, except for the bystander."""
        self._bystander = self._hosts.pop(rng.randrange(len(self._hosts)))
        self._registered: set[str] = set()

    def history(self) -> History:
        steps = tuple(self._steps)
        return replace(self._cluster, steps=steps, ephemeral=tuple(self._ephemeral), bystanders=(self._bystander,))

    def begin(self) -> None:
        """Register a service on one or two hosts."""
        self._registered.update(self._rng.sample(self._hosts, self._rng.randint(1, 2)))
        self._add(Operation.REGISTER, *sorted(self._registered))
        self._wait(SPREAD_S)

    def recover(self) -> None:
        """Let the bystander rejoin. A host that joins afterward has not seen what the bystander has missed."""
        self._wait(SPREAD_S)
        self._wait(SETTLED_S)
        if self._rng.choice((False, False, True)):
            self._rng.choice((self._join, self._change_fleet))()
            self._wait(SETTLED_S)

    # --- troubles -------------------------------------------------------------------------------

    def late_network(self) -> None:
        """Start the agent before its network."""
        self._add(self._rng.choice((Operation.SCALE_DOWN, Operation.LOSE)), self._bystander)
        if self._rng.choice((False, False, True)):
            self._change_fleet()
        self._start_without_network(Operation.START)

    def unplugged_cable(self) -> None:
        """Cut the bystander off for seconds or minutes."""
        self._add(Operation.SPLIT, self._bystander)
        self._carry_on(self._rng.choice((BRIEF_S, SHORT_S, SHORT_S, LONG_S, self._until_forgotten())))
        self._add(Operation.HEAL)

    def suspension(self) -> None:
        """Suspend the machine, which then receives nothing, or only stop its process."""
        is_whole_machine = self._rng.choice((False, True, True))
        self._add(Operation.PAUSE, self._bystander)
        if is_whole_machine:
            self._add(Operation.SPLIT, self._bystander)
        self._carry_on(self._rng.choice((BRIEF_S, SHORT_S, None, None, None)) or self._until_forgotten())
        if is_whole_machine:
            self._add(Operation.HEAL)
        self._add(Operation.RESUME, self._bystander)

    def old_snapshot(self) -> None:
        """Take the bystander back to an earlier disk. It may be off in between, and may get its network late."""
        self._add(self._rng.choice((Operation.SNAPSHOT, Operation.SNAPSHOT, Operation.BACKUP)), self._bystander)
        if self._rng.choice((False, True)):
            self._add(Operation.LOSE, self._bystander)
        self._carry_on(self._rng.choice((SHORT_S, LONG_S, self._until_forgotten())))
        if self._rng.choice((False, True)):
            self._start_without_network(Operation.RESTORE)
        else:
            self._add(Operation.RESTORE, self._bystander)

    def wrong_clock(self) -> None:
        """Set the clock wrong by hours, often during another trouble. It may never be corrected."""
        rng = self._rng
        error, correction = rng.sample(CLOCK_CHANGES, 2)
        hours = rng.choice(CLOCK_ERRORS_H)
        self._add(error, self._bystander, amount=hours)
        if other_trouble := rng.choice((None, self.late_network, self.unplugged_cable)):
            other_trouble()
            self._wait(SETTLED_S)
        else:
            self._carry_on(SHORT_S)
        if rng.choice((False, True)):
            self._add(correction, self._bystander, amount=hours)

    def _start_without_network(self, start: Operation) -> None:
        self._add(Operation.SPLIT, self._bystander)
        self._add(start, self._bystander)
        self._wait(self._rng.choice((BRIEF_S, BRIEF_S, SHORT_S, LONG_S)))
        self._add(Operation.HEAL)

    def _until_forgotten(self) -> Range:
        """Return a time after which a host that has gone is no longer listed, if that is affordable."""
        reap_after_s = self._cluster.reap_after_s
        listed_s = reap_after_s if reap_after_s < max(REAP_AFTERS_S) else bounds.EPHEMERAL_LISTED_S
        return listed_s + 30, listed_s + 60

    # --- the fleet ------------------------------------------------------------------------------

    def _carry_on(self, duration: Range) -> None:
        """Change the fleet a few times, and wait for the rest of the duration. A new host may join at its end."""
        rng = self._rng
        ends_at = self._elapsed_s + rng.uniform(*duration)
        if rng.choice((False, True)):  # the bystander may have its verdicts before the first change
            self._wait(BRIEF_S)
        for _ in range(rng.randint(*CHANGE_COUNTS)):
            if self._elapsed_s < ends_at:
                self._change_fleet()
        if (remaining_s := ends_at - self._elapsed_s) > 0:
            self._wait((remaining_s, remaining_s))
        if duration != BRIEF_S and rng.choice((False, True, True)):
            self._join()

    def _change_fleet(self) -> None:
        changes = [self._toggle_service, self._join]
        if len(self._hosts) > KEEPERS_MIN:
            changes += [self._retire, self._retire, self._leave, self._leave, self._die, self._die]
        self._rng.choice(changes)()

    def _toggle_service(self) -> None:
        name = self._rng.choice(self._hosts)
        self._add(Operation.DEREGISTER if name in self._registered else Operation.REGISTER, name)
        self._registered ^= {name}
        self._wait(SPREAD_S)

    def _join(self) -> None:
        if self._created < GENERATED_NODES_MAX:
            self._hosts.append(self._create())
            self._add(Operation.ADD)
            self._wait(SPREAD_S)

    def _retire(self) -> None:
        name = self._remove_host()
        self._add(Operation.DEREGISTER_ALL, name)
        self._wait(SPREAD_S)
        self._end(self._rng.choice((Operation.LOSE, Operation.LOSE, Operation.SCALE_DOWN)), name)

    def _leave(self) -> None:
        name = self._remove_host()
        self._add(Operation.LEAVE, name)
        self._end(Operation.LOSE, name)

    def _die(self) -> None:
        self._end(self._rng.choice((Operation.LOSE, Operation.LOSE, Operation.CRASH)), self._remove_host())

    def _end(self, ending: Operation, name: str) -> None:
        self._add(ending, name)
        self._wait(SPREAD_S)
        if self._rng.choice((False, False, False, True)):
            self._wait(BRIEF_S)
            self._add(Operation.PRUNE, self._rng.choice(self._hosts))

    def _remove_host(self) -> str:
        return self._hosts.pop(self._rng.randrange(len(self._hosts)))

    def _create(self) -> str:
        self._created += 1
        name = f"n{self._created}"
        if self._rng.random() < self._ephemeral_share:
            self._ephemeral.append(name)
        return name

    # --- steps ----------------------------------------------------------------------------------

    def _wait(self, duration: Range) -> None:
        seconds = round(self._rng.uniform(*duration), 1)
        self._elapsed_s += seconds
        self._steps.append(Step(Operation.WAIT, seconds=seconds))

    def _add(self, operation: Operation, *names: str, amount: int = 0) -> None:
        self._steps.append(Step(operation, names, amount=amount))


_TROUBLES = (
    _Script.late_network,
    _Script.unplugged_cable,
    _Script.suspension,
    _Script.old_snapshot,
    _Script.wrong_clock,
    _Script.unplugged_cable,
    _Script.suspension,
)
"""Their number has no factor in common with `BYSTANDER_EVERY`, so that a campaign begins with each of them."""
