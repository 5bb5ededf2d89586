"""Dead hosts, dead racks, partitions and transient faults, in a cluster with one network namespace per node.

Starting a large cluster takes longer than any one fault, so all rounds share a cluster, which settles between them.
"""

import signal
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from math import ceil
from random import Random
from statistics import mean, median

from shoal.benchmarks.compare.cluster import ProductCluster, open_cluster
from shoal.benchmarks.compare.events import LoggedObservation, ObservedStatus
from shoal.benchmarks.compare.lifecycle import ComparisonScale, LifecycleResult, Report
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.network import SwitchedNetwork
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.process_cost import read_cpu_s, read_sent
from shoal.benchmarks.release import previous_release

FAULT_PRODUCTS = ("shoal", "serf", previous_release())
FORMATION, STANDBY = "formation", "standby"
"""The rounds that inject no fault."""
BATCH = 10
"""Nodes that are started together."""
BOOT_POLL_S = 0.1
"""These starts are not timed, and polling their ports more often would take a core away from them."""
OUTAGE_S = 3.0
SIGSTOP_S = 6.0
FREEZE_GROUPS = 10
FREEZE_SLICE_S = 0.2
"""How long one group runs while the others are stopped."""
QUIET_BYTES_PER_S = 1_500
"""Mean traffic per node below which gossip has drained. Both products idle at less than half of this."""


class FaultRounds:
    """Each round injects a fault, repairs it, waits for the cluster to settle, and records its figures."""

    def __init__(self, cluster: ProductCluster, network: SwitchedNetwork, scale: ComparisonScale, rng: Random) -> None:
        self._cluster = cluster
        self._events = cluster.events
        self._reader = cluster.log_reader
        self._switch = network.namespaces
        self._scale = scale
        self._rng = rng
        self._report: Report = print
        self._rack_size = max(1, len(cluster.names) // 4)
        self._result = LifecycleResult()

    def run(self, rounds: Sequence[str], report: Report) -> LifecycleResult:
        """Run the named rounds in order, and return their figures."""
        methods = {
            FORMATION: self.start,
            STANDBY: self.standby,
            "host": self.host,
            "rack": self.rack,
            "partition": self.partition,
            "transient": self.transient,
        }
        self._report = report
        self._result = LifecycleResult()
        for name in rounds:
            methods[name]()
        return self._result

    def start(self) -> None:
        """Form the cluster."""
        first, *others = self._cluster.names
        with self._round(FORMATION, f"starting {len(self._cluster.names)}"):
            self._boot([first])
            self._boot(others)

    def standby(self) -> None:
        """Read what the cluster logged during the other products' turns, and let it recover from their load."""
        with self._round(STANDBY, "resuming"):
            self._reader.read_for(BOOT_POLL_S)

    def host(self) -> None:
        """Cut the power of one node."""
        self._power_loss("host", self._pick(1))

    def rack(self) -> None:
        """Cut the power of a quarter of the nodes."""
        self._power_loss("rack", self._pick(self._rack_size))

    def partition(self) -> None:
        """Split the cluster in halves, and reconnect them as soon as each has declared the other failed."""
        names = self._cluster.names
        half = set(self._pick(len(names) // 2))
        unreachable = {name: {*names} - half if name in half else half for name in names}
        self._report("splitting in halves")
        before = self._read_costs()
        split_at = self._disconnect(half)
        at_verdicts = self._time_detection("partition", unreachable, split_at, before)
        self._switch.unsplit()
        healed_at = time.monotonic()
        self._converge("partition")
        heal_s = time.monotonic() - healed_at
        after = self._read_costs()
        self._add(partition_heal=heal_s, **{f"partition_heal_{key}": after[key] - at_verdicts[key] for key in after})
        self._add(**{f"partition_total_{key}": after[key] - before[key] for key in after})
        self._settle("partition")
        suspected, failed = partition_alarms(self._events.false_alarms, half, split_at, healed_at)
        self._add(partition_suspect=len(suspected))
        self._add_false_verdicts("partition", failed, split_at)

    def transient(self) -> None:
        """Inject faults that are too short to justify a verdict."""
        for count in sorted({1, self._rack_size}):
            with self._round("outage", f"disconnecting {count} for {OUTAGE_S:g} s", self._scale.aftermath_s):
                self._disconnect(self._pick(count), OUTAGE_S)
                self._reader.read_for(OUTAGE_S)
            self._switch.unsplit()
            with self._round("sigstop", f"stopping {count} for {SIGSTOP_S:g} s", self._scale.aftermath_s):
                stopped = self._pick(count)
                self._signal(stopped, signal.SIGSTOP)
                self._reader.read_for(SIGSTOP_S)
                self._signal(stopped, signal.SIGCONT)
        with self._round("freeze", f"freezing all for {self._scale.freeze_s:g} s", self._scale.aftermath_s):
            self._freeze()

    def _freeze(self) -> None:
        """Let only a tenth of the nodes run at a time."""
        names = self._cluster.names
        self._signal(names, signal.SIGSTOP)
        for index in range(round(self._scale.freeze_s / FREEZE_SLICE_S)):
            running = names[index % FREEZE_GROUPS :: FREEZE_GROUPS]
            self._signal(running, signal.SIGCONT)
            self._reader.read_for(FREEZE_SLICE_S)
            self._signal(running, signal.SIGSTOP)
        self._signal(names, signal.SIGCONT)

    def _power_loss(self, stage: str, victims: Sequence[str]) -> None:
        with self._round(stage, f"cutting the power of {len(victims)}"):
            lost_at = self._disconnect(victims)  # first, so that no FIN or RST reveals the kill
            for name in victims:
                self._cluster.kill(name)
            self._time_detection(stage, dict.fromkeys(self._cluster.up, victims), lost_at, self._read_costs())
            self._switch.unsplit()
            self._boot(victims)

    def _time_detection(
        self, stage: str, unreachable: Mapping[str, Collection[str]], since: float, before: Mapping[str, float]
    ) -> dict[str, float]:
        """Measure until each observer has declared all of its unreachable members failed. Return the costs by then."""
        limit_s = self._scale.fault_max_s
        self._reader.read_until(lambda: not any(self._events.lists_any(*item) for item in unreachable.items()), limit_s)
        after = self._read_costs()
        figures = {key: after[key] - before[key] for key in after}
        times = self._events.detection_times(unreachable, since)
        if missing := len(unreachable) - len(times):
            self._note(f"{stage}: {missing} of {len(unreachable)} did not log every failure within {limit_s:g} s")
        took_s = [times[name] - since if name in times else limit_s for name in unreachable]
        verdicts = self._events.delays(ObservedStatus.FAILED, unreachable, since)
        verdicts += [limit_s] * (sum(map(len, unreachable.values())) - len(verdicts))
        # A verdict that was withdrawn and repeated ends the detection later than any first verdict.
        figures |= summarize_delays(verdicts) | {"last": max(took_s), "spread": max(took_s) - min(took_s)}
        if suspicions := self._events.delays(ObservedStatus.SUSPECT, unreachable, since):
            figures |= {f"suspect_{key}": delay for key, delay in summarize_delays(suspicions).items()}
        self._add(**{f"{stage}_{key}": value for key, value in figures.items()})
        return after

    @contextmanager
    def _round(self, stage: str, title: str, at_least_s: float = 0.0) -> Iterator[None]:
        """Let the cluster recover from the block, and count the false verdicts in the meantime."""
        self._report(title)
        began_at = time.monotonic()
        yield
        self._converge(stage)
        self._settle(stage, at_least_s)
        alarms = [alarm for alarm in self._events.false_alarms if alarm.at >= began_at]
        self._add_false_verdicts(stage, [alarm for alarm in alarms if alarm.status is ObservedStatus.FAILED], began_at)

    def _converge(self, stage: str) -> None:
        if not self._reader.read_until(self._is_converged, self._scale.fault_max_s):
            self._note(f"{stage}: some member lists were still incomplete after {self._scale.fault_max_s:g} s")

    def _is_converged(self) -> bool:
        return self._events.all_list(self._cluster.names, self._cluster.names)

    def _settle(self, stage: str, at_least_s: float = 0.0) -> None:
        """Wait for `quiet_s` consecutive seconds with complete member lists, no events and little traffic."""
        began_at = busy_at = time.monotonic()
        while (now := time.monotonic()) < max(busy_at + self._scale.quiet_s, began_at + at_least_s):
            if now - began_at > self._scale.settle_max_s:
                self._note(f"{stage}: the cluster had not settled after {self._scale.settle_max_s:g} s")
                return
            sent_kb = self._read_costs()["bytes"]
            self._reader.read_for(1.0)
            is_gossiping = (self._read_costs()["bytes"] - sent_kb) * 1e3 > QUIET_BYTES_PER_S
            if is_gossiping or self._events.last_at > now or not self._is_converged():
                busy_at = time.monotonic()
        self._report(f"settled after {now - began_at:.0f} s")

    def _pick(self, count: int) -> list[str]:
        """Choose random nodes other than the seed."""
        return self._rng.sample(self._cluster.names[1:], count)

    def _boot(self, names: Sequence[str]) -> None:
        for index in range(0, len(names), BATCH):
            self._cluster.start_nodes(names[index : index + BATCH], BOOT_POLL_S)
        if slowest := self._cluster.wait_until_ready(names):
            self._report(slowest)

    def _disconnect(self, names: Collection[str], duration_s: float | None = None) -> float:
        """Separate nodes from the rest, and return the time just before."""
        at = time.monotonic()
        self._switch.split([self._cluster.names.index(name) + 1 for name in names], duration_s)
        return at

    def _signal(self, names: Collection[str], number: signal.Signals) -> None:
        for name in names:
            self._cluster.nodes[name].send_signal(number)

    def _read_costs(self) -> dict[str, float]:
        """Return the packets, kilobytes and CPU milliseconds so far, as means over the nodes that are up."""
        pids = [self._cluster.nodes[name].pid for name in self._cluster.up]
        sent = [read_sent(pid) for pid in pids]
        return {
            "packets": mean(one.packet_count for one in sent),
            "bytes": mean(one.byte_count for one in sent) / 1e3,
            "cpu": mean(map(read_cpu_s, pids)) * 1e3,
        }

    def _add_false_verdicts(self, stage: str, verdicts: Sequence[LoggedObservation], since: float) -> None:
        count = len({verdict.subject for verdict in verdicts})
        self._add(**{f"{stage}_failed": count})
        if verdicts:
            first = verdicts[0]
            self._note(
                f"{stage}: {len(verdicts)} false verdicts about {count} nodes, "
                f"first by {first.observer} about {first.subject} after {first.at - since:.1f} s"
            )

    def _add(self, **readings: float) -> None:
        self._result.rounds.append(readings)
        self._report(", ".join(f"{key} {round(value, 2):g}" for key, value in readings.items()))

    def _note(self, text: str) -> None:
        self._result.notes.append(text)
        self._report(text)


def summarize_delays(delays: Collection[float]) -> dict[str, float]:
    """Return the median, the 99th percentile by nearest rank, and the largest of one or more delays."""
    ordered = sorted(delays)
    return {"median": median(ordered), "p99": ordered[ceil(0.99 * len(ordered)) - 1], "last": ordered[-1]}


def partition_alarms(
    alarms: Sequence[LoggedObservation], half: Collection[str], split_at: float, healed_at: float
) -> tuple[list[LoggedObservation], list[LoggedObservation]]:
    """Return the suspicions about the observer's own half, and the verdicts about members that it could reach."""
    suspected, failed = [], []
    for alarm in alarms:
        if alarm.at < split_at:
            continue
        is_own_half = (alarm.observer in half) == (alarm.subject in half)
        if alarm.status is ObservedStatus.SUSPECT and is_own_half:
            suspected.append(alarm)
        elif alarm.status is ObservedStatus.FAILED and (is_own_half or alarm.at > healed_at):
            failed.append(alarm)
    return suspected, failed


def list_rounds(stages: Collection[str], repetitions: int, scale: ComparisonScale) -> tuple[str, ...]:
    """Return the rounds of the selected stages, in the order in which they run."""
    host_count = max(scale.host_rounds, repetitions)
    counts = {"host": host_count, "rack": repetitions, "partition": repetitions, "transient": 1}
    return tuple(stage for stage, count in counts.items() if stage in stages for _ in range(count))


class FaultClusters:
    """The running clusters, at most one per product. They outlive a turn, so that products can alternate."""

    def __init__(self, scale: ComparisonScale) -> None:
        self._scale = scale
        self._running: dict[str, tuple[FaultRounds, ExitStack]] = {}

    def run(
        self, product: Product, node_count: int, rounds: Sequence[str], rng: Random, report: Report
    ) -> LifecycleResult:
        """Run rounds on a product's cluster. A `FORMATION` round creates the cluster, which keeps `rng`.

        Raises:
            ClusterBroke: a node exited unexpectedly or never started listening, or the network could not be
                configured. The cluster is stopped, and its later turns fail too.
        """
        try:
            if FORMATION in rounds:
                self._open(product, node_count, rng)
            if product.name not in self._running:
                raise ClusterBroke("its cluster failed in an earlier turn")
            cluster, _ = self._running[product.name]
            return cluster.run(rounds, report)
        except (OSError, ClusterBroke) as error:
            self._stop(product.name)
            raise ClusterBroke(str(error)) from None

    def _open(self, product: Product, node_count: int, rng: Random) -> None:
        with ExitStack() as stack:
            network = stack.enter_context(closing(SwitchedNetwork(node_count)))
            cluster = stack.enter_context(open_cluster(product.with_api(), node_count, network=network))
            self._running[product.name] = FaultRounds(cluster, network, self._scale, rng), stack.pop_all()

    def _stop(self, name: str) -> None:
        if name in self._running:
            _, resources = self._running.pop(name)
            resources.close()

    def close(self) -> None:
        """Stop every cluster and remove its network."""
        with ExitStack() as stack:
            for name in self._running:
                stack.callback(self._stop, name)
