"""A cluster in the simulator: the same engine, in virtual time, thousands of members in one process.

All members start from one shared view. Coordinates are disabled, because a new cluster gossips every member's first
coordinate to all the others, which would mask the idle cost. At 1,000 members, that takes 20 times the idle traffic for
a minute, and 800 bytes per node per member.
"""

import gc
import os
import time
from dataclasses import replace
from pathlib import Path

from shoal.benchmarks.figure import figure
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.scale.formula import (
    SEGMENT_HEADERS_SIZE,
    SYNC_SEGMENTS,
    datagram_size,
    dissemination_s,
    last_verdict_s,
)
from shoal.benchmarks.scale.quantities import SETTINGS, Extent, Found, Founds
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Changed, ChangeKind, Dial, Send, StreamSend
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.anti_entropy import sync_period_s
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.stream import encode_stream_message
from shoal.simulations.world import Latency, Node, Step, World
from shoal.simulations.world.lazy_probes import LazyProbes
from shoal.simulations.world.object_transport import ObjectTransport

SEED = 1
TYPICAL_S, LONGEST_S = 0.0008, 0.02
"""One-way delays, the same as in the simulator's experiments."""
FRAME_OVERHEAD = 21
"""Length, type and tag of one frame."""
HANDSHAKE_SIZE = 672
"""Both sides: `python -m benchmarks micro --only handshake`."""
SETTLE_S = 5.0
"""Watch connections open within the first second."""
QUIET_S = 5.0
"""The pause between changes, which lets the previous broadcasts finish."""
STEP_S = 1.0
_STATM = Path("/proc/self/statm")
PATIENCE = 4.0
PATIENCE_S = 20.0


class WireCounter:
    """A watcher that counts outgoing traffic, including IP headers."""

    def __init__(self) -> None:
        self.bytes = 0
        self.packets = 0

    def see_step(self, step: Step) -> None:
        """Count a step's datagrams and streams. Each stream counts as many segments as a sync of identical views."""
        for effect in step.effects:
            if type(effect) is Send:
                self.packets += 1
                self.bytes += datagram_size(effect.packet)
            elif type(effect) is StreamSend:
                self.bytes += len(encode_stream_message(effect.message)) + FRAME_OVERHEAD
            elif type(effect) is Dial and effect.purpose is not Purpose.WATCH:  # opened once, so not an idle cost
                self.packets += SYNC_SEGMENTS
                self.bytes += HANDSHAKE_SIZE + SYNC_SEGMENTS * SEGMENT_HEADERS_SIZE

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Ignore world events."""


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

    def __init__(self, nodes: int, progress: Progress, settings: Settings = SETTINGS) -> None:
        self.world = World(
            SEED,
            settings,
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


def measure(nodes: int, extent: Extent, progress: Progress) -> Founds:
    """Simulate a cluster in this process, and yield its figures.

    The cluster idles for one sync period, of which the second half is measured. The changes and kills follow. The kills
    are then repeated in a new cluster with no restart grace.
    """
    bytes_before = _resident_bytes()
    cluster = SimulatedCluster(nodes, progress)
    half_s = sync_period_s(SETTINGS.sync_interval_s, nodes) / 2
    yield _cpu(cluster, half_s - SETTLE_S)
    yield from _wire(cluster, half_s)
    if bytes_before is not None and (bytes_now := _resident_bytes()) is not None:
        each = (bytes_now - bytes_before) / nodes / nodes
        yield "simulator-memory", figure("simulator-memory", "B", [each])
    notices = Notices()
    cluster.world.watch(notices)
    yield from _changes(cluster, notices, extent.changes, progress)
    yield from _kills(cluster, notices, extent.kills_of(nodes), progress)
    del cluster  # two worlds need not fit in memory
    gc.collect()
    cluster = SimulatedCluster(nodes, progress, replace(SETTINGS, restart_grace_s=0.0))
    cluster.world.watch(notices)
    for key, found in _kills(cluster, notices, extent.kills_of(nodes), progress):
        if key == "last":
            yield "last-no-grace", replace(found, name="last-no-grace")
    if notices.false_suspicions:
        progress.report(f"{notices.false_suspicions} false suspicions")


def _cpu(cluster: SimulatedCluster, for_s: float) -> Found:
    began = time.process_time()
    cluster.run(for_s, "idle")
    each = (time.process_time() - began) * 1e3 / for_s / len(cluster.nodes)
    return "simulator-cpu", figure("simulator-cpu", "ms/s", [each])


def _wire(cluster: SimulatedCluster, for_s: float) -> Founds:
    """Measure traffic after half a sync period, since the nodes' first syncs are spread over the next period."""
    wire = WireCounter()
    cluster.world.watch(wire, routine=True)
    cluster.run(for_s, "idle, every datagram measured")
    cluster.world.watchers.remove(wire)
    for key, unit, count in (("bytes", "B/s", wire.bytes), ("packets", "1/s", wire.packets)):
        yield key, figure(key, unit, [count / len(cluster.nodes) / for_s])


def _changes(cluster: SimulatedCluster, notices: Notices, count: int, progress: Progress) -> Founds:
    took, world = [], cluster.world
    others = len(cluster.nodes) - 1
    for turn in range(count):
        progress.report(f"change {turn + 1} of {count}")
        node = cluster.nodes[turn % len(cluster.nodes)]
        notices.begin(node)
        since = world.now
        world.perform_request(node, node.engine.set_tags(node.now(since), {"turn": str(turn)}, ()))
        longest_s = PATIENCE * dissemination_s(others + 1, SETTINGS) + PATIENCE_S
        times = cluster.wait_noticed(notices, ChangeKind.UPDATE, others, longest_s)
        if len(times) == others:
            took.append(max(times) - since)
        else:
            progress.report(f"only {len(times)} of {others} saw it within {longest_s:.0f} s; sample discarded")
        cluster.run(QUIET_S, "falling quiet")
    if took:
        yield "change", figure("change", "s", took)


def _kills(cluster: SimulatedCluster, notices: Notices, count: int, progress: Progress) -> Founds:
    suspected, first, last, world = [], [], [], cluster.world
    for turn in range(count):
        progress.report(f"kill {turn + 1} of {count}")
        node = cluster.nodes[-1 - turn]
        observers = sum(each.running for each in cluster.nodes) - 1
        notices.begin(node)
        since = world.now
        world.crash(node)
        longest_s = PATIENCE * last_verdict_s(observers + 1, SETTINGS) + PATIENCE_S
        times = cluster.wait_noticed(notices, ChangeKind.FAILED, observers, longest_s)
        if len(times) == observers:
            suspected.append(min(notices.times(ChangeKind.SUSPECT) + times) - since)
            first.append(min(times) - since)
            last.append(max(times) - since)
        else:
            progress.report(
                f"only {len(times)} of {observers} declared it failed in {longest_s:.0f} s; sample discarded"
            )
        cluster.run(QUIET_S, "falling quiet")
    if last:
        for key, times in (("suspicion", suspected), ("first", first), ("last", last)):
            yield key, figure(key, "s", times)


def _resident_bytes() -> int | None:
    try:
        return int(_STATM.read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return None  # no /proc here
