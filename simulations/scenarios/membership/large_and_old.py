"""large_and_old: 80 members run quietly for eleven minutes, and then suffer 30 overlapping faults.

Some code runs only in a cluster that is both large and old. Long-lived peers, for example, need more than 64 members
that have known each other for ten minutes. The hosts have been up for as long as 20 years, so their clocks round to a
tenth of a microsecond. Members are reaped after about a minute instead of a day, so that reaping overlaps with the
faults and some reaped members return.
"""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.settings import DAY_S
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import (
    Block,
    Crash,
    Cut,
    Disorder,
    Fire,
    ForceLeave,
    Join,
    Leave,
    Lose,
    Pause,
    PutFacts,
    RemoveFacts,
    Restart,
    Retag,
    Start,
    Stop,
)
from shoal.simulations.run import Run
from shoal.simulations.scenario import Draft, Scenario
from shoal.simulations.scenarios.environment import need, positive, settle_in

NODES = 80
SEED_COUNT = 3
QUIET_S = 660.0
FAULT_COUNT = 30
FAULTS_WITHIN_S = 60.0
"""All faults begin within this time after the quiet period."""
MINORITY_MAX = 3
ISOLATION_LONGEST_S = 10.0
"""A running node that is cut off accuses one member after another, and their refutations dominate the cost of a run."""
SPLIT_SHORTEST_S = 60.0
REAP_AFTER_RANGE_S = (45.0, 90.0)
OUTAGE_LONGEST_S = 100.0
"""Longer than the reap time, so that some members return after they were reaped."""
AFTERMATH_S = 70.0
"""The run continues for two periodic syncs after the last fault, because each sync also does housekeeping."""
YEAR_S = 365 * DAY_S
UPTIME_YEARS = 20.0


class _Faults:
    """Adds faults to a plan. Each method adds one fault that begins at the given time, and its repair."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        nodes = draft.choose(draft.nodes)
        self._seeds = nodes[:SEED_COUNT]
        """These never stop or leave, so every join succeeds in the end."""
        self._victims = list(nodes[SEED_COUNT:])
        """The nodes that may still be stopped. Each is used once, so that its restart matches the way it stopped."""

    def add_all(self) -> None:
        """Add one split, one fault of each other kind, and random ones up to `FAULT_COUNT`."""
        draft = self._draft
        disturbances = (self.isolate, self.stall, self.degrade_network, self.add_member, self.publish, self.fire)
        departures = (self.crash_and_return, self.crash, self.force_leave, self.replace, self.restart, self.leave)
        kinds = [*disturbances, *departures]
        kinds += draft.rng.choices(kinds, k=FAULT_COUNT - len(kinds) - 1)
        self.split(self._begin())
        for add_fault in kinds:
            lacks_victim = add_fault in departures and not self._victims  # only in a small cluster
            if not lacks_victim:
                add_fault(self._begin())

    def _begin(self) -> float:
        return QUIET_S + self._draft.between(0.0, FAULTS_WITHIN_S)

    def _outage_s(self, shortest_s: float) -> float:
        return self._draft.between(shortest_s, OUTAGE_LONGEST_S)

    def _seed(self) -> int:
        return self._draft.rng.choice(self._seeds)

    def _toss(self) -> bool:
        return self._draft.rng.random() < 0.5

    def split(self, at: float) -> None:
        """Cut off a few nodes for long enough that the others replace them as long-lived peers."""
        draft = self._draft
        minority = draft.choose(draft.rng.randint(2, MINORITY_MAX))
        draft.at(at, Cut(self._outage_s(SPLIT_SHORTEST_S), tuple(sorted(minority)), ()))

    def isolate(self, at: float) -> None:
        draft = self._draft
        draft.at(at, Cut(draft.between(1.0, ISOLATION_LONGEST_S), (draft.one(),), (), both_ways=self._toss()))

    def stall(self, at: float) -> None:
        draft = self._draft
        if self._toss():
            draft.at(at, Pause(draft.one(), self._outage_s(0.2)))
        else:
            draft.at(at, Block(draft.one(), draft.between(0.2, ISOLATION_LONGEST_S)))

    def degrade_network(self, at: float) -> None:
        draft = self._draft
        draft.at(at, Lose(draft.between(1.0, 5.0), (), draft.between(0.05, 0.2)))
        draft.at(at, Disorder(5.0, 0.1, 0.1, 0.5))

    def add_member(self, at: float) -> None:
        self._draft.at(at, Start(self._seed()))

    def publish(self, at: float) -> None:
        draft = self._draft
        node = draft.one()
        draft.at(at, Retag(node, "role", f"r{draft.rng.randrange(9)}"))
        draft.at(at, PutFacts(node, 4))
        draft.at(at + self._outage_s(1.0), RemoveFacts(node, 2))

    def fire(self, at: float) -> None:
        node = self._draft.one()
        self._draft.at(at, Fire(node, 3))
        self._draft.at(at + self._outage_s(1.0), Fire(node, 3))

    def crash_and_return(self, at: float) -> None:
        node = self._victims.pop()
        self._draft.at(at, Fire(node, 3))
        self._draft.at(at + 1.0, Crash(node, host=self._toss()))
        self._draft.at(at + self._outage_s(2.0), Restart(node, keep_disk=self._toss(), seed=self._seed()))

    def crash(self, at: float) -> None:
        self._draft.at(at, Crash(self._victims.pop(), host=self._toss()))

    def force_leave(self, at: float) -> None:
        draft = self._draft
        node = self._victims.pop()
        draft.at(at, Crash(node))
        draft.at(at + draft.between(8.0, 30.0), ForceLeave(self._seed(), node, prune=self._toss()))

    def replace(self, at: float) -> None:
        draft = self._draft
        node = self._victims.pop()
        draft.at(at, Crash(node, host=True))
        draft.at(at + draft.between(1.0, 30.0), Start(self._seed(), name=f"n{node}"))

    def restart(self, at: float) -> None:
        draft = self._draft
        node = self._victims.pop()
        draft.at(at, Stop(node))
        draft.at(at + draft.between(3.0, 20.0), Restart(node, seed=self._seed()))

    def leave(self, at: float) -> None:
        node = self._victims.pop()
        stays = self._toss()
        rejoin = Join(node, self._seed()) if stays else Restart(node, seed=self._seed())
        self._draft.at(at, Leave(node, stays=stays))
        self._draft.at(at + self._outage_s(6.0), rejoin)


def draw(draft: Draft) -> None:
    """Plan the quiet period and the faults."""
    need(draft, 4)
    settle_in(draft, "lan")
    draft.uptime_s = positive(draft, "uptime_years", UPTIME_YEARS) * YEAR_S
    draft.settings["reap_after_s"] = draft.between(*REAP_AFTER_RANGE_S)
    _Faults(draft).add_all()
    draft.lasts_s = QUIET_S + FAULTS_WITHIN_S + OUTAGE_LONGEST_S + AFTERMATH_S


def judge(run: Run) -> Iterator[str]:
    """Check that no member was suspected during the quiet period."""
    quiet_until = run.began_at + QUIET_S
    for observer in run.nodes:
        for change in observer.changes:
            is_early = observer.clock.virtual(change.at) < quiet_until
            if is_early and change.status is not Status.ALIVE:
                yield f"{observer.name} listed {change.name} as {change.status.value} before the first fault"


SCENARIO = Scenario(
    name="large_and_old",
    summary="80 members on hosts with years of uptime run for eleven minutes, then suffer 30 overlapping faults",
    promises=(
        "no member is suspected before the first fault",
        "members that were reaped during an outage return, and all views converge",
    ),
    draw=draw,
    judge=judge,
    false_positives=FalsePositivePolicy.NOBODY,
    sizes=(NODES, NODES),
    reached=("fault_cut", "failures", "reaps", "events_delivered"),
    options={"uptime_years": "the longest uptime of a host (20)"},
)
