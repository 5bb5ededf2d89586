"""One large simulated cluster: an idle period, a few catalog changes and a dead host.

Every member runs the real engine, and every packet is sent. Times are virtual: they include network delays and the
protocol's timers, but handling a message takes no time. Nothing is lost, and nothing is encrypted or really signed.
"""

import resource
import sys
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass

from shoal.benchmarks.largest.cluster import Notices, SimulatedCluster
from shoal.benchmarks.largest.traffic import WireCounter
from shoal.benchmarks.progress import Progress
from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.world import Node, Step

IDLE_S = 5.0
CHANGES = 3
"""Each is made by another member, after the previous one has arrived everywhere."""
FACT_KEY = b"service/web"
FACT_SIZE = 250
"""Bytes, as for a small service."""
POLL_S = 0.005
"""The resolution of the propagation times."""
CHANGE_PERIOD_S = 1.0
QUIET_S = 5.0
"""The time after the last verdict, in which the remaining broadcasts finish."""
WAIT_MAX_S = 60.0
"""Virtual seconds for a change or a verdict to reach every member. A verdict takes about a tenth of that."""


@dataclass(frozen=True, slots=True)
class Load:
    """What the members sent during one phase, including IP headers."""

    duration_s: float
    mean_bytes_per_s: float
    busiest_bytes_per_s: float
    """The mean over the phase, for the member that sent the most."""
    peak_bytes: int
    """The most that any member sent within one second of the virtual clock."""
    peak_packets: int


@dataclass(frozen=True, slots=True)
class Outcome:
    """The figures of one run. Times are virtual seconds, except for `cpu_s`."""

    members: int
    change_s: tuple[float, ...]
    """From each catalog change until the last member has it."""
    first_suspicion_s: float
    first_verdict_s: float
    last_verdict_s: float
    false_suspicions: int
    loads: dict[str, Load]
    """By phase."""
    virtual_s: float
    cpu_s: float
    peak_mib: float
    """The largest resident size of this process."""


class LoadMeter:
    """A watcher that counts what each member sends, second by second."""

    def __init__(self) -> None:
        self._wire = WireCounter()
        self._bytes: Counter[tuple[int, int]] = Counter()
        """By member and second."""
        self._packets: Counter[tuple[int, int]] = Counter()

    def see_step(self, step: Step) -> None:
        """Charge a step's traffic to its member."""
        wire = self._wire
        wire.bytes = wire.packets = 0
        wire.see_step(step)
        if wire.bytes:
            key = step.node.index, int(step.at)
            self._bytes[key] += wire.bytes
            self._packets[key] += wire.packets

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""

    def pop_load(self, members: int, duration_s: float) -> Load:
        """Return the load since the previous call."""
        by_member: Counter[int] = Counter()
        for (index, _), size in self._bytes.items():
            by_member[index] += size
        load = Load(
            duration_s=duration_s,
            mean_bytes_per_s=by_member.total() / members / duration_s,
            busiest_bytes_per_s=max(by_member.values()) / duration_s,
            peak_bytes=max(self._bytes.values()),
            peak_packets=max(self._packets.values()),
        )
        self._bytes.clear()
        self._packets.clear()
        return load


class LargestRun:
    """The cluster, and the phases of the run."""

    def __init__(self, members: int, progress: Progress) -> None:
        self._progress = progress
        self._cluster = SimulatedCluster(members, progress)
        self._world = self._cluster.world
        self._meter = LoadMeter()
        self._notices = Notices()
        self._world.watch(self._meter, routine=True)
        self._world.watch(self._notices)
        self._loads: dict[str, Load] = {}
        self._phase_began_at = self._world.now

    def measure(self) -> Outcome:
        """Run every phase. The CPU time and the memory are those of the whole process.

        Raises:
            RuntimeError: a change or a verdict did not reach every member.
        """
        nodes = self._cluster.nodes
        self._cluster.run(IDLE_S, "idle")
        self._end_phase("idle")
        change_s = tuple(map(self._change, nodes[:CHANGES]))
        self._end_phase("catalog changes")
        suspicions, verdicts = self._kill_host(nodes[-1])
        self._end_phase("dead host")
        return Outcome(
            members=len(nodes),
            change_s=change_s,
            first_suspicion_s=min(suspicions + verdicts),
            first_verdict_s=min(verdicts),
            last_verdict_s=max(verdicts),
            false_suspicions=self._notices.false_suspicions,
            loads=self._loads,
            virtual_s=self._world.now,
            cpu_s=time.process_time(),
            peak_mib=_peak_mib(),
        )

    def _change(self, owner: Node) -> float:
        """Publish a fact, and return the time until every member has it."""
        waiting = list(self._cluster.nodes)

        def has_arrived() -> bool:
            while waiting and waiting[-1].engine.membership.facts.get(owner.id, FACT_KEY) is not None:
                waiting.pop()
            return not waiting

        self._world.put_fact(owner, FACT_KEY, bytes(FACT_SIZE))
        took_s = self._wait(has_arrived, "a catalog change")
        self._cluster.run(max(0.0, CHANGE_PERIOD_S - took_s), "between changes")
        return took_s

    def _kill_host(self, victim: Node) -> tuple[list[float], list[float]]:
        """Silence a host. Return how long the other members took to suspect it, and to declare it failed."""
        notices = self._notices
        observers = len(self._cluster.nodes) - 1
        since = self._world.now
        notices.begin(victim)
        self._world.crash(victim, host=True)
        verdicts = self._cluster.wait_noticed(notices, ChangeKind.FAILED, observers, WAIT_MAX_S)
        if len(verdicts) < observers:
            raise RuntimeError(f"only {len(verdicts):,} of {observers:,} members declared the dead host failed")
        self._cluster.run(QUIET_S, "falling quiet")
        return [at - since for at in notices.times(ChangeKind.SUSPECT)], [at - since for at in verdicts]

    def _wait(self, is_done: Callable[[], bool], what: str) -> float:
        took_s = self._world.run_until(is_done, WAIT_MAX_S, POLL_S)
        if took_s is None:
            raise RuntimeError(f"{what} did not reach every member within {WAIT_MAX_S:.0f} s")
        return took_s

    def _end_phase(self, name: str) -> None:
        now = self._world.now
        self._loads[name] = self._meter.pop_load(len(self._cluster.nodes), now - self._phase_began_at)
        self._phase_began_at = now
        self._progress.report(f"{name}: done after {time.process_time():.0f} s of CPU, in {_peak_mib():,.0f} MiB")


def _peak_mib() -> float:
    unit = 1 if sys.platform == "darwin" else 1024
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 2**20
