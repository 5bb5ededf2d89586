"""A cluster in the simulator: the same engine, in virtual time, thousands of members in one process.

All members start from one shared view. Coordinates are disabled, because a new cluster gossips every member's first
coordinate to all the others, which would mask the idle cost. At 1,000 members, that takes 20 times the idle traffic for
a minute, and 800 bytes per node per member.
"""

from shoal.benchmarks.progress import Progress
from shoal.protocol.swim.effects import Changed, ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.simulations.world import Latency, Node, Step, World
from shoal.simulations.world.lazy_probes import LazyProbes
from shoal.simulations.world.object_transport import ObjectTransport

SEED = 1
TYPICAL_S, LONGEST_S = 0.0008, 0.02
"""One-way delays, the same as in the simulator's experiments."""
SETTLE_S = 5.0
"""Watch connections open within the first second."""
STEP_S = 1.0


class Notices:
    """A watcher that records when each node reports a change to one member."""

    def __init__(self) -> None:
        self._subject: MemberId | None = None
        self._at: dict[ChangeKind, dict[int, float]] = {}
        self.false_suspicions = 0

    def begin(self, subject: Node) -> None:
        """Clear the recorded times and start watching another member."""
        self._subject = subject.id
        self._at = {}

    def times(self, kind: ChangeKind) -> list[float]:
        """Return when each observer first reported this kind of change."""
        return list(self._at.get(kind, {}).values())

    def see_step(self, step: Step) -> None:
        """Store the first change of each kind at each observer."""
        for effect in step.effects:
            if type(effect) is not Changed or step.node.id == self._subject:
                continue
            kind = effect.change.kind
            if effect.change.id == self._subject:
                self._at.setdefault(kind, {}).setdefault(step.node.index, step.at)
            elif kind is ChangeKind.SUSPECT:
                self.false_suspicions += 1

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""


class SimulatedCluster:
    """A simulated cluster that has converged."""

    def __init__(self, nodes: int, progress: Progress) -> None:
        self.world = World(
            SEED,
            Settings.lan(),
            latency=Latency.tail(TYPICAL_S, LONGEST_S),
            transport=ObjectTransport,
            lazy_probes=LazyProbes,
        )
        self.nodes = self.world.settled(nodes)
        self._progress = progress
        self.run(SETTLE_S, "settling")

    def run(self, for_s: float, what: str) -> None:
        """Run for the given virtual time, reporting progress."""
        end = self.world.now + for_s
        while (left_s := end - self.world.now) > 1e-9:
            self.world.run(min(STEP_S, left_s))
            self._progress.report_sometimes(f"{what}: {max(0.0, end - self.world.now):.0f} of {for_s:g} virtual s left")

    def wait_noticed(self, notices: Notices, kind: ChangeKind, observers: int, longest_s: float) -> list[float]:
        """Run until enough observers have reported a change, or until the timeout. Return their times."""
        end = self.world.now + longest_s
        while len(times := notices.times(kind)) < observers and self.world.now < end:
            self.world.run(STEP_S)
            self._progress.report_sometimes(f"{len(times):,} of {observers:,} have noticed")
        return times
